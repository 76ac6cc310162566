/**
 * The drain of a node's background work, which an operator starts with `shoal drain --all`: runs the hooks that
 * libraries have registered with `node.onDrain`, and tracks whether they have finished.
 */

import { asError } from '../../base/errors.ts'
import { createFault } from '../../base/faults.ts'
import { messageOf } from '../../base/names.ts'
import { outsideRequest } from '../../rpc/index.ts'

/** The argument of a {@link DrainHook}. */
export interface DrainContext {
  /** Aborted when the operator resumes the node. Until then, start no new work. */
  readonly signal: AbortSignal
}

/** A function that stops background work, and resolves when running work has finished. See `ShoalNode.onDrain`. */
export type DrainHook = (context: DrainContext) => unknown

interface Drain {
  readonly resumed: AbortController
  unfinishedHooks: number
}

export class DrainHooks {
  /** Each hook is wrapped in an object, so that two registrations of one function can be removed separately. */
  readonly #hooks = new Set<{ readonly hook: DrainHook }>()
  readonly #onFault: (error: Error) => void
  #drain: Drain | undefined

  constructor(onFault: (error: Error) => void) {
    this.#onFault = onFault
  }

  get state(): 'active' | 'draining' | 'drained' {
    if (this.#drain === undefined) return 'active'
    return this.#drain.unfinishedHooks > 0 ? 'draining' : 'drained'
  }

  /** Returns a function that removes the hook. During a drain, the hook runs immediately. */
  add(hook: DrainHook): () => void {
    const entry = { hook }
    this.#hooks.add(entry)
    if (this.#drain !== undefined) void this.#run(hook, this.#drain)
    return () => void this.#hooks.delete(entry)
  }

  /** Does nothing during a drain. */
  drain(): void {
    if (this.#drain !== undefined) return
    const drain = { resumed: new AbortController(), unfinishedHooks: 0 }
    this.#drain = drain
    for (const { hook } of [...this.#hooks]) void this.#run(hook, drain)
  }

  resume(): void {
    const drain = this.#drain
    this.#drain = undefined
    outsideRequest(() => drain?.resumed.abort())
  }

  async #run(hook: DrainHook, drain: Drain): Promise<void> {
    drain.unfinishedHooks++
    try {
      await outsideRequest(() => hook({ signal: drain.resumed.signal }))
    } catch (cause) {
      const message = `an onDrain hook failed: ${messageOf(asError(cause))}`
      this.#onFault(createFault('SERVICE_FAILED', 'drain-hook-failed', message, cause))
    } finally {
      drain.unfinishedHooks--
    }
  }
}
