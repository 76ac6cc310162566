/**
 * Finds the service and method that handle a pattern. A pattern alone does not name them if it matches a wildcard or an
 * event handler, so the methods of stopped services are remembered. A call can then wait for the right service while
 * that service restarts.
 */
import { BoundedMap } from '../base/bounded-map.ts'
import type { Instance, ShoalNode } from '../index.ts'
import { eventServiceOf, methodFor, type PatternTarget, streamMethodOf, targetOf } from './pattern.ts'

export interface ResolvedTarget extends PatternTarget {
  /** Whether the method is a Nest handler, belongs to an ordinary service, or is not provided by any known instance. */
  readonly kind: 'nest' | 'other' | 'unknown'
}

type InstancesOf = (service: string) => readonly Pick<Instance, 'methods'>[]

export const STOPPED_SERVICES_MAX = 1_000

export class HandlerFinder {
  readonly #defaultService: string
  /** By service, the instance that has stopped last. Oldest first. */
  readonly #stopped = new BoundedMap<string, Pick<Instance, 'methods'>>(STOPPED_SERVICES_MAX)

  constructor(defaultService: string) {
    this.#defaultService = defaultService
  }

  handleDown({ service, methods }: Instance): void {
    this.#stopped.set(service, { methods })
  }

  /** Running instances take precedence over stopped services. Only `send` looks for event handlers and stopped services. */
  find(node: ShoalNode, route: string, operation: 'send' | 'emit'): ResolvedTarget {
    const search = (instancesOf: InstancesOf): ResolvedTarget | undefined =>
      findMethod(targetOf(route, this.#defaultService), instancesOf) ??
      findFullPattern(route, this.#defaultService, instancesOf) ??
      (operation === 'send' ? findFullPattern(route, eventServiceOf(this.#defaultService), instancesOf) : undefined)
    const running = search((service) => node.getInstances(service))
    if (running !== undefined) return running
    const stopped = search((service) => {
      const last = operation === 'send' ? this.#stopped.get(service) : undefined
      return last !== undefined && node.getInstances(service).length === 0 ? [last] : []
    })
    return stopped?.kind === 'nest' ? stopped : { ...targetOf(route, this.#defaultService), kind: 'unknown' }
  }
}

function findMethod({ service, method }: PatternTarget, instancesOf: InstancesOf): ResolvedTarget | undefined {
  for (const { methods } of instancesOf(service)) {
    if (methods.includes(streamMethodOf(method))) return { service, method, kind: 'nest' }
    if (methods.includes(method)) return { service, method, kind: 'other' }
  }
  return undefined
}

function findFullPattern(route: string, service: string, instancesOf: InstancesOf): ResolvedTarget | undefined {
  for (const { methods } of instancesOf(service)) {
    const method = methodFor(route, methods)
    if (method !== undefined) return { service, method, kind: 'nest' }
  }
  return undefined
}
