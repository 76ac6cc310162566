/**
 * Shows the rollout when each remote attempt of a call begins. No public hook does that, because middleware and spans
 * cover all attempts of a call at once. If this hook stops working, the checker excuses nothing.
 */
import { RemoteAttempt } from '../../src/rpc/channel/attempt.js'

/** By call ID. Simulations run one after another, and each replaces the listeners of the previous one. */
const listeners = new Map<unknown, (node: string) => void>()
const begun = new WeakSet<RemoteAttempt>()

// An attempt receives its resolvers just before it is sent, and again if its node becomes unresponsive.
const { setResolvers } = RemoteAttempt.prototype
RemoteAttempt.prototype.setResolvers = function (this: RemoteAttempt, ...resolvers) {
  if (!begun.has(this)) listeners.get(this.request.args[0])?.(this.target.node)
  begun.add(this)
  setResolvers.apply(this, resolvers)
}

/** Calls `listener` with the target of each remote attempt of the call whose first argument is `id`. */
export function watchAttempts(id: string, listener: (node: string) => void): void {
  listeners.set(id, listener)
}
