/**
 * A convergence property for a cluster of registries. Nodes change services, crash, restart and rejoin, while the
 * network loses, duplicates and reorders messages. After final rounds of hash checks, every node's view must match the
 * owners' records.
 */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { type Random, randomInt, seededRandom, shuffle } from '../../src/base/random.ts'
import { makeBootId } from '../../src/registry/records/boot-id.ts'
import type { RegistryEffect } from '../../src/registry/records/effects.ts'
import type { ServiceStatus } from '../../src/registry/records/record.ts'
import type { Registry } from '../../src/registry/registry.ts'
import { member, newRegistry, pushPull } from '../support/registry/registry-cluster.ts'

const STATUS_OF = {
  pause: 'paused',
  resume: 'running',
  drain: 'draining',
  deactivate: 'stopped',
} as const satisfies Record<string, ServiceStatus>

const NODES = ['a', 'b', 'c', 'd']

const steps = fc.array(
  fc.record({
    node: fc.nat(NODES.length - 1),
    service: fc.nat(2),
    action: fc.constantFrom(
      ...(['provide', 'provide', 'pause', 'resume', 'drain', 'deactivate', 'withdraw'] as const),
      ...(['setMeta', 'setLargeMeta', 'crash', 'restart', 'rejoin', 'recheck', 'tick'] as const),
    ),
    wait: fc.constantFrom(1, 500, 20_000),
    /** The number of messages that are delivered before the next step. */
    deliveries: fc.nat(4),
  }),
  { minLength: 1, maxLength: 50 },
)
type Steps = typeof steps extends fc.Arbitrary<infer T> ? T : never
type Step = Steps[number]

interface Machine {
  readonly name: string
  registry: Registry
  bootId: string
  /** False while the other nodes consider this one dead, because it crashed or is partitioned. */
  visible: boolean
}

class SimulatedCluster {
  readonly #random: Random
  readonly #lossRate: number
  readonly machines: Machine[] = []
  #inFlight: { readonly to: string; readonly bytes: Uint8Array }[] = []
  #now = 1_000_000

  constructor(seed: number, lossRate: number) {
    this.#random = seededRandom(seed)
    this.#lossRate = lossRate
    for (const name of NODES) this.machines.push({ name, ...this.#boot(name), visible: true })
    for (const each of this.machines) this.#broadcastMemberState(each)
  }

  step({ node, service, action, wait, deliveries }: Step): void {
    this.#now += wait
    const machine = this.machines[node] as Machine
    this.#act(machine, `s${service}`, action)
    this.#collect()
    for (let i = 0; i < deliveries; i++) this.#deliverOne()
  }

  /** Brings all nodes back, delivers the messages in flight, and runs hash checks until the cluster is quiet. */
  converge(): void {
    for (const machine of this.machines) if (!machine.visible) this.#rejoin(machine)
    while (this.#inFlight.length > 0) this.#deliverOne()
    for (let round = 0; round < 40; round++) {
      for (const { registry } of this.machines) {
        registry.handleTick()
        registry.recheck()
      }
      for (let left = 200; left > 0 && (this.#collect(0) || this.#inFlight.length > 0); left--) {
        while (this.#inFlight.length > 0) this.#deliverOne()
      }
    }
  }

  #boot(name: string): Pick<Machine, 'registry' | 'bootId'> {
    const bootId = makeBootId(this.#now, this.#random)
    return { registry: newRegistry(name, { bootId, random: seededRandom(randomInt(this.#random, 1_000_000)) }), bootId }
  }

  #act(machine: Machine, service: string, action: Step['action']): void {
    const { registry, name } = machine
    const isProvided = registry.instancesOf(name).some((each) => each.service === service)
    const at = this.#now
    switch (action) {
      case 'provide':
        if (!isProvided) registry.provide({ service, status: 'running' }, at)
        break
      case 'pause':
      case 'resume':
      case 'drain':
      case 'deactivate':
        if (isProvided) registry.setStatus(service, { status: STATUS_OF[action], at })
        break
      case 'withdraw':
        registry.withdraw(service, at)
        break
      case 'setMeta':
        if (isProvided) registry.setMeta(service, { at }, at)
        break
      case 'setLargeMeta':
        // Sometimes this repeats metadata that a node has announced before.
        if (isProvided) registry.setMeta(service, { text: 'x'.repeat(800 + (at % 3)) }, at)
        break
      case 'crash':
        machine.visible = false
        this.#broadcastMemberState(machine)
        break
      case 'restart':
        Object.assign(machine, this.#boot(name), { visible: true })
        this.#broadcastMemberState(machine)
        for (const other of this.machines) this.#reportMember(other, machine)
        break
      case 'rejoin':
        this.#rejoin(machine)
        break
      case 'recheck':
        registry.recheck()
        break
      case 'tick':
        registry.handleTick()
    }
  }

  #rejoin(machine: Machine): void {
    machine.visible = true
    this.#broadcastMemberState(machine)
  }

  #broadcastMemberState(machine: Machine): void {
    for (const other of this.machines) if (other !== machine) this.#reportMember(machine, other)
  }

  #reportMember(machine: Machine, to: Machine): void {
    if (machine === to) return
    const { name, bootId, visible } = machine
    to.registry.handleMember(member(name, { bootId, state: visible ? 'alive' : 'dead' }))
  }

  /**
   * Drains and executes the effects of all registries. A push/pull either completes immediately or is lost entirely.
   */
  #collect(lossRate: number = this.#lossRate): boolean {
    let isBusy = false
    for (const machine of this.machines) {
      for (const effect of machine.registry.drain()) {
        if (effect.type !== 'event') isBusy = true
        this.#execute(machine, effect, lossRate)
      }
    }
    return isBusy
  }

  #execute(from: Machine, effect: RegistryEffect, lossRate: number): void {
    if (effect.type === 'sync') {
      const peer = this.machines.find(({ name }) => name === effect.node)
      if (peer?.visible && from.visible && this.#random() >= lossRate) pushPull(from.registry, peer.registry)
    } else if (effect.type === 'send') this.#send(effect.node, effect.bytes, lossRate)
    else if (effect.type === 'broadcast') {
      for (const { name } of this.machines) if (name !== from.name) this.#send(name, effect.broadcast.bytes, lossRate)
    }
  }

  #send(to: string, bytes: Uint8Array, lossRate: number): void {
    if (this.#random() < lossRate) return
    this.#inFlight.push({ to, bytes })
    if (this.#random() < 0.2) this.#inFlight.push({ to, bytes })
  }

  #deliverOne(): void {
    this.#inFlight = shuffle(this.#inFlight, this.#random)
    const message = this.#inFlight.pop()
    const machine = this.machines.find(({ name }) => name === message?.to)
    if (message === undefined || machine === undefined) return
    machine.registry.handleMessage(message.bytes)
  }
}

function viewOf(registry: Registry, node: string): unknown {
  const instances = registry.instancesOf(node).map(({ local: _, ...shown }) => shown)
  return instances.sort((a, b) => (a.service < b.service ? -1 : 1))
}

test("every registry converges to the owners' records after random changes, restarts and message loss", async () => {
  await fc.assert(
    fc.property(steps, fc.integer(), fc.constantFrom(0, 0.3, 0.9, 1), (script, seed, lossRate) => {
      const cluster = new SimulatedCluster(seed, lossRate)
      for (const step of script) cluster.step(step)
      cluster.converge()
      for (const owner of cluster.machines) {
        const truth = viewOf(owner.registry, owner.name)
        for (const { registry, name } of cluster.machines) {
          expect(viewOf(registry, owner.name), `${name} of ${owner.name}`).toEqual(truth)
        }
      }
    }),
    { numRuns: 60 },
  )
})
