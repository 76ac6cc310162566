/**
 * The table of a test network's nodes and their addresses. Tests refer to a node by its object or its name, and this
 * table resolves either.
 */
import { invalidInput } from '../base/errors.js'
import type { ShoalNode } from '../node/shoal-node.js'
import type { AddressedNode } from './convergence.js'
import type { MemoryHost } from './memory-host.js'

/** A node of the network, or its name. */
export type NodeRef = ShoalNode | string

export interface NodeEntry extends AddressedNode {
  readonly host: MemoryHost
  /** True if the test chose this node's seeds. Nodes that started earlier then do not use it as a default seed. */
  readonly hasOwnSeeds: boolean
}

export class NodeTable {
  /** The addresses by node name. A restarted node keeps its address. */
  readonly #addresses = new Map<string, string>()
  readonly #entries = new Set<NodeEntry>()

  /** Also releases the nodes that have closed, so that a test can replace any number of nodes. */
  add(entry: NodeEntry): void {
    for (const each of this.#entries) if (!each.host.isUp) this.#entries.delete(each)
    this.#entries.add(entry)
  }

  remove(entry: NodeEntry): void {
    this.#entries.delete(entry)
  }

  async closeAll(): Promise<void> {
    await Promise.all([...this.#entries].map(({ node }) => node.close()))
    this.#entries.clear()
  }

  /** Returns the running nodes in the order in which they were started. */
  running(): NodeEntry[] {
    return [...this.#entries].filter(({ host }) => host.isUp)
  }

  /** Throws INVALID_ARGUMENT if the node is not running. */
  find(ref: NodeRef): NodeEntry {
    const name = nameOf(ref)
    const entry = this.running().find(({ node }) => node.name === name)
    if (entry !== undefined) return entry
    throw invalidInput(`node ${shown(ref)} is not running: ${this.#describeRunning()}`)
  }

  /**
   * Returns the address of a node, and assigns one if the node has not started yet. Loopback addresses are used because
   * the traffic stays in memory.
   */
  addressOf(ref: NodeRef): string {
    const name = nameOf(ref)
    const known = this.#addresses.get(name)
    if (known !== undefined) return known
    const number = this.#addresses.size + 1
    const address = `127.7.${number >> 8}.${number & 0xff}`
    this.#addresses.set(name, address)
    return address
  }

  /** Throws INVALID_ARGUMENT for a name that no node of this network ever had. */
  knownAddresses(refs: NodeRef | readonly NodeRef[]): ReadonlySet<string> {
    const list: readonly NodeRef[] = Array.isArray(refs) ? refs : [refs as NodeRef]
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

function nameOf(ref: NodeRef): string {
  return typeof ref === 'string' ? ref : ref?.name
}

function shown(ref: NodeRef): string {
  const name = nameOf(ref)
  return typeof name === 'string' ? `'${name}'` : String(ref)
}
