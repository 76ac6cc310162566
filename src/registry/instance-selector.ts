/**
 * Selects the instances of a service that a call may try, in order of preference. This class owns the state that
 * selection keeps between calls: round-robin counters and cached candidate lists. The policies
 * themselves are in `view/selection.ts`.
 */
import type { ServiceEndpoint } from './records/effects.ts'
import type { Instance } from './records/record.ts'
import type { RegistryOptions } from './registry-options.ts'
import type { ClusterView } from './view/cluster-view.ts'
import {
  firstByPolicy,
  hasFastPath,
  isFiltered,
  matches,
  orderByPolicy,
  RoundRobinCounters,
  type SelectionContext,
  type SelectionWish,
  shortlist,
} from './view/selection.ts'
import { ShortlistCache } from './view/shortlist-cache.ts'

/**
 * If the fast path finds no instance, `candidates` runs the user's `where` filter again. Below this number of instances
 * the fast path saves too little to be worth that.
 */
const WHERE_FAST_PATH_MIN = 64

export class InstanceSelector {
  readonly shortlists: ShortlistCache
  readonly #view: ClusterView
  readonly #context: SelectionContext
  readonly #roundRobin: RoundRobinCounters

  constructor(view: ClusterView, options: Pick<RegistryOptions, 'node' | 'random' | 'pending' | 'rttMs'>) {
    const { node, random, pending = () => 0, rttMs = () => undefined } = options
    this.#view = view
    this.#roundRobin = new RoundRobinCounters(random)
    this.shortlists = new ShortlistCache(view)
    this.#context = {
      random,
      pending,
      rttMs: (to) => (to === node ? 0 : rttMs(to)),
      turn: (name, subset) => this.#roundRobin.next(name, subset),
      suspects: view.suspects,
    }
  }

  instances(service: string): Instance[] {
    const list = shortlist([...this.#view.index.of(service).values()], {}, this.#view.suspects)
    return [...orderByPolicy(list, {}, this.#context)]
  }

  /** See `Registry.candidates`. */
  candidates(service: string, criteria: SelectionWish, nodes?: readonly string[]): readonly ServiceEndpoint[] {
    if (nodes === undefined) return orderByPolicy(this.shortlists.get(service, criteria), criteria, this.#context)
    const listed = this.#view.index.of(service)
    return this.#filterNodes(service, criteria, nodes)
      .map((node) => this.#view.endpoint(node, service, listed.get(node)?.version))
      .filter((endpoint) => endpoint !== undefined)
  }

  /** See `Registry.firstCandidate`. */
  first(service: string, criteria: SelectionWish): ServiceEndpoint | undefined {
    if (!hasFastPath(criteria)) return undefined
    if (criteria.where !== undefined && this.#view.index.of(service).size < WHERE_FAST_PATH_MIN) return undefined
    return firstByPolicy(this.shortlists.get(service, criteria), criteria, this.#context.random)
  }

  #filterNodes(service: string, criteria: SelectionWish, nodes: readonly string[]): readonly string[] {
    if (!isFiltered(criteria)) return nodes
    const listed = this.#view.index.of(service)
    return nodes.filter((node) => {
      const instance = listed.get(node)
      return instance !== undefined && matches(instance, criteria)
    })
  }
}
