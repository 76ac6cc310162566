/**
 * Owns the nodes of a test, which run in this process on loopback. `close` closes them and picks a new cluster name.
 */
import { createNode, isShoalError, type Member, type NodeOptions, type ShoalNode } from '../../../src/index.ts'
import { until } from '../until.ts'

/** The paths by which a call can reach its service, each with its node options and call options. */
export const CALL_WAYS: readonly (readonly [string, NodeOptions, { readonly forceRemote?: boolean }])[] = [
  ['local, by reference', { local: 'reference' }, {}],
  ['local, by copies', {}, {}],
  ['remote', {}, { forceRemote: true }],
]

let clusters = 0

export class TestNodes {
  cluster: string = newCluster()
  readonly #nodes: ShoalNode[] = []

  /** Starts a node that joins the first one. */
  async start(name: string, options: NodeOptions = {}): Promise<ShoalNode> {
    const first = this.#nodes[0]
    const seeds = first === undefined ? [] : [first.address]
    const node = await createNode({ cluster: this.cluster, name, bind: '127.0.0.1:0', seeds, ...options })
    this.#nodes.push(node)
    return node
  }

  /** Starts the nodes, and resolves when they all see each other as alive. */
  async startAll<const Names extends readonly string[]>(
    ...names: Names
  ): Promise<{ [Index in keyof Names]: ShoalNode }> {
    const nodes: ShoalNode[] = []
    for (const name of names) nodes.push(await this.start(name))
    await until('all nodes see each other', () => {
      return nodes.every((node) => names.every((name) => stateOf(node, name) === 'alive'))
    })
    return nodes as { [Index in keyof Names]: ShoalNode }
  }

  async close(): Promise<void> {
    await Promise.all(this.#nodes.splice(0).map((node) => node.close()))
    this.cluster = newCluster()
  }
}

function newCluster(): string {
  return `test-${process.pid}-${++clusters}`
}

/** Faults that a busy machine can cause in any node at any time. */
const LOAD_FAULTS: readonly unknown[] = ['STALLED', 'UDP_BLOCKED']

/** Listens for the faults of a node, except those that only show that the machine is busy. */
export function onFault(node: ShoalNode, listener: (fault: Error) => unknown): void {
  node.on('fault', (fault) => {
    if (!('code' in fault && LOAD_FAULTS.includes(fault.code))) listener(fault)
  })
}

export function memberOf(node: ShoalNode, name: string): Member | undefined {
  return node.members().find((member) => member.name === name)
}

export function stateOf(node: ShoalNode, name: string): Member['state'] | undefined {
  return memberOf(node, name)?.state
}

/** Returns the error that the promise rejects with, and throws if the promise resolves. */
export async function rejection(promise: Promise<unknown>): Promise<unknown> {
  try {
    await promise
  } catch (error) {
    return error
  }
  throw new Error('it did not reject')
}

/** The code of the error that the promise rejects with. */
export async function codeOf(promise: Promise<unknown>): Promise<string> {
  const error = await rejection(promise)
  return isShoalError(error) ? error.code : String(error)
}
