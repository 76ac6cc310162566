/** Provides realistic services on real nodes. Every method returns the name of its node. */
import { type RealisticService, realisticServices } from '../../../harness/realistic-services.ts'
import { seededRandom } from '../../../src/base/random.ts'
import type { ShoalNode } from '../../../src/index.ts'
import * as current from '../../../src/index.ts'
import type { Shoal } from '../package/released-versions.ts'

/** Returns the services of one role. No other role has these service names. */
export function servicesOfRole(role: number, count?: number): RealisticService[] {
  const services = realisticServices(seededRandom(7_919 * (role + 1)), count)
  return services.map((each) => ({ ...each, service: `${each.service}-${role}` }))
}

/** `shoal` is the version that created the node. */
export async function provideAll(
  node: ShoalNode,
  services: readonly RealisticService[],
  { defineService, method }: Shoal = current,
): Promise<void> {
  for (const { service, version, methods, timeoutMs, meta } of services) {
    const specs = Object.fromEntries(methods.map((name) => [name, method<[], string>({ timeout: timeoutMs })]))
    const handlers = Object.fromEntries(methods.map((name) => [name, () => node.name]))
    await node.provide(defineService(service, { version }, specs), handlers, { meta })
  }
}

/** Returns the service that a role provides last, which other nodes learn of last, and one of its methods. */
export function lastMethodOf(services: readonly RealisticService[]): [service: string, method: string] {
  const last = services.at(-1)
  return [last?.service ?? '', last?.methods[0] ?? '']
}
