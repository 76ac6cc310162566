/**
 * What `profile: 'debug'` changes outside membership. A process that is paused at a breakpoint sends nothing, so every
 * time limit that would fail its calls or repeat them on another instance is raised to the longest pause.
 */

import { isBuiltIn } from '../../base/names.ts'
import { PROFILES } from '../../membership/index.ts'
import type { Directory, RpcOptions } from '../../rpc/index.ts'
import type { NodeOptions } from './options.ts'

/** The lower bound for the timeouts of calls, events and start hooks. It is 0 in the other profiles. */
export function timeoutMsMinOf({ profile }: Pick<NodeOptions, 'profile'>): number {
  return profile === 'debug' ? PROFILES.debug.busyMs : 0
}

/** Returns the lower bound for the timeouts of the calls to each service. */
export function callTimeoutMsMinOf(options: Pick<NodeOptions, 'profile'>): Directory['timeoutMsMin'] {
  const ms = timeoutMsMinOf(options)
  // The built-in services rely on their short timeouts to continue without a node that does not reply.
  return ms === 0 ? undefined : (service) => (isBuiltIn(service) ? 0 : ms)
}

/** Returns the limits of RPC connections that the profile changes. */
export function rpcLimitsOf(options: Pick<NodeOptions, 'profile'>): RpcOptions['limits'] {
  const ms = timeoutMsMinOf(options)
  if (ms === 0) return undefined
  return { pingMs: ms, probeMs: ms, silenceMs: ms, stallMs: ms, connectMs: ms, helloMs: ms }
}
