/**
 * Shows the rollout when each remote attempt of a call begins. No public hook does that, because middleware and spans
 * cover all attempts of a call at once. If this hook stops working, the checker excuses nothing.
 */
import { RemoteAttempt } from '../../../src/rpc/channel/caller/attempt.ts'
import { PlainCodec } from '../../../src/rpc/codec/codec.ts'

const codec = new PlainCodec()
/** By call ID. */
const listeners = new Map<unknown, (node: string) => void>()
const begun = new WeakSet<RemoteAttempt>()
const { setResolvers } = RemoteAttempt.prototype

/** Calls `listener` with the target of each remote attempt of the call whose first argument is `id`. */
export function watchAttempts(id: string, listener: (node: string) => void): void {
  listeners.set(id, listener)
  RemoteAttempt.prototype.setResolvers = notifyAndSetResolvers
}

/** Removes the hook, because later test files run in the same process. */
export function stopWatchingAttempts(): void {
  listeners.clear()
  RemoteAttempt.prototype.setResolvers = setResolvers
}

/** An attempt receives its resolvers just before it is sent, and again if its node becomes unresponsive. */
function notifyAndSetResolvers(this: RemoteAttempt, ...resolvers: Parameters<typeof setResolvers>): void {
  if (!begun.has(this)) listeners.get((codec.decode(this.request.sent.bytes()) as unknown[])[0])?.(this.target.node)
  begun.add(this)
  setResolvers.apply(this, resolvers)
}
