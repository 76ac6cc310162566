/**
 * A cluster of hundreds of nodes for the tests of `shoal/once`, without membership or transport. Each node has only the
 * methods that `shoal/once` calls, and every node receives each event at once.
 */
import { EventEmitter } from 'node:events'
import type { NodeClock, ShoalNode } from '../../../src/index.ts'
import { ONCE_SERVICE } from '../../../src/once/lease.ts'

type Methods = Record<string, (...args: unknown[]) => unknown>
interface FakeMember {
  readonly name: string
  readonly bootId: string
  state: string
}

export class FakeCluster {
  /** Every call that a node has made. */
  readonly calls: { readonly from: string; readonly to: string; readonly at: number }[] = []
  /** The number of members and instances that nodes have read from the complete lists. */
  entriesListed = 0
  /** Changes each reply, to imitate an arbiter that answers in another form. */
  mapReply = (reply: unknown): unknown => reply
  readonly #clock: NodeClock
  readonly #members = new Map<string, FakeMember>()
  readonly #providers = new Map<string, Methods>()
  readonly #emitters = new Map<string, EventEmitter>()
  #starts = 0

  constructor(clock: NodeClock) {
    this.#clock = clock
  }

  /** Members that are added later are younger, unless `bootId` says otherwise. */
  add(name: string, bootId: string = `${this.#starts++}`.padStart(8, '0')): ShoalNode {
    const emitter = new EventEmitter()
    this.#members.set(name, { name, bootId, state: 'alive' })
    this.setState(name, 'alive')
    const list = <Entry>(entries: Entry[]): Entry[] => {
      this.entriesListed += entries.length
      return entries
    }
    const node = {
      name,
      clock: this.#clock,
      onLeave() {},
      onDrain() {},
      measure() {},
      report() {},
      on: (event: string, listener: () => void) => this.#emitters.set(name, emitter.on(event, listener)),
      members: () => list([...this.#members.values()]),
      bootIdOf: (member: FakeMember) => member.bootId,
      getInstances: () => list(Array.from(this.#providers.keys(), (each) => ({ node: each }))),
      provide: async (_: string, methods: Methods) => this.provide(name, methods),
      callCb: (_: string, method: string, args: unknown[], { nodes }: { nodes: [string] }) =>
        this.#call(name, nodes[0], method, args),
      callCbAll: (_: string, method: string, args: unknown[], { nodes }: { nodes: string[] }) =>
        Promise.all(nodes.map(async (to) => ({ value: await this.#call(name, to, method, args) }))),
      inherit: async () => [],
    }
    return node as unknown as ShoalNode
  }

  provide(name: string, methods: Methods = {}): void {
    this.#providers.set(name, methods)
    this.#emitService(name, 'up')
  }

  setState(name: string, state: 'alive' | 'suspect' | 'dead'): void {
    const member = this.#members.get(name) as FakeMember
    member.state = state
    if (state === 'dead') this.#emitters.delete(name)
    if (state === 'dead' && this.#providers.delete(name)) this.#emitService(name, 'down')
    for (const emitter of this.#emitters.values()) emitter.emit('member', { member })
  }

  #emitService(node: string, type: 'up' | 'down'): void {
    for (const [name, emitter] of this.#emitters)
      emitter.emit('service', { type, instance: { service: ONCE_SERVICE, node, local: name === node } })
  }

  /** A node that is dead stops at its next call. */
  async #call(from: string, to: string, method: string, args: unknown[]): Promise<unknown> {
    await this.#clock.sleep(this.#members.get(from)?.state === 'dead' ? Number.POSITIVE_INFINITY : 1)
    const handler = this.#providers.get(to)?.[method]
    if (handler === undefined) throw new Error(`${to} does not respond`)
    this.calls.push({ from, to, at: this.#clock.now() })
    return this.mapReply(await handler(...args))
  }
}
