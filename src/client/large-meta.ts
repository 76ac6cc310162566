/**
 * Fetches the metadata that is too large for gossip, for a client's `where` filters. Nodes send such metadata through
 * gossip only to members, so a client asks a provider over RPC, and only once a filter needs the metadata.
 */
import { isRpcError } from '../base/errors.ts'
import type { Instance, Registry } from '../registry/index.ts'
import type { Directory, Selection } from '../rpc/index.ts'
import type { Inspect } from './inspect.ts'

const NODES_ASKED_MAX = 3

export class LargeMeta {
  /** Called when new metadata of a service has arrived. */
  onChange: (service: string) => void = () => {}
  readonly #registry: Registry
  readonly #inspect: Inspect
  /** The instances as a node lists them. The registry replaces an instance object whenever its record changes. */
  readonly #fetched = new WeakMap<object, Instance>()
  /** The requests since the latest view, by service. */
  readonly #requests = new Map<string, Promise<void>>()

  constructor(registry: Registry, inspect: Inspect) {
    this.#registry = registry
    this.#inspect = inspect
  }

  /** Allows one more request for each service whose metadata is still missing. */
  handleNewView(): void {
    this.#requests.clear()
  }

  /** Resolves when the request has ended. Returns `undefined` if no metadata is missing. */
  load(service: string): Promise<unknown> | undefined {
    const missing = this.#registry.getInstances(service).filter((instance) => this.#isMissing(instance))
    if (missing.length === 0) return undefined
    return this.#requests.getOrInsertComputed(service, () => this.#fetch(service, missing))
  }

  /** Makes filters see the fetched metadata. A filter that reads missing metadata does not match. */
  applyTo(directory: Directory): Directory {
    const { first, shortlist, hasWeightZero, omitted, candidates } = directory as Required<Directory>
    return {
      ...directory,
      candidates: (service, method, given) => candidates(service, method, this.#withMeta(given)),
      first: (service, method, given) => first(service, method, this.#withMeta(given)),
      shortlist: (service, method, given) => shortlist(service, method, this.#withMeta(given)),
      hasWeightZero: (service, given) => hasWeightZero(service, this.#withMeta(given)),
      omitted: (service, method, given) => omitted(service, method, this.#withMeta(given)),
    }
  }

  #isMissing(instance: Instance): boolean {
    const fetched = this.#fetched.get(instance)
    return instance.metaPending && (fetched?.hash !== instance.hash || fetched.metaPending)
  }

  #withMeta(selection: Selection): Selection {
    const { where } = selection
    if (where === undefined) return selection
    return { ...selection, where: (instance) => this.#passes(instance as Instance, where) }
  }

  #passes(instance: Instance, where: (instance: Instance) => boolean): boolean {
    if (!instance.metaPending) return where(instance)
    // A call that is already retrying has not waited for the metadata of this view.
    if (this.#isMissing(instance) && !this.#requests.has(instance.service)) void this.load(instance.service)
    const fetched = this.#fetched.get(instance)
    if (fetched !== undefined) return where({ ...instance, meta: fetched.meta, metaPending: fetched.metaPending })
    try {
      return where(Object.defineProperty({ ...instance }, 'meta', { get: throwMissing }))
    } catch {
      return false
    }
  }

  async #fetch(service: string, instances: readonly Instance[]): Promise<void> {
    const nodes = instances.slice(0, NODES_ASKED_MAX).map(({ node }) => node)
    const answer = await this.#inspect(nodes).catch(() => undefined) // The client's certificate may have expired.
    if (answer === undefined || isRpcError(answer)) return
    const listed = new Map(answer.services[service]?.map((each) => [each.node, each]))
    let hasChanged = false
    for (const instance of instances) {
      const fetched = listed.get(instance.node)
      if (fetched === undefined) continue
      const known = this.#fetched.get(instance)
      hasChanged ||= fetched.hash !== known?.hash || fetched.metaPending !== known.metaPending
      this.#fetched.set(instance, fetched)
    }
    if (hasChanged) this.onChange(service)
    // The node that answered may itself still wait for the metadata of another node.
    const missing = instances.filter((instance) => this.#isMissing(instance))
    if (missing.length > 0 && missing.length < instances.length) await this.#fetch(service, missing)
  }
}

function throwMissing(): never {
  throw new Error('the large metadata is missing')
}
