/** Reports replies that no arbiter can have sent. Such a reply may hide the lease of another node. */
import { createFault, FaultLimiter } from '../base/faults.ts'
import type { ShoalNode } from '../index.ts'

const MESSAGE = `middleware has replaced a reply of the service 'shoal.once', so a job or worker may run on several nodes; on every node, begin the middleware in 'use' and 'useOutgoing' with: if (call.service.startsWith('shoal.')) return next()`
const limiters = new WeakMap<ShoalNode, FaultLimiter>()

/** Emits at most one fault a minute on each node. */
export function reportReplacedReply(node: ShoalNode): void {
  const limiter = limiters.getOrInsertComputed(node, () => new FaultLimiter(() => node.clock.now()))
  if (limiter.add('reply') !== undefined) node.report(createFault('SERVICE_FAILED', 'lease-reply-replaced', MESSAGE))
}
