/**
 * Warns when `timeout: 0` makes a call of a stub one-way. In many libraries a timeout of 0 means no limit, so a user who
 * expects that meaning would lose every result and error without notice.
 */
import type { CallOptions } from '../api/call-options.js'
import { type CallRequest, nameOf } from '../api/call-request.js'

export class ZeroTimeoutWarning {
  #hasWarned = false

  /** Emits a process warning for the first one-way call that did not ask for `oneWay`. */
  handleOneWayCall(call: CallRequest, options: CallOptions | undefined): void {
    if (this.#hasWarned || options?.oneWay === true) return
    this.#hasWarned = true
    process.emitWarning(
      `${nameOf(call)} has timeout: 0 in its contract. A timeout of 0 does not remove the time limit: it makes the call ` +
        'one-way, so its result and its errors are discarded. To wait for the reply, set a timeout above 0. To make a ' +
        'one-way call, pass oneWay: true to stub() or $with(). This warning appears only once',
      { code: 'SHOAL_ZERO_TIMEOUT' },
    )
  }
}
