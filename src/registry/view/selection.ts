/**
 * Filters the instances of a service for a call and orders them by the load-balancing policy. The local instance comes
 * first, then the other instances in policy order, and instances on suspected nodes last. The `key` policy is the
 * exception: by default it ranks all instances together, so that every caller picks the same one. The health of
 * instances plays no part here; `rpc/balancing` adds it.
 */
import satisfies from 'semver/functions/satisfies.js'
import { RpcError, unreachable } from '../../base/errors.ts'
import { fnv1a } from '../../base/fnv.ts'
import { ignoreRejection } from '../../base/promises.ts'
import { type Random, randomInt, shuffle } from '../../base/random.ts'
import type { SelectionPolicy } from '../../base/service-types.ts'
import { isCompatible, isSameMajor } from '../../base/versions.ts'
import type { Instance } from '../records/record.ts'

/** A caller's filters and ordering preferences. */
export interface SelectionWish {
  readonly policy?: SelectionPolicy | undefined
  /** Default true. With a key the default is false, because all nodes must choose the same instance. */
  readonly localFirst?: boolean | undefined
  readonly key?: string | undefined
  /** A semver range. Instances without a version match no range. */
  readonly version?: string | undefined
  /** Only instances of this major version. */
  readonly major?: number | undefined
  /** Only instances that are compatible with this version of the contract. It is never set with `major`. */
  readonly compatibleWith?: string | undefined
  readonly method?: string | undefined
  readonly where?: ((instance: Instance) => boolean) | undefined
  /** Only instances of this zone. */
  readonly inZone?: string | undefined
  /** Makes the default balancer ignore zones. */
  readonly isAnyZone?: boolean | undefined
}

/** The inputs of the policies. */
export interface SelectionContext {
  readonly random: Random
  /** Nodes that membership suspects. */
  readonly suspects: ReadonlySet<string>
  /** Returns the next `round-robin` counter value. `name` identifies the service and the method. */
  readonly turn: (name: string, subset?: number) => number
  /** Returns the number of this node's in-flight calls to the given node. */
  readonly pending: (node: string) => number
  /** Returns the smoothed round-trip time in ms, or undefined if it is unknown. */
  readonly rttMs: (node: string) => number | undefined
}

/** The instances that pass the filters, grouped into local, healthy and suspected ones. */
export interface Shortlist<T> {
  readonly service: string
  /** The instance in this process, if there is one and it is preferred. */
  readonly local: readonly T[]
  /** The other instances on nodes that are not suspected. */
  readonly healthy: readonly T[]
  /** `healthy` split into the caller's zone and all others, if neither part is empty and the call prefers its zone. */
  readonly zones?: { readonly near: readonly T[]; readonly far: readonly T[] } | undefined
  /** Whether an instance in `healthy` has a weight other than 1. */
  readonly isWeighted?: boolean
  /** The instances on nodes that the failure detector suspects. */
  readonly suspected: readonly T[]
}

export function splitByZone<T extends { readonly zone?: string | undefined }>(
  instances: readonly T[],
  ownZone: string | undefined,
): Shortlist<T>['zones'] {
  if (ownZone === undefined) return undefined
  const near = instances.filter(({ zone }) => zone === ownZone)
  const far = instances.filter(({ zone }) => zone !== ownZone)
  return near.length === 0 || far.length === 0 ? undefined : { near, far }
}

/**
 * Filters the instances and groups them. For `round-robin` and `key`, each group is sorted by node name. `withoutMethod`
 * has the instances that pass the filters but were left out because they lack the method. Throws INVALID_ARGUMENT if
 * `where` throws.
 */
export function shortlist(
  instances: readonly Instance[],
  criteria: SelectionWish,
  suspects: ReadonlySet<string>,
): Shortlist<Instance> & { readonly withoutMethod: readonly Instance[] } {
  const isLocalFirst = prefersLocal(criteria)
  const policy = policyOf(criteria)
  const local: Instance[] = []
  const healthy: Instance[] = []
  const suspected: Instance[] = []
  const [chosen, withoutMethod] = splitByMethod(filtered(instances, criteria), criteria.method)
  for (const instance of policy === 'round-robin' || policy === 'key' ? [...chosen].sort(byName) : chosen) {
    if (instance.local && isLocalFirst) local.push(instance)
    // A key must not move while its instance is alive, and many suspected nodes turn out to be alive.
    else if (policy !== 'key' && suspects.has(instance.node)) suspected.push(instance)
    else healthy.push(instance)
  }
  return { service: instances[0]?.service ?? '', local, healthy, suspected, withoutMethod }
}

/** Returns a value that is equal for criteria that give the same shortlist, apart from `method`, `where` and the contract's version. */
export function shortlistKey(criteria: SelectionWish): number | string {
  const { version, inZone } = criteria
  const policy = policyOf(criteria)
  const order = policy === 'key' ? 8 : policy === 'round-robin' ? 4 : 0
  const grouping = order + (criteria.isAnyZone === true ? 2 : 0) + (prefersLocal(criteria) ? 1 : 0)
  return version === undefined && inZone === undefined ? grouping : JSON.stringify([grouping, version, inZone])
}

/** Orders a shortlist by the policy. The result may be one of the shortlist's own arrays. */
export function orderByPolicy<T extends Candidate>(
  list: Shortlist<T>,
  criteria: SelectionWish,
  context: SelectionContext,
): readonly T[] {
  const { service, local, healthy, zones, suspected } = list
  const policy = policyOf(criteria)
  if (policy === undefined && zones !== undefined)
    return local.concat(...[zones.near, zones.far, suspected].map((group) => shuffle([...group], context.random)))
  // Advance the counter once per call, and use the same value for the healthy and the suspected instances.
  const turn =
    policy === 'round-robin' ? context.turn(`${service} ${criteria.method ?? ''}`, subsetOf(list, criteria)) : 0
  const parts = { policy: policy ?? 'random', key: criteria.key ?? '', turn, context }
  const rest = healthy.length < 2 ? healthy : sortByPolicy(healthy, parts)
  if (suspected.length > 0) return local.concat(rest, sortByPolicy(suspected, parts))
  if (local.length === 0) return rest
  return rest.length === 0 ? local : local.concat(rest)
}

/** Returns a hash that identifies the instances which a filter has selected, or `undefined` without a filter. */
function subsetOf({ healthy }: Shortlist<Candidate>, criteria: SelectionWish): number | undefined {
  return isFiltered(criteria) ? healthy.reduce((hash, { node }) => fnv1a(node, hash), 1) : undefined
}

/**
 * A fast path that returns only the first element of `orderByPolicy`, because most calls need no second instance. It
 * supports the default order, `random` and `key`. Returns `undefined` for other policies, if there are only local or
 * suspected instances, and if weights have to be applied. The caller must then use `orderByPolicy`.
 */
export function firstByPolicy<T extends Candidate>(
  list: Shortlist<T>,
  criteria: SelectionWish,
  random: Random,
): T | undefined {
  const { local, healthy } = list
  const policy = policyOf(criteria)
  if (healthy.length === 0) return undefined
  if (policy === 'key') return local[0] ?? firstByKey(healthy, criteria.key ?? '')
  if (!hasFastPath(criteria) || list.isWeighted === true) return undefined
  const group = (policy === undefined ? list.zones?.near : undefined) ?? healthy
  return local[0] ?? group[randomInt(random, group.length)]
}

/** Whether `firstByPolicy` supports the policy. */
export function hasFastPath(criteria: SelectionWish): boolean {
  const policy = policyOf(criteria)
  return policy === undefined || policy === 'random' || policy === 'key'
}

/** Whether the instance in this process comes first. */
function prefersLocal(criteria: SelectionWish): boolean {
  return criteria.localFirst ?? policyOf(criteria) !== 'key'
}

/** Returns the effective policy. `undefined` stands for the default balancer, which chooses by load. */
export function policyOf({ policy, key }: SelectionWish): SelectionPolicy | undefined {
  return policy ?? (key === undefined ? undefined : 'key')
}

/** True if the criteria can exclude an instance. */
export function isFiltered({ version, major, compatibleWith, where, inZone }: SelectionWish): boolean {
  return (version ?? major ?? compatibleWith ?? where ?? inZone) !== undefined
}

/** True if the instance passes all filters. */
export function matches(instance: Instance, { version, major, compatibleWith, where, inZone }: SelectionWish): boolean {
  if (inZone !== undefined && instance.zone !== inZone) return false
  if (major !== undefined && Number.parseInt(instance.version.replace(/^\s*v/, ''), 10) !== major) return false
  if (compatibleWith !== undefined && !isCompatible(instance.version, compatibleWith)) return false
  if (version !== undefined && !satisfies(instance.version, version)) return false
  return where === undefined || isAccepted(instance, where)
}

/** Whether only its older minor version keeps an instance from serving the method. Its weight and the user's filter are ignored. */
export function isSkippedAsOlder(instance: Instance, { compatibleWith, method, inZone }: SelectionWish): boolean {
  const { version, methods } = instance
  if (compatibleWith === undefined || version === compatibleWith || method === undefined) return false
  const isOlder = !isCompatible(version, compatibleWith) && isSameMajor(version, compatibleWith)
  return isOlder && methods.includes(method) && matches(instance, { inZone })
}

/** Runs the user's filter. Throws INVALID_ARGUMENT if the filter throws or is async. */
export function isAccepted(instance: Instance, where: (instance: Instance) => boolean): boolean {
  let passes: unknown
  try {
    passes = ignoreRejection(where(instance))
  } catch (cause) {
    throw new RpcError('INVALID_ARGUMENT', `the filter 'where' threw an error for the instance on ${instance.node}`, {
      executed: 'no',
      cause,
    })
  }
  if (!(passes instanceof Promise)) return Boolean(passes)
  // A promise would count as true for every instance.
  throw new RpcError('INVALID_ARGUMENT', "the filter 'where' returned a promise: it must not be async", {
    executed: 'no',
  })
}

function filtered(instances: readonly Instance[], criteria: SelectionWish): readonly Instance[] {
  if (!isFiltered(criteria)) return instances
  const { version: range, ...otherFilters } = criteria
  // A range check is slow, and even many instances have only a few versions.
  const versions = new Set(instances.map(({ version }) => version))
  if (range !== undefined) for (const version of versions) if (!satisfies(version, range)) versions.delete(version)
  return instances.filter((instance) => versions.has(instance.version) && matches(instance, otherFilters))
}

/**
 * Returns the instances that list the method, which can differ between versions, and then the others. If none lists it,
 * all instances count as listing it, so that the callee answers NO_METHOD.
 */
function splitByMethod(
  instances: readonly Instance[],
  method: string | undefined,
): [readonly Instance[], readonly Instance[]] {
  if (method === undefined) return [instances, []]
  const matching: Instance[] = []
  const others: Instance[] = []
  for (const instance of instances) (instance.methods.includes(method) ? matching : others).push(instance)
  return matching.length === 0 ? [instances, []] : [matching, others]
}

interface OrderingInput {
  readonly policy: SelectionPolicy
  readonly key: string
  readonly turn: number
  readonly context: SelectionContext
}

interface Candidate {
  readonly node: string
}

/** Puts a group of a shortlist in the order of the policy, as a new array. */
function sortByPolicy<T extends Candidate>(
  instances: readonly T[],
  { policy, key, turn, context }: OrderingInput,
): T[] {
  const { random, pending, rttMs } = context
  if (instances.length < 2) return instances.slice()
  switch (policy) {
    case 'random':
      return shuffle(instances.slice(), random)
    case 'round-robin':
      return rotated(instances, turn)
    case 'least-pending':
      return ranked(shuffle(instances.slice(), random), ({ node }) => pending(node))
    case 'nearest':
      return ranked(shuffle(instances.slice(), random), ({ node }) => rttMs(node) ?? Number.POSITIVE_INFINITY)
    case 'key':
      return sortByKey(instances, key)
    default:
      return unreachable(policy)
  }
}

/** Sorts by ascending rank. The sort is stable. */
function ranked<T>(instances: readonly T[], rank: (instance: T) => number): T[] {
  const ranks = instances.map((instance) => ({ instance, rank: rank(instance) }))
  return ranks.sort((a, b) => (a.rank === b.rank ? 0 : a.rank - b.rank)).map(({ instance }) => instance)
}

function rotated<T>(instances: readonly T[], turn: number): T[] {
  const at = turn % instances.length
  return instances.slice(at).concat(instances.slice(0, at))
}

function byName(a: Candidate, b: Candidate): number {
  return a.node < b.node ? -1 : 1
}

/** Returns the first instance with the highest weight. */
export function firstByKey<T extends Candidate>(instances: readonly T[], key: string): T | undefined {
  const keyHash = hashOfKey(key)
  let best: T | undefined
  let bestWeight = -1
  for (const instance of instances) {
    const weight = rendezvousWeight(keyHash, instance.node)
    if (weight <= bestWeight) continue
    best = instance
    bestWeight = weight
  }
  return best
}

/** Sorts by descending weight. Each number holds a weight and an index, because a typed array sorts much faster. */
function sortByKey<T extends Candidate>(instances: readonly T[], key: string): T[] {
  const keyHash = hashOfKey(key)
  const count = instances.length
  const ranks = new Float64Array(
    instances.map(({ node }, index) => (0xffff_ffff - rendezvousWeight(keyHash, node)) * count + index),
  ).sort()
  return instances.map((_, place) => instances[(ranks[place] as number) % count] as T)
}

/** Returns the state of the hash after the key, which is the same for all nodes. */
export function hashOfKey(key: string): number {
  return fnv1a('\0', fnv1a(key))
}

/**
 * Rendezvous hashing: the node with the highest weight gets the key. Every process computes the same result, and
 * removing a node moves only that node's keys. The hash is FNV-1a followed by a finalizer, because FNV alone mixes the
 * last characters poorly.
 */
export function rendezvousWeight(keyHash: number, node: string): number {
  let hash = fnv1a(node, keyHash)
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b)
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35)
  return (hash ^ (hash >>> 16)) >>> 0
}

/** When this many methods have counters, all counters are reset. */
const METHODS_MAX = 16_384
/** This is far above any number of instances, so that each instance is about equally likely to come first. */
const FIRST_TURN_MAX = 2 ** 24

/**
 * Counts the `round-robin` calls of each method, and of each subset of its instances that a filter selects. With a shared
 * count, calls that alternate would favour some instances.
 */
export class RoundRobinCounters {
  readonly #counts = new Map<string, number>()
  readonly #random: Random
  #first: number | undefined

  /** All methods start at the same random instance, so that short-lived callers do not all call the first one. */
  constructor(random: Random) {
    this.#random = random
  }

  next(method: string, subset?: number): number {
    const name = subset === undefined ? method : `${method} ${subset}`
    // New subsets start at successive positions, so that a filter whose result keeps changing favours no instance.
    const turn = this.#counts.get(name) ?? (subset === undefined ? this.#firstTurn() : this.next(`${method} subsets`))
    if (this.#counts.size >= METHODS_MAX && !this.#counts.has(name)) this.#counts.clear()
    this.#counts.set(name, (turn + 1) % Number.MAX_SAFE_INTEGER)
    return turn
  }

  #firstTurn(): number {
    this.#first ??= randomInt(this.#random, FIRST_TURN_MAX)
    return this.#first
  }
}
