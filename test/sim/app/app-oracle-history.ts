/**
 * What a client and a member got for the same calls, and the checks that compare them. The client may differ from the
 * member only as docs/guide/clients.md and the client options in docs/reference/configuration.md describe.
 */

import type { Period } from '../once/once-history.ts'
import type { Counter, Difference, PairStyle } from './app-counters.ts'
import type { AppOperation } from './app-history.ts'

export type Version = '1.0.0' | '1.1.0'

/** The style and the options of a call. */
export interface Request {
  readonly style: PairStyle
  readonly timeout: number
  readonly retries: number | undefined
  readonly key: string | undefined
  readonly version: string | undefined
}

export interface OracleCall extends AppOperation {
  readonly startedAt: number
  /** The node of each execution. */
  readonly ranOn: string[]
  /** The nodes that returned a result to a call with `all`. */
  readonly reached: string[]
  /** The nodes that the errors name. */
  readonly failedAt: string[]
  error?: string
}

/** The same call, made at the same time by a client and by the member. */
export interface Pair {
  readonly request: Request
  readonly via: string | undefined
  readonly client: OracleCall
  readonly member: OracleCall
}

/** What one node has provided for some time. Each change of the version or of `meta` begins a new period. */
export interface InstancePeriod {
  readonly node: string
  readonly version: Version
  readonly isPrimary: boolean
  readonly from: number
  to: number
}

/** A process that has crashed, or whose host was lost. */
export interface Loss {
  readonly node: string
  /** A lost host resets no connection, so only failure detection reveals the loss. */
  readonly isSilent: boolean
  readonly at: number
  /** When the member suspected the node. */
  suspectedAt: number
  /** When the member declared the node dead. */
  deadAt: number
}

export interface OracleHistory {
  readonly pairs: Pair[]
  readonly instances: InstancePeriod[]
  readonly losses: Loss[]
}

/** The greatest age of the view with which a client sends a call. */
const VIEW_AGE_MS = 10_000
/** The greatest age of the view for a call with `all`, and for a call that finds no instance. */
const FRESH_VIEW_AGE_MS = 250
/** How long a call waits for a refresh at most. */
const REFRESH_MS = 2_000
/** The node from which a client has its view may learn of a change this much later than the member does. */
const GOSSIP_MS = 1_000
/** Enough for a connection, a request and the work of its handler. */
const CALL_MS = 300

/** A difference from the member, and the entry of the guide that allows it, if there is one. */
interface Finding {
  readonly rule: string
  readonly allowedAs: Difference | undefined
}

/** Returns a sentence for each difference that the guide does not list. */
export function checkOracle(history: OracleHistory): string[] {
  return history.pairs
    .filter(isComparable)
    .flatMap((pair) =>
      [...compare(pair, history)]
        .filter(({ allowedAs }) => allowedAs === undefined)
        .map(({ rule }) => `${rule}, but: ${describePair(pair)}`),
    )
}

export function* countersOfOracle(history: OracleHistory): Generator<Counter> {
  for (const pair of history.pairs) {
    if (isComparable(pair))
      yield `oracle: compared with ${pair.via === undefined ? 'seeds' : 'via'}: ${pair.request.style}`
    for (const { allowedAs } of compare(pair, history))
      if (allowedAs !== undefined) yield `oracle: allowed difference: ${allowedAs}`
  }
}

/** The member is never frozen or killed, so it is no oracle for a call during which the client was. */
function isComparable({ client, request }: Pair): boolean {
  const { caller, startedAt, answeredAt } = client
  if (answeredAt === undefined) return false
  // A one-way call goes on after its answer, because the callee can refuse it.
  const isOneWay = request.style === 'one-way'
  if (isOneWay && caller.exit?.how === 'crash' && client.ranOn.length === 0) return false
  return !caller.freezes.some((freeze) => overlaps(freeze, startedAt, answeredAt + (isOneWay ? CALL_MS : 0)))
}

function* compare(pair: Pair, history: OracleHistory): Generator<Finding> {
  yield* checkFilter(pair, history)
  if (!isComparable(pair)) return
  const { request, client, member } = pair
  const { startedAt, answeredAt = startedAt } = client
  const lossAllows = isHitByLoss(pair, history) ? 'lost host' : undefined
  if (request.style === 'all') yield* compareAll(pair, history)
  else if (hasSucceeded(member) && !hasSucceeded(client) && !isRace(pair, history))
    yield { rule: 'Where the member succeeded, the client succeeded', allowedAs: lossAllows }
  if (answeredAt > dueAt(pair, history))
    yield { rule: 'The client took at most one refresh longer than the member', allowedAs: lossAllows }
  const [node] = client.ranOn
  if (node === undefined || request.style === 'all') return
  if (request.key !== undefined && member.ranOn.length > 0 && member.ranOn[0] !== node) {
    const allowedAs = hasChanged(history, startedAt - VIEW_AGE_MS - GOSSIP_MS, answeredAt) ? 'key' : undefined
    yield { rule: 'A key led the client and the member to the same instance', allowedAs }
  }
}

/** The bound counts from the start of the call, so it also holds if the client is frozen during the call. */
function* checkFilter({ request, client }: Pair, { instances }: OracleHistory): Generator<Finding> {
  const { startedAt, answeredAt = Number.POSITIVE_INFINITY, ranOn } = client
  if (!isFiltered(request) || ranOn.length === 0) return
  const matching = instances.filter((each) => each.node === ranOn[0] && matches(request, each))
  const hasMatched = (ageMs: number): boolean => matching.some((each) => overlaps(each, startedAt - ageMs, answeredAt))
  if (hasMatched(GOSSIP_MS)) return
  const allowedAs = hasMatched(VIEW_AGE_MS + GOSSIP_MS) ? 'filter' : undefined
  yield { rule: 'The instance passed the filter of the call', allowedAs }
}

function* compareAll({ client, member }: Pair, { instances, losses }: OracleHistory): Generator<Finding> {
  const { startedAt, answeredAt = startedAt } = client
  const viewAt = startedAt - FRESH_VIEW_AGE_MS - GOSSIP_MS
  const isChanging = (node: string): boolean => hasStartedOrStopped(instances, node, viewAt, answeredAt)
  for (const node of member.reached.filter((each) => !client.reached.includes(each)))
    yield { rule: `A call to all instances reached ${node}`, allowedAs: isChanging(node) ? 'all' : undefined }
  for (const node of client.failedAt.filter((each) => !member.failedAt.includes(each))) {
    const isListed = isChanging(node) || losses.some((loss) => loss.node === node && loss.deadAt >= viewAt)
    yield { rule: `A call to all instances had no error for ${node}`, allowedAs: isListed ? 'all' : undefined }
  }
}

/** A one-way call succeeds only if its handler runs. */
function hasSucceeded({ answer, ranOn }: OracleCall): boolean {
  return answer?.outcome === 'ok' || (answer?.outcome === 'accepted' && ranOn.length > 0)
}

/**
 * Whether two members could have differed too, because no instance that fits the call was there from before the call
 * until its end. A call with retries also finds an instance that appears well before its last retry.
 */
function isRace({ request, via, client }: Pair, { instances }: OracleHistory): boolean {
  const { startedAt, answeredAt = startedAt } = client
  const knownAt = (request.retries === 0 ? startedAt : answeredAt) - FRESH_VIEW_AGE_MS - GOSSIP_MS
  const fitting = instances.filter((each) => matches(request, each) && (via === undefined || each.node === via))
  return !fitting.some(({ node, from }) => {
    if (from > knownAt) return false
    // A change of `meta` begins a new period without a gap.
    let until = from
    for (const each of fitting) if (each.node === node && each.from === until) until = each.to
    return until > answeredAt + CALL_MS
  })
}

/** Whether the client may have sent the call to a lost process before its view could show the loss. */
function isHitByLoss({ request, client }: Pair, { losses }: OracleHistory): boolean {
  const { startedAt, answeredAt = startedAt, answer, failedAt } = client
  return losses.some(({ node, isSilent, at, suspectedAt, deadAt }) => {
    // A call to all instances includes suspected nodes.
    const listedUntil = request.style === 'all' ? deadAt + FRESH_VIEW_AGE_MS : suspectedAt + VIEW_AGE_MS
    if (at > answeredAt + CALL_MS || startedAt > (isSilent ? listedUntil + GOSSIP_MS : at + CALL_MS)) return false
    // Only an error names the node, and a call that was not sent must go to another instance.
    return answer?.code === undefined || (answer.outcome === 'maybe' && failedAt.includes(node))
  })
}

/** The backoff between retries is random, so a call that has failed may have waited for its longest backoffs. */
function dueAt({ request, client, member }: Pair, history: OracleHistory): number {
  const { retries = Number.POSITIVE_INFINITY, style } = request
  const memberAt = member.answeredAt ?? member.startedAt
  if (style === 'all' || (hasSucceeded(member) && hasSucceeded(client))) {
    const foundAt = history.instances.filter(({ node }) => client.ranOn[0] === node).map(({ from }) => from + GOSSIP_MS)
    return Math.max(memberAt, Math.min(...foundAt, client.answeredAt ?? 0)) + REFRESH_MS + CALL_MS
  }
  if (style !== 'missing version') return Number.POSITIVE_INFINITY
  return memberAt + 1_000 * (2 ** retries - 1) + REFRESH_MS + CALL_MS
}

function isFiltered({ style }: Request): boolean {
  return style === 'where' || style === 'version' || style === 'compatible version' || style === 'missing version'
}

function matches({ style, version }: Request, instance: InstancePeriod): boolean {
  if (style === 'where') return instance.isPrimary
  if (style === 'new method' || style === 'compatible version') return instance.version === '1.1.0'
  return version === undefined || instance.version === version
}

/** Whether the instances have changed in this time. A lost instance is listed until its node is declared dead. */
function hasChanged({ instances, losses }: OracleHistory, from: number, to: number): boolean {
  return (
    instances.some(({ node }) => hasStartedOrStopped(instances, node, from, to)) ||
    losses.some(({ at, deadAt }) => overlaps({ from: at, to: deadAt }, from, to))
  )
}

/** A change of `meta` does not count, although it begins a new period. */
function hasStartedOrStopped(instances: readonly InstancePeriod[], node: string, from: number, to: number): boolean {
  const own = instances.filter((each) => each.node === node)
  return own.some(({ version, ...period }) =>
    [period.from, period.to].some((at) => {
      return (
        at >= from && at <= to && own.filter((each) => each.version === version && overlaps(each, at, at)).length === 1
      )
    }),
  )
}

function overlaps(period: Period, from: number, to: number): boolean {
  return period.from <= to && period.to >= from
}

function describePair({ request, via, client, member }: Pair): string {
  const describe = ({ id, caller, answer, startedAt, answeredAt = startedAt, ranOn, error }: OracleCall): string => {
    const result = `${answer?.outcome} for ${id} after ${Math.round(answeredAt - startedAt)} ms`
    return `${caller.process} got ${result}, which ran on [${ranOn}]${error === undefined ? '' : ` (${error})`}`
  }
  const start = `${JSON.stringify({ ...request, via })} at ${Math.round(client.startedAt)}`
  return `for ${start}, ${describe(client)}, and ${describe(member)}`
}
