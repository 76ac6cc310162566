/**
 * Checks that the values of the first local calls to each method would survive serialization. A class instance, for
 * example, works by reference, but the codec rejects it or sends the result of its `toJSON()`. The check reports this
 * before caller and service are deployed separately.
 */
import type { ShoalError } from '../../base/errors.js'
import { createFault } from '../../base/faults.js'
import { messageOf } from '../../base/names.js'
import { type CallRequest, nameOf } from '../api/call-request.js'
import { findChangedType } from '../codec/changed-type.js'
import type { PayloadCodec } from '../codec/codec.js'
import { FRAME_BYTES_MAX } from '../wire/limits.js'
import type { IncomingCall } from './incoming-call.js'

/** Several calls of each method are checked, because the first results may be empty. */
const CALLS_CHECKED = 10
/** Bounds the table, because a service that is a Proxy has a method for any name. */
const KEYS_MAX = 1_024

export class SerializabilityCheck {
  readonly #codec: PayloadCodec
  readonly #onFault: (error: ShoalError) => void
  /** The latest handler that needed no check. Comparing with it is cheaper than a lookup in `checkedLocalCalls`. */
  #skippedHandler: unknown

  constructor(codec: PayloadCodec, onFault: (error: ShoalError) => void) {
    this.#codec = codec
    this.#onFault = onFault
  }

  /** `root` names the answer in the message: `result`, or `item` for the first item of a stream. */
  verify(call: IncomingCall, request: CallRequest, answer: unknown, root: string): void {
    if (call.handler === this.#skippedHandler) return
    if (this.#tryCount(call, call.method)) this.#check(call, call.method, { args: request.args, [root]: answer })
    else this.#skippedHandler = call.handler
  }

  /** Checks a value that only some calls have. It has its own count, because it may first appear after many calls. */
  verifyOccasional(call: IncomingCall, value: unknown, root: 'error.data' | 'input item'): void {
    if (value === undefined) return
    const key = `${call.method} ${root} ${call.listedError ?? ''}`
    if (this.#tryCount(call, key)) this.#check(call, key, { [root]: value })
  }

  #tryCount(call: IncomingCall, key: string): boolean {
    const checked = call.provided?.checkedLocalCalls
    const count = checked?.get(key) ?? 0
    if (checked === undefined || count === CALLS_CHECKED || (count === 0 && checked.size === KEYS_MAX)) return false
    checked.set(key, count + 1)
    return true
  }

  #check(call: IncomingCall, key: string, values: Record<string, unknown>): void {
    const fault = this.#faultOf(nameOf(call), values)
    if (fault === undefined) return
    call.provided?.checkedLocalCalls.set(key, CALLS_CHECKED)
    this.#onFault(fault)
  }

  #faultOf(name: string, values: Record<string, unknown>): ShoalError | undefined {
    let change: string | undefined
    try {
      for (const [root, value] of Object.entries(values)) {
        const bytes = this.#codec.encode(value, root, FRAME_BYTES_MAX)
        change ??= findChangedType(value, this.#codec.decode(bytes), root)
      }
    } catch (error) {
      const effect =
        'error.data' in values
          ? 'its error would lose its data, except for sendable fields that a schema lists, on'
          : 'would fail from'
      const why = messageOf(error, 'a value cannot be sent')
      const message = `${name} works only within this process, and ${effect} another node: ${why}`
      return createFault('NOT_SENDABLE', 'local-only', message)
    }
    if (change === undefined) return undefined
    const message = `${name} would behave differently from another node: ${change}; convert the value to plain data`
    return createFault('NOT_SENDABLE', 'type-changes', message)
  }
}
