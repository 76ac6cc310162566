/**
 * Asks the user's `authorize` hook about each incoming call, after admission and before any middleware. Only `true`
 * allows the call; any other result, or a failure of the hook, refuses it.
 */

import { captureContext } from '../../base/async-context.ts'
import { createFault, FaultLimiter } from '../../base/faults.ts'
import { messageOf } from '../../base/names.ts'
import { isThenable } from '../../base/promises.ts'
import type { IncomingCall } from './incoming-call.ts'
import type { Authorize, ServicesOptions } from './serving-options.ts'

/** A refused call. `reason` is the string that the hook returned, unless that string was empty. */
export interface Denial {
  readonly reason: string | undefined
}

export class Authorization {
  readonly #hook: Authorize
  readonly #onFault: ServicesOptions['onFault']
  /** The number of refused calls. `failed` counts those that were refused because the hook itself failed. */
  denied = 0
  failed = 0
  readonly #limiter: FaultLimiter

  constructor(hook: Authorize, { now, onFault }: ServicesOptions) {
    this.#hook = hook
    this.#onFault = onFault
    this.#limiter = new FaultLimiter(now)
  }

  /** Returns `undefined` if the call is allowed. Never throws or rejects. */
  check(call: IncomingCall): Denial | undefined | Promise<Denial | undefined> {
    try {
      // The hook gets its own async context, so that `enterWith` in the hook does not affect other calls.
      const verdict: unknown = captureContext()(() => this.#hook(call))
      if (!isThenable(verdict)) return this.#denialOf(call, verdict)
      return Promise.resolve(verdict).then(
        (resolved: unknown) => this.#denialOf(call, resolved),
        (error: unknown) => this.#fail(call, error),
      )
    } catch (error) {
      return this.#fail(call, error)
    }
  }

  #denialOf(call: IncomingCall, verdict: unknown): Denial | undefined {
    if (verdict === true) return undefined
    if (verdict !== false && typeof verdict !== 'string')
      return this.#fail(
        call,
        new TypeError(`authorize must return true, false or a reason string, got ${typeof verdict}`),
      )
    this.denied++
    return { reason: typeof verdict === 'string' && verdict !== '' ? verdict : undefined }
  }

  /** Reports the failure on this node. The caller only learns that the call was refused. */
  #fail({ service, method }: IncomingCall, cause: unknown): Denial {
    this.denied++
    this.failed++
    if (this.#limiter.add('authorize') !== undefined) {
      const why = messageOf(cause, 'no reason given')
      const message = `authorize failed for ${service}.${method}, so the call was refused: ${why}`
      this.#onFault?.(createFault('HOOK_FAILED', 'authorize', message, cause))
    }
    return { reason: undefined }
  }
}
