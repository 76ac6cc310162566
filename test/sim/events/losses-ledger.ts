/**
 * Checks that every event and one-way call was handled, was rejected, became a dead letter, or was counted as lost.
 *
 * Counters do not say which work they count, so each loss is matched with one increment of a counter that could have
 * counted it: a counter of the right kind, on a process that took part, which grew after the work was sent. No increment
 * can explain two losses.
 */

export type EventKind = 'broadcast' | 'group' | 'retried' | 'required'
/** Calls of the kind `queued` go to one chosen node, on which they may wait for a concurrency slot. */
export type CallKind = 'balanced' | 'queued'

export interface Counters {
  /** Lost events, without the dead letters. */
  lostEvents: number
  /** One-way calls of this process that were refused or not confirmed. */
  lostCalls: number
  /** One-way calls of other processes that expired or were dropped in a queue of this process. */
  droppedCalls: number
  failedEvents: number
  failedCalls: number
  cutOffEvents: number
  cutOffCalls: number
  /** The events that the process held in the end. They excuse a loss only if the process crashed. */
  heldEvents: number
}

export interface ProcessRecord {
  readonly id: string
  /** A process that replaces another process can have the same name. */
  readonly name: string
  readonly counters: Counters
  readonly faults: { readonly code: string; readonly at: number }[]
  leftAt?: number
  crashedAt?: number
  hasAdopted?: boolean
  /** The lost events and calls that were counted, but that no fault has reported. */
  unreported?: number
}

export interface Run {
  readonly on: ProcessRecord
  end: 'unfinished' | 'threw' | 'handled'
}

/** A published event or a one-way call. */
export interface Work {
  readonly kind: EventKind | CallKind
  readonly sender: ProcessRecord
  readonly at: number
  /** The sender's count of lost events or calls before it sent this work. */
  readonly countedBefore: number
  /** The subscribing nodes or the group that the publisher knew, the service, or the node of a `queued` call. */
  readonly targets: Set<string>
  readonly runs: Run[]
  result: 'pending' | 'rejected' | 'resolved'
  /** When `publish` resolved, and the targets that had not answered by then. */
  resolvedAt?: number
  readonly unanswered: Set<string>
  isHeld: boolean
  isDeadLetter: boolean
}

export interface History {
  /** Whether the only disturbance was a rolling deploy that follows the guide. */
  readonly isClean: boolean
  readonly processes: readonly ProcessRecord[]
  readonly work: readonly Work[]
}

export interface Verdict {
  readonly problems: string[]
  /** How often each outcome occurred, which shows what a sweep has tested. */
  readonly outcomes: Record<string, number>
}

interface Loss {
  readonly label: string
  readonly work: Work
  /** The increments that could have counted this loss. */
  readonly increments: readonly string[]
}

/** The longest time for which a process keeps work that is not held for a group, including the time of a stall. */
export const KEPT_MS = 75_000
/** A node gives up a handler some time after this deadline, and counts the handler as failed. */
const HANDLER_TIMEOUT_MS = 30_000
const MINUTE_MS = 60_000
const FAULTS_PER_MINUTE_MAX = 20
/** Stands for the faults about lost one-way calls, which have the error code of one of the calls. */
export const LOST_CALLS = 'LOST_CALLS'
const LOSS_FAULTS = ['EVENT_LOST', LOST_CALLS, 'CALLER_REFUSED', 'SERVICE_FAILED', 'OVERLOADED']

export function noCounters(): Counters {
  const events = { lostEvents: 0, failedEvents: 0, cutOffEvents: 0, heldEvents: 0 }
  return { ...events, lostCalls: 0, droppedCalls: 0, failedCalls: 0, cutOffCalls: 0 }
}

export function isCall(kind: Work['kind']): kind is CallKind {
  return kind === 'balanced' || kind === 'queued'
}

export function checkHistory(history: History): Verdict {
  const problems = history.processes.flatMap((each) => faultProblems(each, history.isClean))
  const outcomes: Record<string, number> = {}
  const losses: Loss[] = []
  for (const work of history.work) {
    if (work.result === 'rejected' && work.runs.length > 0 && !isCall(work.kind))
      problems.push(`${describe(work)} was rejected, but a handler ran`)
    for (const target of work.targets) {
      const [outcome, increments] = outcomeOf(history, work, target)
      const label = `${work.kind} ${outcome}`
      outcomes[label] = (outcomes[label] ?? 0) + 1
      if (increments !== undefined) losses.push({ label: `${outcome} (${target})`, work, increments })
    }
  }
  const unexplained = history.isClean ? losses : unmatched(losses)
  const verdict = history.isClean ? 'in a clean deploy' : 'and no counter accounts for it'
  for (const { label, work } of unexplained) problems.push(`${describe(work)} was ${label}, ${verdict}`)
  return { problems, outcomes }
}

/** Returns what became of the work for one target. For a loss, also returns the increments that may account for it. */
function outcomeOf({ processes }: History, work: Work, target: string): [outcome: string, increments?: string[]] {
  const { kind, sender, at } = work
  const runs = work.runs.filter(({ on }) => kind !== 'broadcast' || on.name === target)
  const [run] = runs
  if (runs.some(({ end }) => end === 'handled')) return ['handled']
  if (work.result === 'rejected') return ['rejected']
  if (work.isDeadLetter) return ['dead letter']
  if (work.isHeld) {
    const holders = processes.filter((each) => each === sender || (each.hasAdopted && sender.leftAt !== undefined))
    const crashed = holders.filter(({ crashedAt }) => crashedAt !== undefined)
    return ['lost by its holder', crashed.flatMap((each) => incrementsOf(each, 'heldEvents'))]
  }
  if (run !== undefined) {
    const failed = incrementsOf(run.on, isCall(kind) ? 'failedCalls' : 'failedEvents')
    if (run.end === 'threw') return ['failed', failed]
    if (run.on.crashedAt !== undefined) return ['running in a crash']
    const cutOff = incrementsOf(run.on, isCall(kind) ? 'cutOffCalls' : 'cutOffEvents')
    return ['cut off', (run.on.leftAt ?? 0) > at + HANDLER_TIMEOUT_MS ? [...cutOff, ...failed] : cutOff]
  }

  const isWithin = (time: number | undefined, end: number): boolean => time !== undefined && time >= at && time <= end
  const named = processes.filter(({ name }) => name === target)
  const settledAt = work.unanswered.has(target) ? at + KEPT_MS : (work.resolvedAt ?? at + KEPT_MS)
  if (isWithin(sender.crashedAt, settledAt)) return ['unsent in a crash']
  if (kind === 'broadcast' && named.some(({ leftAt }) => isWithin(leftAt, settledAt))) return ['unsubscribed']
  if (!isCall(kind)) return ['undelivered', incrementsOf(sender, 'lostEvents', work.countedBefore)]
  if (named.some(({ crashedAt }) => isWithin(crashedAt, at + KEPT_MS))) return ['waiting in a crash']
  const onCallee = named.flatMap((each) => [
    ...incrementsOf(each, 'droppedCalls'),
    ...incrementsOf(each, 'cutOffCalls'),
  ])
  return ['undelivered', [...incrementsOf(sender, 'lostCalls', work.countedBefore), ...onCallee]]
}

function incrementsOf({ id, counters }: ProcessRecord, counter: keyof Counters, from = 0): string[] {
  return Array.from({ length: counters[counter] - from }, (_, index) => `${id} ${counter} ${from + index}`)
}

/** Returns the losses that a maximum bipartite matching leaves without an increment. */
function unmatched(losses: readonly Loss[]): Loss[] {
  const owners = new Map<string, Loss>()
  const assign = (loss: Loss, visited: Set<string>): boolean => {
    const canTake = (increment: string): boolean =>
      !visited.has(increment) && assign(owners.get(increment) as Loss, visited.add(increment))
    const taken = loss.increments.find((each) => !owners.has(each)) ?? loss.increments.find(canTake)
    if (taken !== undefined) owners.set(taken, loss)
    return taken !== undefined
  }
  return losses.filter((loss) => !assign(loss, new Set()))
}

function faultProblems({ id, counters, faults, crashedAt, unreported }: ProcessRecord, isClean: boolean): string[] {
  const problems: string[] = []
  for (const code of LOSS_FAULTS) {
    const times = faults.filter((fault) => fault.code === code).map(({ at }) => at)
    if (isClean && times.length > 0) problems.push(`${id} emitted ${code} in a clean deploy`)
    if (times.some((at, index) => (times[index + FAULTS_PER_MINUTE_MAX] ?? Number.POSITIVE_INFINITY) < at + MINUTE_MS))
      problems.push(`${id} emitted ${code} more than ${FAULTS_PER_MINUTE_MAX} times in a minute`)
  }
  for (const [name, count] of Object.entries(counters))
    if (isClean && count > 0) problems.push(`${id} counted ${count} ${name} in a clean deploy`)
  if (crashedAt !== undefined) return problems
  if (unreported) problems.push(`${id} counted ${unreported} losses that no fault has reported`)
  if (counters.cutOffCalls + counters.cutOffEvents > 0 && !faults.some(({ code }) => code === 'SERVICE_FAILED'))
    problems.push(`${id} cut off handlers without a fault`)
  return problems
}

function describe({ kind, sender, at }: Work): string {
  return `the ${kind} ${isCall(kind) ? 'call' : 'event'} of ${sender.id} at ${Math.round(at)} ms`
}
