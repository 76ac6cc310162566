/**
 * Reports routes whose schemas nothing applies. The gateway leaves validation to the provider, so a provider without the
 * contract gets unvalidated input, and its whole result reaches the client.
 */
import { createFault } from '../base/faults.js'
import type { Instance, ShoalNode } from '../index.js'
import type { Route } from './routes.js'

/** Listing the instances of a service is too slow to do for each request. */
const RECHECK_MS = 1_000

/** Returns a function to call before each call of a route. It emits at most one fault for each route. */
export function createProviderCheck(node: ShoalNode): (route: Route) => void {
  const nextCheckAt = new Map<Route, number>()
  return (route) => {
    const { contract, definition } = route
    if (definition.schemas?.input === undefined && definition.schemas?.output === undefined) return
    const now = node.clock.now()
    if (now < (nextCheckAt.get(route) ?? now)) return
    const instance = node.getInstances(contract.name).find((one) => lacksContract(one, route))
    nextCheckAt.set(route, instance === undefined ? now + RECHECK_MS : Number.POSITIVE_INFINITY)
    if (instance === undefined) return
    const message =
      `node '${instance.node}' provides ${route.name} without its contract, so nothing validates the input of '${route.route}' ` +
      'or removes unlisted fields from its result there; pass the contract to provide, or do both in the handler'
    node.report(createFault('CONTRACT_MISMATCH', 'unvalidated-route', message))
  }
}

/** A service without a contract has no version by default. A Nest server adds a stream such as `get$` to each method. */
function lacksContract({ version, methods }: Instance, { contract, method }: Route): boolean {
  if (!methods.includes(method)) return false
  const isNestHandler = methods.includes(`${method}$`) && !Object.hasOwn(contract.methods, `${method}$`)
  return isNestHandler || (version === '' && contract.version !== '')
}
