/** Runs a piece of work on one node of the cluster. */
import { checkOptions, checkValue, flag, integer, ms, mustBe, type Rule, type Rules } from '../base/options.ts'
import type { ShoalNode } from '../index.ts'
import type { AcquisitionResult } from './acquisition.ts'
import { ID_LENGTH_MAX, type Outcome, TTL_MS_MAX } from './lease.ts'
import { participantOf } from './participant.ts'
import { LEAVING } from './run.ts'

/** The quorum option, which all functions of `shoal/once` accept. */
export interface QuorumOptions {
  /**
   * The minimum number of nodes using `shoal/once`, including this one, that must respond. Set it to a majority of
   * those nodes, so that only one side of a network partition runs the work. By default there is no quorum.
   *
   * A job without `retry` that has started runs to its end without the quorum. If a partition begins while such a job
   * is starting, the job may run nowhere, and the fault NOT_RUN reports that.
   */
  readonly quorum?: number
}

/** Options of {@link runOnce}. */
export interface OnceOptions extends QuorumOptions {
  /**
   * How long the ID is remembered after the work has finished, in ms. During that time, calls with the same ID do not
   * run. Default 3,600,000 (one hour).
   */
  readonly remember?: number
  /**
   * If the work is aborted or its process dies, another node that is waiting in `runOnce` with the same ID runs the
   * work again. Calls on other nodes therefore resolve only when the work has finished. Work that throws by itself is
   * not retried. Default false.
   */
  readonly retry?: boolean
}

/** The argument of the work passed to {@link runOnce} or {@link keepOne}. */
export interface WorkContext {
  /**
   * Aborted when this node leaves or learns that another node is running the same work. For `keepOne` and with `retry`,
   * also when this node cannot renew its lease.
   *
   * A job that has read this property and returns after the abort counts as aborted.
   */
  readonly signal: AbortSignal
}

/**
 * Why `runOnce` did not complete the work, although no other call has completed it or is running it.
 * - `not-allowed`: this node is leaving, has not joined its cluster, or has no quorum. The work may have run nowhere.
 * - `failed`: the work threw an error in another call.
 * - `aborted`: the work was aborted in another call, without `retry`. It can also mean that the work of this call read
 *   its signal and returned after the abort.
 * - `lost`: the process that was running the work exited or became unreachable, without `retry`.
 */
export type NotRunReason = 'not-allowed' | 'failed' | 'aborted' | 'lost'

/**
 * The result of {@link runOnce}. Exactly `{ ran: false }` means that another call has completed the work or, without
 * `retry`, is still running it. In all other cases `reason` says why the work did not run, and `message` has details.
 */
export type OnceResult<Value> =
  | { readonly ran: true; readonly value: Value; readonly reason?: undefined; readonly message?: undefined }
  | { readonly ran: false; readonly value?: undefined; readonly reason?: NotRunReason; readonly message?: string }

export const REMEMBER_MS = 3_600_000

export const idRule: Rule = mustBe(
  `a string of 1 to ${ID_LENGTH_MAX} characters`,
  (value) => typeof value === 'string' && value !== '' && value.length <= ID_LENGTH_MAX,
)
export const rememberRule: Rule = ms(0, TTL_MS_MAX)
export const QUORUM_RULES: Rules<QuorumOptions> = { quorum: integer(1, 1_000) }
const OPTIONS: Rules<OnceOptions> = { remember: rememberRule, retry: flag, ...QUORUM_RULES }

/**
 * Runs the work unless a node of the cluster is running it, or has already run it, under the same ID. This is
 * best effort, so the work must be safe to run twice. Without a `quorum`, each side of a network partition runs it.
 *
 * Resolves with `{ ran: true, value }` if the work ran in this call, and with `{ ran: false }` if it ran in another
 * call. The result also has a `reason` if that call did not succeed, or if this node was not allowed to run the work.
 *
 * If the work throws, `runOnce` rejects with that error. The ID is not run again, unless the work threw after its
 * signal was aborted and `retry` is set. Rejects with `INVALID_ARGUMENT` for an invalid ID or option.
 *
 * Work that has read its signal and returns after the abort may be incomplete. `runOnce` then
 * resolves with `{ ran: false, reason: 'aborted' }`, and with `retry` another node runs the work again.
 *
 * @example
 * ```ts
 * const day = new Date().toISOString().slice(0, 10)
 * const { ran } = await runOnce(node, `sitemap:${day}`, rebuildSitemap)
 * ```
 */
export async function runOnce<Value>(
  node: ShoalNode,
  id: string,
  work: (context: WorkContext) => Value | PromiseLike<Value>,
  options: OnceOptions = {},
): Promise<OnceResult<Value>> {
  checkValue('id', id, idRule)
  const { remember = REMEMBER_MS, retry = false, quorum } = checkOptions('runOnce', options, OPTIONS)
  const result = await participantOf(node).acquire(id, { rememberMs: remember, retry, quorum })
  if (result.name !== 'acquired') return resultWithoutRun(id, result)
  const { run } = result
  // Work that never reads its signal cannot have stopped because of it.
  let hasReadSignal = false
  const context: WorkContext = { signal: run.signal }
  // V8 would keep a getter in the old generation, and with it everything that the finished job refers to.
  const watcher: ProxyHandler<WorkContext> = {
    get(_, name) {
      hasReadSignal ||= name === 'signal'
      return Reflect.get(context, name)
    },
  }
  let outcome: Outcome = 'succeeded'
  try {
    const value = await work(new Proxy(context, watcher))
    if (!hasReadSignal || !run.signal.aborted) return { ran: true, value }
    outcome = 'aborted'
    const remedy = retry ? 'a node that calls runOnce with this ID runs it again' : "to repeat such work, set 'retry'"
    const message = `'${id}' returned after its signal was aborted, so it may be incomplete; ${remedy}`
    return { ran: false, reason: outcome, message }
  } catch (error) {
    outcome = run.signal.aborted ? 'aborted' : 'failed'
    throw error
  } finally {
    await run.end(outcome)
  }
}

function resultWithoutRun(id: string, result: Exclude<AcquisitionResult, { name: 'acquired' }>): OnceResult<never> {
  if (result.name !== 'taken') {
    const why = result.name === 'denied' ? result.reason : LEAVING
    return { ran: false, reason: 'not-allowed', message: `'${id}' was not run here: ${why}` }
  }
  const { outcome, node } = result.lease
  if (outcome === undefined || outcome === 'succeeded') return { ran: false }
  const what = outcome === 'failed' ? 'failed' : `was ${outcome}`
  return { ran: false, reason: outcome, message: `'${id}' ${what} on node '${node}'` }
}
