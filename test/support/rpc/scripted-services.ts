/** Replaces the services of a node, and records incoming calls so that the test can answer them. */
import type { CancelReason, Outcome } from '../../../src/rpc/api/call-request.ts'
import type { CallServer, IncomingCall } from '../../../src/rpc/serving/incoming-call.ts'

export interface ArrivedCall {
  readonly call: IncomingCall
  readonly settle: (outcome: Outcome) => void
  /** The reasons for which the call was cancelled before it was settled. */
  readonly cancelled: CancelReason[]
}

export class ScriptedServices implements CallServer {
  readonly arrived: ArrivedCall[] = []
  readonly #onCall: (arrived: ArrivedCall) => void
  readonly #onEnded: (reason: CancelReason) => void

  /** `onCall` may answer immediately. `onEnded` is called for each call that its source ends. */
  constructor(onCall: (arrived: ArrivedCall) => void = () => {}, onEnded: (reason: CancelReason) => void = () => {}) {
    this.#onCall = onCall
    this.#onEnded = onEnded
  }

  serve(call: IncomingCall): void {
    const entry: ArrivedCall = { call, settle: (outcome) => call.settle(outcome), cancelled: [] }
    const ended = (_call: IncomingCall, reason: CancelReason): void => {
      entry.cancelled.push(reason)
      this.#onEnded(reason)
    }
    call.holder = { ended, overdue: () => {}, beforeFirstItem: () => {}, resultNotSent: () => {}, now: () => 0 }
    this.arrived.push(entry)
    this.#onCall(entry)
  }
}
