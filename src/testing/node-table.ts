/**
 * The table of a test network's nodes and clients, and their addresses. Tests refer to them by object or by name, and
 * this table resolves either.
 */
import { invalidInput } from '../base/errors.ts'
import type { Client } from '../client/create-client.ts'
import type { ShoalNode } from '../node/shoal-node.ts'
import type { AddressedNode } from './convergence.ts'
import type { MemoryHost } from './memory-host.ts'

/** A node of the network, or its name. */
export type NodeRef = ShoalNode | string

export interface NodeEntry extends AddressedNode {
  readonly host: MemoryHost
  /** True if the test chose this node's seeds. Nodes that started earlier then do not use it as a default seed. */
  readonly hasOwnSeeds: boolean
}

/** A node or a client, and the host on which it runs. */
export interface Process {
  readonly node: ShoalNode | Client
  readonly host: MemoryHost
}

/** A client has no property with its name. */
const clientNames = new WeakMap<object, string>()

export class NodeTable {
  /** The addresses by node name. A restarted node keeps its address. */
  readonly #addresses = new Map<string, string>()
  readonly #entries = new Set<NodeEntry>()
  /** The open clients, by name. */
  readonly clients: Map<string, Process> = new Map()

  /** Also releases the nodes that have closed, so that a test can replace any number of nodes. */
  add(entry: NodeEntry): void {
    for (const each of this.#entries) if (!each.host.isUp) this.#entries.delete(each)
    this.#entries.add(entry)
  }

  /** Lists the client until it has closed. */
  addClient(name: string, client: Client, host: MemoryHost): void {
    const { close } = client
    clientNames.set(client, name)
    this.clients.set(name, { node: client, host })
    client.close = () => close().finally(() => this.clients.get(name)?.node === client && this.clients.delete(name))
    client[Symbol.asyncDispose] = () => client.close()
  }

  remove(entry: Process): void {
    this.#entries.delete(entry as NodeEntry)
    this.clients.delete(nameOf(entry.node))
  }

  async closeAll(): Promise<void> {
    await Promise.all([...this.#entries, ...this.clients.values()].map(({ node }) => node.close()))
    this.#entries.clear()
  }

  /** Returns the running nodes in the order in which they were started. */
  running(): NodeEntry[] {
    return [...this.#entries].filter(({ host }) => host.isUp)
  }

  /** Throws INVALID_ARGUMENT if the node or client is not running. */
  find(ref: NodeRef | Client): Process {
    const name = nameOf(ref)
    const entry = this.running().find(({ node }) => node.name === name) ?? this.clients.get(name)
    if (entry !== undefined) return entry
    throw invalidInput(`node ${shown(ref)} is not running: ${this.#describeRunning()}`)
  }

  /**
   * Returns the address of a node, and assigns one if the node has not started yet. Loopback addresses are used because
   * the traffic stays in memory.
   */
  addressOf(ref: NodeRef): string {
    const next = this.#addresses.size + 1
    return this.#addresses.getOrInsert(nameOf(ref), `127.7.${next >> 8}.${next & 0xff}`)
  }

  /** Throws INVALID_ARGUMENT if the node is not running. */
  rpcAddressOf(ref: NodeRef): string {
    const { node } = this.find(ref)
    const own = 'members' in node ? node.members().find(({ name }) => name === node.name) : undefined
    if (own?.rpcAddress === undefined) throw invalidInput(`via must be a node, but ${shown(ref)} is a client`)
    return own.rpcAddress
  }

  /** Throws INVALID_ARGUMENT for a name that no node of this network ever had. */
  knownAddresses(refs: NodeRef | Client | readonly (NodeRef | Client)[]): ReadonlySet<string> {
    const list: readonly (NodeRef | Client)[] = Array.isArray(refs) ? refs : [refs as NodeRef]
    return new Set(
      list.map((ref) => {
        const address = this.#addresses.get(nameOf(ref))
        if (address !== undefined) return address
        throw invalidInput(`unknown node ${shown(ref)}: ${this.#describeRunning()}`)
      }),
    )
  }

  #describeRunning(): string {
    const names = this.running().map(({ node }) => `'${node.name}'`)
    return names.length === 0 ? 'no nodes are running' : `the running nodes are ${names.join(', ')}`
  }
}

function nameOf(ref: NodeRef | Client): string {
  return typeof ref === 'string' ? ref : (clientNames.get(ref) ?? (ref as ShoalNode)?.name)
}

function shown(ref: NodeRef | Client): string {
  const name = nameOf(ref)
  return typeof name === 'string' ? `'${name}'` : String(ref)
}
