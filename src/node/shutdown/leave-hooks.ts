/**
 * The hand-over step of `leave`: runs the hooks that libraries have registered with `node.onLeave`, within a time
 * limit.
 */

import { asError } from '../../base/errors.ts'
import { createFault } from '../../base/faults.ts'
import { messageOf } from '../../base/names.ts'
import { outsideRequest } from '../../rpc/index.ts'
import type { NodeClock } from '../node-clock.ts'

/** The argument of a {@link LeaveHook}. */
export interface LeaveContext {
  /** Aborted when the hand-over step is over: all hooks have finished, their time is up, or the node was closed. */
  readonly signal: AbortSignal
  /**
   * Makes `leave` wait for `work` as it waits for an in-flight call: until the end of `drain`, while the node's
   * services are already draining. Use it for slow work that needs no incoming calls. Call it before the hook finishes.
   * If `work` rejects, the node emits a `fault`.
   */
  readonly waitUntil: (work: PromiseLike<unknown>) => void
}

/** A function that hands work over to other nodes when this node leaves. See `ShoalNode.onLeave`. */
export type LeaveHook = (context: LeaveContext) => unknown

export class LeaveHooks {
  /** Each hook is wrapped in an object, so that two registrations of one function can be removed separately. */
  readonly #hooks = new Set<{ readonly hook: LeaveHook }>()
  readonly #clock: NodeClock
  readonly #onFault: (error: Error) => void

  constructor(clock: NodeClock, onFault: (error: Error) => void) {
    this.#clock = clock
    this.#onFault = onFault
  }

  get isEmpty(): boolean {
    return this.#hooks.size === 0
  }

  /** Returns a function that removes the hook. */
  add(hook: LeaveHook): () => void {
    const entry = { hook }
    this.#hooks.add(entry)
    return () => void this.#hooks.delete(entry)
  }

  /** Runs all hooks in parallel for at most `limitMs`. Resolves with the work that they passed to `waitUntil`. */
  async run(limitMs: number): Promise<readonly Promise<unknown>[]> {
    const step = new AbortController()
    const background: Promise<unknown>[] = []
    const report = (reason: 'leave-hook-failed' | 'leave-hook-timeout', problem: string, cause?: unknown): void =>
      this.#onFault(createFault('SERVICE_FAILED', reason, `an onLeave hook ${problem}`, cause))
    const reportFailure = (cause: unknown): void =>
      report('leave-hook-failed', `failed: ${messageOf(asError(cause))}`, cause)
    const context: LeaveContext = {
      signal: step.signal,
      waitUntil: (work) => void background.push(Promise.resolve(work).catch(reportFailure)),
    }
    // A hook starts in a later microtask, when the node already counts as leaving.
    const running = [...this.#hooks].map(({ hook }) =>
      outsideRequest(() => Promise.resolve(context).then(hook)).catch(
        (cause) => step.signal.aborted || reportFailure(cause),
      ),
    )
    if (await this.wait(running, limitMs))
      report(
        'leave-hook-timeout',
        `did not finish within ${limitMs} ms, which is half of 'drain'; raise 'drain', or use waitUntil`,
      )
    outsideRequest(() => step.abort())
    return background
  }

  /** Waits until the work is done, the node closes, or `limitMs` has passed. Resolves with true in the last case. */
  wait(work: readonly Promise<unknown>[], limitMs: number): Promise<boolean> {
    const done = new AbortController()
    void Promise.all(work).then(() => done.abort())
    return this.#clock.sleep(limitMs, { signal: done.signal })
  }
}
