/** Charges the arguments of an incoming call to the memory budget, from its arrival until its handler returns. */
import { CHARGED_ABOVE_BYTES, type MemoryBudget } from '../../../base/memory-budget.js'
import type { PayloadCodec } from '../../codec/codec.js'
import type { IncomingCall } from '../incoming-call.js'

/** What other processes may make one method or subscriber hold, however much memory there is. */
const REMOTE_BYTES_MAX = 2 ** 30

/** A handler that awaits a promise that nothing can settle never returns, but the garbage collector frees its call. */
const abandoned = new FinalizationRegistry<() => void>((release) => release())

/** The approximate memory of the payload that the codec has just decoded, or 0 if it is too small to be charged. */
export function decodedSize(codec: PayloadCodec, payloadBytes: number): number {
  return payloadBytes > CHARGED_ABOVE_BYTES ? payloadBytes + (codec.decodedBytes?.(payloadBytes) ?? 0) : 0
}

/** `name` is that of a method or of subscribers. */
export function handlersAccount(node: string, name: string): string {
  return `the handlers of ${name} on '${node}'`
}

/** Returns the function that releases the arguments, or why there is no memory for them. */
export function holdArguments(budget: MemoryBudget, account: string, call: IncomingCall): (() => void) | string {
  if (call.argumentBytes === Number.POSITIVE_INFINITY || !budget.admits(account)) return budget.describe(account)
  if (call.share !== undefined && budget.heldBy(account) >= REMOTE_BYTES_MAX)
    return `${account} hold 1 GiB, which is their limit: have less in progress at a time, or send large data as a stream`
  return budget.hold(account, call.args, call.argumentBytes)
}

export function releaseArguments(call: IncomingCall): void {
  if (call.releaseMemory === undefined) return
  if (call.isSettled) abandoned.unregister(call)
  call.releaseMemory()
  call.releaseMemory = undefined
}

/** An overdue handler loses its concurrency slot, but it still has its arguments, so they stay charged. */
export function releaseWhenCollected(call: IncomingCall): void {
  if (call.releaseMemory !== undefined) abandoned.register(call, call.releaseMemory, call)
}
