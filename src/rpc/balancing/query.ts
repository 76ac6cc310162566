/** What the balancer needs to know about a call, and which kind of routing the call asks for. */
import type { Selection } from '../api/directory.js'

/** The parts of a call that decide its instances. */
export interface Query {
  readonly service: string
  readonly method: string
  /** For a call to a module: the service whose nodes are called. Modules themselves are not in the registry. */
  readonly hostService?: string | undefined
  readonly selection: Selection
  readonly deadlineAt: number
}

/** Whether the call has affinity to one instance, which it leaves only if that instance is unresponsive or unavailable. */
export function isKeyed({ policy, nodes }: Selection): boolean {
  return policy === 'key' && nodes === undefined
}

export function usesDefaultStrategy({ selection, hostService }: Query): boolean {
  return selection.policy === undefined && selection.nodes === undefined && hostService === undefined
}
