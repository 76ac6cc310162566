/**
 * The CLI's client for a cluster. It fetches the member list and the service registry from one node, and opens RPC
 * connections to nodes. It does not join the cluster, so it causes no membership events.
 */
import { createHash, randomBytes } from 'node:crypto'
import { formatHostPort, type HostPort, tryParseHostPort } from '../base/address.js'
import { systemClock } from '../base/clock.js'
import { messageOf } from '../base/names.js'
import type { Member } from '../membership/index.js'
import { GossipClient, type MemberView } from '../membership/net/gossip-client.js'
import { systemResolver } from '../membership/seeds/resolver.js'
import { SeedLookup, type SeedTarget } from '../membership/seeds/seed-lookup.js'
import { TAG_BOOT_ID, TAG_ZONE } from '../membership/wire/tags.js'
import { type Instance, makeBootId, Registry, type RegistryEvent } from '../registry/index.js'
import type { Directory, Rpc } from '../rpc/index.js'
import { CliError } from './cli-error.js'
import { isLive } from './doctor/snapshot.js'
import { GOSSIP_PORT, type Settings } from './settings.js'

/** The node from which the member list was fetched. */
export interface SourceNode {
  readonly name: string
  /** The `host:port` at which the node was queried. */
  readonly address: string
}

type MemberUpdate = Pick<Member, 'name' | 'tags' | 'rpcAddress'> & { readonly state: Member['state'] | 'gone' }

export class ClusterClient {
  readonly gossip: GossipClient
  readonly #settings: Settings
  readonly #name: string
  readonly #bootId: string = makeBootId(systemClock.wallMs(), Math.random)
  readonly #registry: Registry
  #sourceAddress: HostPort | undefined
  #members: readonly Member[] = []
  #isClosed = false
  /** RPC clients, indexed by the primary encryption key of their connections. */
  readonly #rpcClients = new Map<string | undefined, Promise<Rpc>>()

  constructor(settings: Settings) {
    this.#settings = settings
    this.#name = callerName(settings)
    this.gossip = new GossipClient(settings.cluster, settings.keys)
    // A registry ignores the records that carry its own name, and `--name` may be the name of a node.
    this.#registry = createRegistry(randomName(), this.#bootId)
  }

  /**
   * Queries all seeds and uses the first answer. If no seed answers, throws a CliError that lists the reason for
   * each.
   */
  static async connect(settings: Settings): Promise<ClusterClient> {
    const client = new ClusterClient(settings)
    const { targets, failures } = await findSeeds(settings)
    const reasons = failures.map(({ seed, error }) => `${seed}: ${error}`)
    const query = async ({ address }: SeedTarget): Promise<() => void> => {
      try {
        const state = await client.#fetchState(address)
        return () => client.#applyState(address, state)
      } catch (error) {
        reasons.push(`${formatHostPort(address)}: ${messageOf(error, 'no answer')}`)
        throw error
      }
    }
    try {
      const apply = await Promise.any(targets.map(query))
      apply()
      return client
    } catch {
      const hint = `to find the cause, ${settings.suggest('doctor')}`
      throw new CliError('unreachable', 'no seed answered', ...reasons.map((reason) => `  ${reason}`), hint)
    }
  }

  get members(): readonly Member[] {
    return this.#members
  }

  get live(): readonly Member[] {
    return this.#members.filter(isLive)
  }

  get source(): SourceNode {
    const address = this.#sourceAddress === undefined ? '' : formatHostPort(this.#sourceAddress)
    return { name: ownEntry(this.#members, address)?.name ?? '', address }
  }

  /**
   * Fetches the state again from the same node, or from up to five other live nodes. Rejects if none of them answers.
   */
  async refresh(): Promise<void> {
    const others = this.live.map(({ address }) => tryParseHostPort(address)).filter((at) => at !== undefined)
    let failure: unknown
    for (const at of [this.#sourceAddress, ...others.slice(0, 5)]) {
      if (at === undefined || this.#isClosed) continue
      try {
        this.#applyState(at, await this.#fetchState(at))
        return
      } catch (error) {
        failure ??= error
      }
    }
    throw new CliError('unreachable', `lost contact with all nodes: ${messageOf(failure, 'no answer')}`)
  }

  /** Returns the service instances of all live nodes, in any status. */
  instances(): Instance[] {
    const found = this.live.flatMap(({ name }) => this.#registry.instancesOf(name))
    return found.sort((a, b) => compare(a.service, b.service) || compare(a.node, b.node))
  }

  /** Returns the service events that have occurred since the previous call. */
  serviceEvents(): RegistryEvent[] {
    return this.#registry.drain().flatMap((effect) => (effect.type === 'event' ? [effect.event] : []))
  }

  /** Returns a shared RPC client, which `close` closes. Its connections are encrypted with the first of `keys`. */
  rpc(keys: Settings['keys'] = this.#settings.keys): Promise<Rpc> {
    const rpc = this.#rpcClients.get(keys?.[0]) ?? this.createRpc(keys)
    this.#rpcClients.set(keys?.[0], rpc)
    return rpc
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.gossip.close()
    await Promise.all([...this.#rpcClients.values()].map(async (rpc) => (await rpc).close()))
  }

  #fetchState(at: HostPort): Promise<MemberView> {
    return this.gossip.fetchState(at, this.#settings.timeoutMs, this.#registry.localState(undefined))
  }

  #applyState(at: HostPort, { members, state }: MemberView): void {
    const listed = new Set(members.map(({ name }) => name))
    const gone = this.#members.filter(({ name }) => !listed.has(name))
    for (const { name } of gone) this.#updateRegistry({ name, state: 'gone', tags: {}, rpcAddress: undefined })
    for (const member of members) this.#updateRegistry(member)
    if (state.length > 0) this.#registry.mergeState(state)
    this.#members = members
    this.#sourceAddress = at
  }

  #updateRegistry({ name, state, tags, rpcAddress }: MemberUpdate): void {
    this.#registry.handleMember({ name, bootId: tags[TAG_BOOT_ID], state, rpcAddress, zone: tags[TAG_ZONE] })
  }

  /** Creates an RPC client with connections of its own. The caller must close it. */
  async createRpc(keys: Settings['keys'] = this.#settings.keys): Promise<Rpc> {
    const { createRpcClient } = await import('./rpc-client.js') // The RPC stack is most of the bundle, so it loads lazily.
    const registry = this.#registry
    const directory: Directory = {
      candidates: (service, method, selection) =>
        registry.candidates(service, { ...selection, major: undefined, method }, selection.nodes),
      hasWeightZero: (service, selection) => registry.hasWeightZero(service, { ...selection, major: undefined }),
      announced: (service, method) => registry.announced(service, method),
    }
    return createRpcClient({ ...this.#settings, keys }, { node: this.#name, bootId: this.#bootId }, directory)
  }
}

/** Creates a registry that provides nothing and only merges the state that nodes send. */
export function createRegistry(node: string, bootId: string): Registry {
  const sha256 = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex')
  return new Registry({ node, bootId, rpcAddress: '', random: Math.random, sha256 })
}

export function callerName({ name }: Settings): string {
  return name ?? randomName()
}

function randomName(): string {
  return `shoal-cli-${randomBytes(4).toString('hex')}`
}

export async function findSeeds({ seeds, timeoutMs }: Settings): ReturnType<SeedLookup['find']> {
  const lookup = new SeedLookup({
    resolver: systemResolver,
    random: () => 0,
    defaultPort: GOSSIP_PORT,
    isOwn: () => false,
    reaches: () => true,
    timeoutMs,
  })
  return lookup.find(seeds).finally(() => lookup.close())
}

/** Finds the entry of the node that returned this member list. Falls back to the first entry if no address matches. */
export function ownEntry(members: readonly Member[], address: string): Member | undefined {
  return members.find((member) => member.address === address) ?? members[0]
}

function compare(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0
}
