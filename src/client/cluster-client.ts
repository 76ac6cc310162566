/**
 * A view of a cluster from outside, for `createClient` and the CLI. It holds the member list and the service registry of
 * one node, and opens RPC connections to nodes. It does not join the cluster, so it causes no membership events.
 */
import type { Member } from '../membership/index.js'
import { GossipClient } from '../membership/net/gossip-client.js'
import { TAG_BOOT_ID, TAG_ZONE } from '../membership/wire/tags.js'
import { directoryOf } from '../node/directory.js'
import { warnOfFault } from '../node/logging/fault-warnings.js'
import { type Instance, makeBootId, type Registry, type RegistryEvent } from '../registry/index.js'
import type { Directory, Rpc } from '../rpc/index.js'
import { ForwardedNode } from './forwarded-node.js'
import { type ClientSettings, createRegistry, fetchView, isLive, type SourcedView } from './view-source.js'

type MemberUpdate = Pick<Member, 'name' | 'tags' | 'rpcAddress'> & { readonly state: Member['state'] | 'gone' }

export class ClusterClient {
  readonly gossip: GossipClient
  /** The only node that is called, if the setting `via` is given. */
  readonly forwarded: ForwardedNode | undefined
  readonly directory: Directory
  readonly bootId: string
  readonly #settings: ClientSettings
  readonly #registry: Registry
  readonly #closed = new AbortController()
  #sourceAddress: string | undefined
  #members: readonly Member[] = []
  /** RPC clients, indexed by the primary encryption key of their connections. */
  readonly #rpcClients = new Map<unknown, Promise<Rpc>>()

  /** The view is empty until the first `refresh`. */
  constructor(settings: ClientSettings) {
    const { cluster, keys, via, zone, runtime, versions = 'any' } = settings
    this.bootId = makeBootId(runtime.clock.wallMs(), runtime.random)
    this.#settings = settings
    this.gossip = new GossipClient(cluster, keys, runtime)
    this.forwarded = via === undefined ? undefined : new ForwardedNode(via, settings, this.bootId)
    // A registry ignores the records that carry its own name, and the caller may have the name of a node.
    this.#registry = createRegistry(`client-${this.bootId}`, this.bootId, settings)
    const directory = directoryOf(this.#registry, { versions, zone }, settings.onFault ?? warnOfFault)
    this.directory = this.forwarded?.restrict(directory) ?? directory
  }

  get members(): readonly Member[] {
    return this.#members
  }

  get live(): readonly Member[] {
    return this.#members.filter(isLive)
  }

  /** The node from which the member list was fetched, and the `host:port` at which it was queried. */
  get source(): Pick<Member, 'name' | 'address'> {
    const address = this.#sourceAddress ?? ''
    return { name: ownEntry(this.#members, address)?.name ?? '', address }
  }

  /** Fetches the view. If no node answers, rejects with the error of `settings.unreachable` and keeps the old view. */
  async refresh(): Promise<void> {
    const { signal } = this.#closed
    const others = this.live.map(({ address }) => address)
    const known = { source: this.#sourceAddress, others, digest: this.#registry.localState(undefined) }
    this.#applyView(await (this.forwarded?.fetchView(signal) ?? fetchView(this.#settings, known, signal)))
  }

  /** Returns the service instances of all live nodes, in any status. */
  instances(): Instance[] {
    const found = this.live.flatMap(({ name }) => this.#registry.instancesOf(name))
    return found.sort((a, b) => ((a.service === b.service ? a.node < b.node : a.service < b.service) ? -1 : 1))
  }

  /** Counts the running instances of a service. */
  countInstances(service: string): number {
    return this.#registry.countInstances(service)
  }

  /** Returns false if the view shows that the service has no running instance. */
  mayProvide(service: string): boolean {
    return this.forwarded?.isOpaque === true || this.#registry.countInstances(service) > 0
  }

  /** Returns the service events that have occurred since the previous call. */
  serviceEvents(): RegistryEvent[] {
    return this.#registry.drain().flatMap((effect) => (effect.type === 'event' ? [effect.event] : []))
  }

  /** Returns a shared RPC client, which `close` closes. Its connections are encrypted with the first of `keys`. */
  rpc(keys: ClientSettings['keys'] = this.#settings.keys): Promise<Rpc> {
    const rpc = this.#rpcClients.get(keys?.[0]) ?? this.createRpc(keys)
    this.#rpcClients.set(keys?.[0], rpc)
    return rpc
  }

  async close(): Promise<void> {
    this.#closed.abort()
    this.gossip.close()
    await Promise.all([...this.#rpcClients.values()].map(async (rpc) => (await rpc).close()))
  }

  #applyView({ address, members, state }: SourcedView): void {
    const listed = new Set(members.map(({ name }) => name))
    // The records of a forwarded node have no revision that could be compared, so they are replaced.
    const gone = this.#members.filter(({ name }) => !listed.has(name) || this.forwarded !== undefined)
    for (const { name } of gone) this.#updateRegistry({ name, state: 'gone', tags: {}, rpcAddress: undefined })
    for (const member of members) this.#updateRegistry(member)
    if (state.length > 0) this.#registry.mergeState(state)
    this.#members = members
    this.#sourceAddress = address
  }

  #updateRegistry({ name, state, tags, rpcAddress }: MemberUpdate): void {
    this.#registry.handleMember({ name, bootId: tags[TAG_BOOT_ID], state, rpcAddress, zone: tags[TAG_ZONE] })
  }

  /** Creates an RPC client with connections of its own. The caller must close it. */
  createRpc(keys: ClientSettings['keys'] = this.#settings.keys): Promise<Rpc> {
    return this.#settings.createRpc(this.bootId, this.directory, keys)
  }
}

/** Finds the entry of the node that returned this member list. Falls back to the first entry if no address matches. */
export function ownEntry(members: readonly Member[], address: string): Member | undefined {
  return members.find((member) => member.address === address) ?? members[0]
}
