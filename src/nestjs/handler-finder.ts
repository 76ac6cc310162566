/**
 * Finds the service and method that handle a pattern. A pattern alone does not name them if it matches a wildcard or an
 * event handler, so the methods of stopped services are remembered. A call can then wait for the right service while
 * that service restarts.
 */
import type { Instance, ShoalNode } from '../index.js'
import { eventServiceOf, methodFor, type PatternTarget, streamMethodOf, targetOf } from './pattern.js'

export interface ResolvedTarget extends PatternTarget {
  /** Whether the method is a Nest handler, belongs to an ordinary service, or is not provided by any known instance. */
  readonly kind: 'nest' | 'other' | 'unknown'
  /** Whether the method's service has no running instance. */
  readonly isStopped?: boolean
}

type InstancesOf = (service: string) => readonly Pick<Instance, 'methods'>[]

export const STOPPED_SERVICES_MAX = 1_000

export class HandlerFinder {
  readonly #defaultService: string
  /** By service, the instance that has stopped last. Oldest first. */
  readonly #stopped = new Map<string, { readonly methods: readonly string[]; isAbandoned: boolean }>()

  constructor(defaultService: string) {
    this.#defaultService = defaultService
  }

  handleDown({ service, methods }: Instance): void {
    this.#stopped.delete(service)
    this.#stopped.set(service, { methods, isAbandoned: false })
    const [oldest = service] = this.#stopped.keys()
    if (this.#stopped.size > STOPPED_SERVICES_MAX) this.#stopped.delete(oldest)
  }

  /** Stops `emit` from waiting for a stopped service. Returns false if the service was already abandoned. */
  abandon(service: string): boolean {
    const stopped = this.#stopped.get(service)
    if (stopped === undefined || stopped.isAbandoned) return false
    stopped.isAbandoned = true
    return true
  }

  /** Running instances take precedence over stopped services. Only `send` looks for event handlers. */
  find(node: ShoalNode, route: string, operation: 'send' | 'emit'): ResolvedTarget {
    const search = (instancesOf: InstancesOf): ResolvedTarget | undefined =>
      findMethod(targetOf(route, this.#defaultService), instancesOf) ??
      findFullPattern(route, this.#defaultService, instancesOf) ??
      (operation === 'send' ? findFullPattern(route, eventServiceOf(this.#defaultService), instancesOf) : undefined)
    const running = search((service) => node.getInstances(service))
    if (running !== undefined) return running
    const stopped = search((service) => {
      const last = this.#stopped.get(service)
      if (last === undefined || (operation === 'emit' && last.isAbandoned)) return []
      return node.getInstances(service).length === 0 ? [last] : []
    })
    if (stopped?.kind === 'nest') return { ...stopped, isStopped: true }
    return { ...targetOf(route, this.#defaultService), kind: 'unknown' }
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
