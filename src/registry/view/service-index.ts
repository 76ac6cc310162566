/**
 * Indexes the callable instances by service and node, and remembers the services that it has seen. `cluster-view.ts`
 * decides which instances are listed here.
 */
import type { Instance } from '../records/record.ts'

/** The maximum number of services that are remembered. Further services are not added. */
const SEEN_MAX = 16_384
/** The maximum number of remembered services without a listed instance. The least recently used is forgotten. */
const DELISTED_MAX = 2_000
const NONE: ReadonlyMap<string, Instance> = new Map()

export class ServiceIndex {
  readonly #services = new Map<string, Map<string, Instance>>()
  /** The methods of the most recently seen instance of each service. */
  readonly #seen = new Map<string, readonly string[]>()
  /** For each service without listed instances: the node of the last instance, and whether it went away on purpose. */
  readonly #delistings = new Map<string, { readonly node: string; readonly isIntentional: boolean }>()

  /** The instances of a service, by node. */
  of(service: string): ReadonlyMap<string, Instance> {
    return this.#services.get(service) ?? NONE
  }

  put(instance: Instance): void {
    const { service, node } = instance
    this.#delistings.delete(service)
    this.#services.getOrInsertComputed(service, () => new Map()).set(node, instance)
  }

  remove({ service, node }: Instance): void {
    const nodes = this.#services.get(service)
    if (nodes === undefined) return
    nodes.delete(node)
    if (nodes.size === 0) this.#services.delete(service)
  }

  /**
   * Records why a service has no listed instance. An unintended absence always overwrites the reason. An intentional
   * one overwrites it only for the same node, so that a paused standby cannot hide the crash of another instance.
   */
  recordDelisting(service: string, node: string, isIntentional: boolean): void {
    if (!this.#seen.has(service) || this.#services.has(service)) return
    if (!isIntentional || (this.#delistings.get(service)?.node ?? node) === node)
      this.#delistings.set(service, { node, isIntentional })
    for (const oldest of this.#delistings.keys()) {
      if (this.#delistings.size <= DELISTED_MAX) break
      this.#delistings.delete(oldest)
      this.#seen.delete(oldest)
    }
  }

  /** Whether the last instance was paused, was stopped or left with its node, as opposed to failing or dying. */
  isStoppedOnPurpose(service: string): boolean {
    const delisting = this.#delistings.get(service)
    if (delisting === undefined) return false
    // A service that the metrics ask about must stay remembered, or it would be reported as an outage.
    this.#delistings.delete(service)
    this.#delistings.set(service, delisting)
    return delisting.isIntentional
  }

  /** The services with at least one instance. */
  services(): IterableIterator<string> {
    return this.#services.keys()
  }

  /** Remembers a service by one of its instances, whatever its status. */
  markSeen({ service, methods }: Instance): void {
    if (this.#seen.size < SEEN_MAX || this.#seen.has(service)) this.#seen.set(service, methods)
  }

  seen(): string[] {
    return [...this.#seen.keys()]
  }

  /** Whether a listed instance, or the most recently seen instance, has the method. */
  hasMethod(service: string, method: string): boolean {
    if (this.#seen.get(service)?.includes(method) === true) return true
    return [...this.of(service).values()].some(({ methods }) => methods.includes(method))
  }
}
