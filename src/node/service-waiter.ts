/** Implements `waitForServices` and `watch`: validates the arguments, and passes them to the registry. */
import { abortSignal, checkOptions, checkValue, unchecked } from '../base/options.ts'
import { incompatibilityOf, isCompatible } from '../base/versions.ts'
import type { NodeMetrics } from '../metrics/node-metrics.ts'
import type { Instance, ServiceSource, ServiceWatch, WaitOptions } from '../registry/index.ts'
import { Watch, waitForServices } from '../registry/index.ts'
import { type Contract, isContract, type ServiceRef } from '../rpc/index.ts'
import type { ResolvedOptions } from './options/resolve-options.ts'
import { nameOf, serviceList } from './service-names.ts'
import type { WaitForServicesOptions, WatchOptions } from './services/operation-options.ts'
import type { NodeLifecycle } from './shutdown/node-lifecycle.ts'

export interface ServiceWaiterParts extends Required<Pick<WaitOptions, 'setTimer' | 'whyMissing'>> {
  readonly source: ServiceSource
  /** Returns the delisted instance of this node, if the caller can still call it. */
  readonly delistedInstances?: (service: string) => readonly Instance[]
  readonly versions: ResolvedOptions['versions']
  readonly metrics?: Pick<NodeMetrics, 'watch'>
  readonly lifecycle: Pick<NodeLifecycle, 'assertOpen'>
}

const DEFAULT_WAIT_MS = 10_000
/** The registry validates the values. */
const WAIT_OPTIONS = { timeout: unchecked, retries: unchecked, min: unchecked, signal: unchecked }

export class ServiceWaiter {
  readonly #parts: ServiceWaiterParts

  constructor(parts: ServiceWaiterParts) {
    this.#parts = parts
  }

  async wait(services: readonly ServiceRef[], options: WaitForServicesOptions): Promise<void> {
    const { source, metrics, lifecycle, setTimer, versions } = this.#parts
    lifecycle.assertOpen()
    const names = checkValue('services', services, serviceList).map(nameOf)
    for (const name of names) metrics?.watch(name)
    const { timeout, retries, min, signal } = checkOptions('waitForServices', options, WAIT_OPTIONS)
    const timeoutMs = timeout ?? (retries === undefined ? DEFAULT_WAIT_MS : retries * 1_000)
    const contracts = services
      .filter(isContract)
      .filter(({ selection }) => (selection.versions ?? versions) === 'compatible')
    const countInstances = (service: string): number => this.#count(service, contracts)
    const whyMissing = (): string | undefined => this.#whyMissing(contracts, min ?? 1)
    await waitForServices({ ...source, countInstances }, names, { setTimer, whyMissing, timeoutMs, min, signal })
  }

  /** Counts the callable instances. If `contracts` has versions of the service, the one with the fewest instances counts. */
  #count(service: string, contracts: readonly Contract[]): number {
    const { source, delistedInstances = () => [] } = this.#parts
    const all = source.countInstances(service) + delistedInstances(service).length
    return all - Math.max(0, ...contracts.map((each) => (each.name === service ? this.#incompatible(each).length : 0)))
  }

  /** Returns the version of each instance that calls through the contract cannot use. */
  #incompatible({ name, version: needed }: Contract): string[] {
    const instances = [...this.#parts.source.getInstances(name), ...(this.#parts.delistedInstances?.(name) ?? [])]
    return instances.map(({ version }) => version).filter((version) => !isCompatible(version, needed))
  }

  #whyMissing(contracts: readonly Contract[], min: number): string | undefined {
    const unmet = contracts.find((each) => this.#count(each.name, [each]) < min && this.#incompatible(each).length > 0)
    if (unmet === undefined) return this.#parts.whyMissing()
    return incompatibilityOf(unmet.name, unmet.version, this.#incompatible(unmet))
  }

  watch(service: ServiceRef, options: WatchOptions): ServiceWatch {
    const name = nameOf(service)
    this.#parts.metrics?.watch(name)
    return new Watch(this.#parts.source, name, checkOptions('watch', options, { signal: abortSignal }).signal)
  }
}
