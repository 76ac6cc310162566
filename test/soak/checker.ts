/** Judges a soak from the journals of its processes, its faults and its memory samples. */
import { type Answer, KINDS, type Kind, MAY_REPEAT, NO_SUBSCRIBER, type TimedEntry } from './journal.ts'

export const FAULTS = [
  'kill',
  'short freeze',
  'long freeze',
  'partition',
  'one-way partition',
  'overload',
  'renewal',
  'rolling upgrade',
] as const
export type Fault = (typeof FAULTS)[number]
export type Version = 'previous' | 'current'

export const MIB: number = 2 ** 20
/** The limit for the growth from the middle third of the samples to the last third. The first third is the warm-up. */
export const HEAP_GROWTH_MAX: number = 2 * MIB
/**
 * The limit for private memory in a run of at least `LONG_MINUTES`, as a fraction. It catches native leaks, and leaves
 * room for the free memory that V8 and malloc keep. `test/process/memory/heap-leaks.release.full.test.ts` finds small heap leaks.
 */
const PRIVATE_GROWTH_MAX = 0.1
/** In a shorter run, the heap still grows because V8 is compiling code. */
export const HEAP_MINUTES = 20
const LONG_MINUTES = 60

const JOB_DURATION_MAX_MS = 60_000
/** A publisher waits up to 33 s for a subscription list, and may also be frozen. */
const LOSS_REPORT_MS = 60_000
/** A fault suppresses similar faults for this long. */
const FAULT_INTERVAL_MS = 60_000
/** After this many faults in that time, further losses are only summarized. */
const FAULTS_MAX = 10

export interface ProcessId {
  readonly process: string
  readonly version: Version
}

export interface Journal extends ProcessId {
  readonly entries: readonly TimedEntry[]
}

/** The state of a long-lived process after a fault. The memory is in bytes. */
export interface Sample {
  readonly heap: number
  /** The part of `heap` that is in buffers. No rule judges it separately, but it shows what has grown. */
  readonly buffers: number
  readonly private: number
  /** The CPU time of a call, as a multiple of a fixed workload's. */
  readonly callCost: number
}

export interface Evidence {
  readonly journals: readonly Journal[]
  /** The IDs of the keyed updates that the database has at the end of the run, and of the alarms that it saved. */
  readonly savedUpdates: readonly string[]
  /** The faults that were injected, and from which the cluster recovered. */
  readonly faults: readonly Fault[]
  /** The samples of each long-lived process. */
  readonly samples: Readonly<Record<string, readonly Sample[]>>
  readonly minutes: number
}

export interface Operation {
  readonly id: string
  readonly kind: Kind
  readonly caller: ProcessId
  /** The process of each execution. */
  readonly executors: ProcessId[]
  answer?: Answer
}

export interface Check {
  readonly rule: string
  /** Empty if the rule holds. */
  readonly violations: readonly string[]
}

/**
 * Joins the entries of all journals by the ID of their operation. A keyed update counts as executed once for each time
 * that it is in the database, so a lost or repeated update breaks the same rules as a lost or repeated call.
 */
export function operationsOf(journals: readonly Journal[], savedUpdates: readonly string[]): Operation[] {
  const entries = savedUpdates.map((id): TimedEntry => ({ type: 'executed', id, at: 0 }))
  const database: Journal = { process: 'the database', version: 'current', entries }
  const byId = new Map<string, Operation>()
  for (const caller of journals) {
    for (const entry of caller.entries) {
      if (entry.type === 'started') byId.set(entry.id, { id: entry.id, kind: entry.kind, caller, executors: [] })
    }
  }
  for (const journal of [...journals, database]) {
    for (const entry of journal.entries) {
      if (entry.type !== 'executed' && entry.type !== 'answered') continue
      const operation = byId.get(entry.id)
      if (operation === undefined) throw new Error(`${journal.process} recorded ${entry.id}, which no process started`)
      if (entry.type === 'executed') operation.executors.push(journal)
      else operation.answer = entry
    }
  }
  return [...byId.values()]
}

export function check({ journals, savedUpdates, faults, samples, minutes }: Evidence): Check[] {
  const operations = operationsOf(journals, savedUpdates)
  const finished = new Set(journals.filter(({ entries }) => entries.some(({ type }) => type === 'finished')))
  return [
    ...checkOperations(operations, finished),
    {
      rule: `No runOnce took over ${JOB_DURATION_MAX_MS / 1_000} s`,
      violations: [...jobDurations(journals)]
        .filter(([, ms]) => ms > JOB_DURATION_MAX_MS)
        .map(([id, ms]) => `job ${id} took ${ms} ms`),
    },
    checkNewSubscriptions(journals, operations),
    ...checkMemory(samples, minutes),
    {
      rule: 'Every kind of traffic and fault occurred',
      violations: missingCoverage(operations, faults, Object.keys(samples)),
    },
  ]
}

/** The rules for each single operation. `finished` has the processes that were not killed. */
export function checkOperations(operations: readonly Operation[], finished: ReadonlySet<ProcessId>): Check[] {
  const forbid = (rule: string, isViolation: (operation: Operation) => boolean): Check => ({
    rule,
    violations: operations.filter(isViolation).map(describe),
  })
  return [
    forbid('Nothing non-idempotent ran twice', ({ kind, executors }) => !MAY_REPEAT[kind] && executors.length > 1),
    forbid(
      "Nothing ran that was reported as executed: 'no'",
      ({ answer, executors }) => answer?.outcome === 'no' && executors.length > 0,
    ),
    forbid(
      "Everything ran that succeeded or was reported as executed: 'yes'",
      ({ kind, caller, answer, executors }) => {
        // A retried event runs after its answer, so it is due only when its publisher has finished.
        const isDue = kind !== 'retried event' || finished.has(caller)
        return isDue && (answer?.outcome === 'ok' || answer?.outcome === 'yes') && executors.length === 0
      },
    ),
    forbid(
      'Every operation answered, unless its caller was killed',
      ({ answer, caller }) => answer === undefined && finished.has(caller),
    ),
    forbid(
      'Every result was correct, and every error said whether it ran',
      ({ answer }) => answer?.outcome === 'wrong',
    ),
  ]
}

/** An event that a login caused. */
interface LoginEvent {
  readonly event: Operation
  readonly publishedAt: number
  readonly publisher: Journal
  readonly subscriber: Journal
}

/** Lists the events of logins for which `publish` resolved, in the order in which each publisher started them. */
export function loginEventsOf(journals: readonly Journal[], operations: readonly Operation[]): LoginEvent[] {
  const byId = new Map(operations.map((operation) => [operation.id, operation]))
  return journals.flatMap((publisher) =>
    publisher.entries.flatMap((entry) => {
      if (entry.type !== 'started' || entry.cause === undefined) return []
      const [event, login] = [byId.get(entry.id)!, byId.get(entry.cause)]
      const { outcome, code = '' } = event.answer ?? {}
      const hasResolved = outcome === 'accepted' || code === NO_SUBSCRIBER || code === 'MISSED'
      const subscriber = journals.find((journal) => journal === login?.caller)
      if (login?.kind !== 'login' || subscriber === undefined || !hasResolved) return []
      return { event, publishedAt: entry.at, publisher, subscriber }
    }),
  )
}

/** Each miss needs a counted loss of its own, and a fault that names the subscriber. One fault can cover many misses. */
function checkNewSubscriptions(journals: readonly Journal[], operations: readonly Operation[]): Check {
  const claimed = new Map<TimedEntry, number>()
  const isSilent = ({ event, publishedAt, publisher, subscriber }: LoginEvent): boolean => {
    if (event.executors.length > 0) return false
    const dueAt = publishedAt + LOSS_REPORT_MS
    const hasLeft = subscriber.entries.some(({ type, at }) => type === 'leaving' && at <= dueAt)
    if (hasLeft || wasKilledBy(subscriber, dueAt) || wasKilledBy(publisher, dueAt)) return false
    const node = subscriber.entries.find((entry) => entry.type === 'joined')?.node
    const nearby = publisher.entries.filter(({ at }) => at >= publishedAt - FAULT_INTERVAL_MS && at <= dueAt)
    const faults = nearby.filter((entry) => entry.type === 'warning').filter(({ code }) => code === 'EVENT_LOST')
    const isNamed = faults.length >= FAULTS_MAX || faults.some(({ message }) => message.includes(`'${node}'`))
    const loss = nearby.find((entry) => {
      return entry.type === 'lost' && entry.at >= publishedAt && entry.count > (claimed.get(entry) ?? 0)
    })
    if (loss !== undefined) claimed.set(loss, (claimed.get(loss) ?? 0) + 1)
    return !isNamed || loss === undefined
  }
  const silent = loginEventsOf(journals, operations).filter(isSilent)
  return {
    rule: 'No new subscription silently missed the event of its next call',
    violations: silent.map(({ event, subscriber }) => `${describe(event)}, for ${subscriber.process}`),
  }
}

function wasKilledBy({ entries }: Journal, time: number): boolean {
  return entries.every(({ type, at }) => type !== 'finished' && at <= time)
}

/** Returns the ms that each answered call of `runOnce` took, by ID. A freeze of its caller counts toward the time. */
export function jobDurations(journals: readonly Journal[]): Map<string, number> {
  const startedAt = new Map<string, number>()
  const durations = new Map<string, number>()
  for (const entry of journals.flatMap(({ entries }) => entries)) {
    if (entry.type === 'started' && entry.kind === 'job') startedAt.set(entry.id, entry.at)
    if (entry.type === 'answered' && startedAt.has(entry.id))
      durations.set(entry.id, entry.at - startedAt.get(entry.id)!)
  }
  return durations
}

export function describe({ id, kind, caller, answer, executors }: Operation): string {
  const nameOf = ({ process, version }: ProcessId): string => `${process} (${version} version)`
  const answered = answer === undefined ? 'no answer' : `answered ${answer.outcome} ${answer.code ?? ''}`.trim()
  return `${kind} ${id} from ${nameOf(caller)}: ${answered}, ran on ${executors.map(nameOf).join(' and ') || 'no process'}`
}

/** Returns the median of each third of the samples. Medians ignore the backlog that a single fault leaves. */
export function mediansOf(
  samples: readonly Sample[],
  field: keyof Sample,
): { first: number; middle: number; last: number } | undefined {
  const third = Math.floor(samples.length / 3)
  if (third === 0) return undefined
  const values = samples.map((sample) => sample[field])
  const median = (from: number, to?: number): number => values.slice(from, to).sort((a, b) => a - b)[third >> 1]!
  return { first: median(0, third), middle: median(-2 * third, -third), last: median(-third) }
}

function checkMemory(samples: Evidence['samples'], minutes: number): Check[] {
  const violations = (field: 'heap' | 'private', limitOf: (bytes: number) => number): string[] =>
    Object.entries(samples).flatMap(([name, ofProcess]) => {
      const medians = mediansOf(ofProcess, field)
      if (medians === undefined) return [`${name} has too few heap samples`]
      const growth = medians.last - medians.middle
      const memory = field === 'heap' ? 'heap' : 'private memory'
      return growth > limitOf(medians.middle)
        ? [`the ${memory} of ${name} grew by ${(growth / MIB).toFixed(2)} MiB`]
        : []
    })
  const heap: Check = {
    rule: `No long-lived heap grew by more than ${HEAP_GROWTH_MAX / MIB} MiB`,
    violations: violations('heap', () => HEAP_GROWTH_MAX),
  }
  const long: Check = {
    rule: `No long-lived process grew by more than ${100 * PRIVATE_GROWTH_MAX}% in private memory`,
    violations: violations('private', (bytes) => PRIVATE_GROWTH_MAX * bytes),
  }
  return [...(minutes >= HEAP_MINUTES ? [heap] : []), ...(minutes >= LONG_MINUTES ? [long] : [])]
}

/** Lists what must have happened for the other rules to mean anything, but did not happen. */
function missingCoverage(
  operations: readonly Operation[],
  faults: readonly Fault[],
  longLived: readonly string[],
): string[] {
  const missing = FAULTS.filter((fault) => !faults.includes(fault)).map((fault) => `no ${fault} was completed`)
  const need = (message: string, matches: (operation: Operation) => boolean): void => {
    if (!operations.some(matches)) missing.push(message)
  }
  for (const kind of KINDS) {
    need(`no ${kind} succeeded`, ({ answer, executors, ...operation }) => {
      return operation.kind === kind && executors.length > 0 && ['ok', 'accepted'].includes(answer?.outcome ?? '')
    })
  }
  for (const kind of ['call', 'HTTP request'] as const) {
    need(`no ${kind} was refused because of overload`, ({ answer, ...operation }) => {
      return operation.kind === kind && answer?.outcome === 'no' && answer.code === 'OVERLOADED'
    })
  }
  for (const name of longLived) {
    for (const kind of ['login', 'logout'] as const) {
      need(`no ${kind} succeeded in the long-lived process ${name}`, ({ caller, answer, ...operation }) => {
        return operation.kind === kind && caller.process === name && answer?.outcome === 'ok'
      })
    }
  }
  need('no call lost its connection after it had run', ({ kind, answer, executors }) => {
    return kind === 'call' && answer?.code === 'CONNECTION_LOST' && executors.length > 0
  })
  for (const [from, to] of [
    ['previous', 'current'],
    ['current', 'previous'],
  ]) {
    need(`no call went from the ${from} version to the ${to} version`, ({ kind, caller, executors }) => {
      return kind === 'call' && caller.version === from && executors[0]?.version === to
    })
  }
  return missing
}
