/** Provides the services of `harness/realistic-services.ts` on a real node. */
import type { RealisticService } from '../../harness/realistic-services.ts'
import { defineService, method, type Registration, type ShoalNode } from '../../src/index.ts'

export function provideRealistic(node: ShoalNode, definition: RealisticService): Promise<Registration> {
  const { service, version, methods, timeoutMs, meta } = definition
  const declared = Object.fromEntries(methods.map((name) => [name, method<[], null>({ timeout: timeoutMs })]))
  const handlers = Object.fromEntries(methods.map((name) => [name, () => null]))
  return node.provide(defineService(service, { version }, declared), handlers, { meta })
}
