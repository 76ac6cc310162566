/** Implements `getInstances`. This file is separate from `directory.ts`, which the CLI loads without the RPC code. */
import { checkValue, mustBe } from '../base/options.ts'
import type { Instance, Registry } from '../registry/index.ts'
import { type AffinityKey, type ServiceRef, selectionForKey } from '../rpc/index.ts'
import { criteriaFor, type Routing } from './directory.ts'
import { nameOf } from './service-names.ts'

const keyRule = mustBe('a string, number or bigint', (key) => ['string', 'number', 'bigint'].includes(typeof key))

/** Lists the running instances. With a key, they are the candidates of a call, which the balancer never reorders. */
export function findInstances(registry: Registry, options: Routing, service: ServiceRef, key: AffinityKey): Instance[] {
  const name = nameOf(service)
  if (key === undefined || key === null) return registry.getInstances(name)
  const criteria = criteriaFor(options)(undefined, selectionForKey(service, checkValue('key', key, keyRule)))
  return registry.candidates(name, criteria).flatMap(({ node }) => registry.instanceOn(name, node) ?? [])
}
