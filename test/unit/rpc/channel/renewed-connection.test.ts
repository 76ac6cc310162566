/** Tests connections that are silently dropped or slow to open, in virtual time with in-memory sockets. */

import { afterEach, describe, expect, it } from 'vitest'
import type { RpcError } from '../../../../src/base/errors.ts'
import { seededRandom } from '../../../../src/base/random.ts'
import type { Candidate } from '../../../../src/rpc/api/directory.ts'
import { Rpc } from '../../../../src/rpc/rpc.ts'
import type { RpcLimits } from '../../../../src/rpc/wire/limits.ts'
import { MemoryHost } from '../../../../src/testing/memory-host.ts'
import { MemoryNetwork } from '../../../../src/testing/memory-network.ts'
import type { MemorySocket } from '../../../../src/testing/memory-socket.ts'
import { SimulatedLinks } from '../../../../src/testing/simulated-links.ts'
import { VirtualTime } from '../../../../src/testing/virtual-time.ts'
import { newBudget } from '../../../support/budgets.ts'
import { directoryOf } from '../../../support/rpc/rpc-fakes.ts'

const CALLER = '10.0.0.1'
const SEED = 17

interface Conditions {
  readonly latencyMs?: number
  readonly loss?: number
  /** The limits of the caller. */
  readonly limits?: Partial<RpcLimits>
}

interface Ended {
  /** What the call resolved with, or its code and `executed`. */
  readonly end: string
  readonly tookMs: number
}

const scenarios: Scenario[] = []
afterEach(async () => {
  await Promise.all(scenarios.splice(0).map((scenario) => scenario.close()))
})

/** One caller and several callees without membership, so that only the connections reveal failures. */
class Scenario {
  readonly pace = new VirtualTime()
  readonly roads: SimulatedLinks
  readonly runs: string[] = []
  readonly #dialled: { readonly to: string; readonly socket: MemorySocket }[] = []
  /** The writes that stalled callees have not read yet. */
  #unread: (() => void)[] | undefined
  readonly #network: MemoryNetwork
  readonly #hosts = new Map<string, MemoryHost>()
  readonly #rpcs: Rpc[] = []
  /** The callees as the caller knows them. */
  #candidates: Candidate[] = []
  caller!: Rpc

  private constructor({ latencyMs = 0, loss = 0 }: Conditions) {
    this.roads = new SimulatedLinks({ latencyMs, jitterMs: 0, loss }, seededRandom(SEED))
    this.#network = new MemoryNetwork(this.pace.clock, this.roads)
    scenarios.push(this)
  }

  /** The callees have these names, and the addresses 10.0.1.1, 10.0.1.2 and so on. */
  static async with(callees: readonly string[], conditions: Conditions = {}): Promise<Scenario> {
    const scenario = new Scenario(conditions)
    const candidates = callees.map((node, i) => {
      const address = `10.0.1.${i + 1}:7000`
      return { node, bootId: `boot-${node}`, address, local: false }
    })
    scenario.#candidates = candidates
    const directory = directoryOf({ test: candidates })
    for (const { node, address } of candidates) {
      const host = address.split(':')[0] ?? ''
      const rpc = scenario.#rpc(node, { host, port: 7_000 }, directory)
      const who = (id: string): string => {
        scenario.runs.push(id)
        return node
      }
      const hold = async (id: string, ms: number): Promise<string> => {
        scenario.runs.push(id)
        await new Promise<void>((resolve) => void scenario.pace.clock.setTimeout(resolve, ms))
        return node
      }
      async function* items(id: string): AsyncGenerator<string> {
        scenario.runs.push(id)
        yield node
      }
      rpc.services.provide('test', { methods: { who, hold, items }, admission: () => 'running' } as never)
      await rpc.listen()
    }
    scenario.caller = scenario.#rpc('a', { host: CALLER, port: 7_000 }, directory, conditions.limits)
    return scenario
  }

  /** From now on the caller knows a callee by this address. */
  knownAt(index: number, host: string): void {
    const known = this.#candidates[index]
    if (known !== undefined) this.#candidates[index] = { ...known, address: `${host}:7000` }
  }

  #rpc(
    node: string,
    bind: { host: string; port: number },
    directory: ReturnType<typeof directoryOf>,
    limits?: Partial<RpcLimits>,
  ): Rpc {
    const host = new MemoryHost(this.#network, this.#hosts, bind.host)
    const sockets = {
      bindDatagrams: host.bindDatagrams,
      createServer: host.createServer,
      connect: (options: Parameters<typeof host.connect>[0]) => {
        const socket = host.connect(options)
        const dialled = { to: options.host ?? '', socket: socket as unknown as MemorySocket }
        this.#dialled.push(dialled)
        if (this.#unread !== undefined) this.#hold(dialled.socket)
        return socket
      },
    }
    const runtime = { clock: this.pace.clock, random: seededRandom(SEED), sockets }
    const rpc = new Rpc({
      budget: newBudget(),
      cluster: 'test',
      node,
      bootId: `boot-${node}`,
      bind,
      directory,
      runtime,
      limits,
    })
    this.#rpcs.push(rpc)
    return rpc
  }

  /** Makes the existing connections to a callee drop all data, as if a NAT had lost their mapping. */
  dropConnections(index: number): void {
    for (const { to, socket } of this.#dialled) {
      if (to !== `10.0.1.${index + 1}`) continue
      socket._write = (_chunk, _encoding, taken) => taken()
      socket.receive = () => {}
    }
  }

  /** Stalls the callees. Their kernels still accept data, which the callees read after `resume`. */
  stallCallees(): void {
    this.#unread = []
    for (const { socket } of this.#dialled) this.#hold(socket)
  }

  resume(): void {
    const unread = this.#unread ?? []
    this.#unread = undefined
    for (const read of unread) read()
  }

  #hold(socket: MemorySocket): void {
    const write = socket._write.bind(socket)
    socket._write = (chunk, encoding, taken) => {
      if (this.#unread === undefined) {
        write(chunk, encoding, taken)
        return
      }
      const copy = Buffer.from(chunk)
      this.#unread.push(() => write(copy, encoding, () => {}))
      taken()
    }
  }

  async call(method: string, args: readonly unknown[], options: object = {}): Promise<Ended> {
    const startedAt = this.pace.now()
    const end = await this.caller.calls.callCb('test', method, args, options).then(
      (value) => String(value),
      ({ code, executed }: RpcError) => `${code} ${executed}`,
    )
    return { end, tookMs: this.pace.now() - startedAt }
  }

  /** Advances virtual time until the promise is settled. */
  async run<T>(work: Promise<T>): Promise<T> {
    let isOver = false
    const over = (): void => {
      isOver = true
    }
    work.then(over, over)
    await this.pace.until(() => isOver, 120_000)
    return work
  }

  async close(): Promise<void> {
    await this.run(Promise.all(this.#rpcs.map((rpc) => rpc.close())))
    this.pace.close()
  }
}

describe('a silently dropped connection', () => {
  it('delays idempotent calls by less than 4 s, and none of them fails', async () => {
    const scenario = await Scenario.with(['b', 'c'])
    for (const node of ['b', 'c']) await scenario.run(scenario.call('who', ['first'], { nodes: [node] }))
    scenario.dropConnections(0)
    const calls: Promise<Ended>[] = []
    for (let i = 0; i < 24; i++) {
      calls.push(scenario.call('who', [`${i}`], { idempotent: true }))
      await scenario.pace.advance(250)
    }
    for (const { end, tookMs } of await scenario.run(Promise.all(calls))) {
      expect(end).toMatch(/^[bc]$/)
      expect(tookMs).toBeLessThan(4_000)
    }
  })

  it('is replaced for a single instance, and only idempotent calls in flight are repeated', async () => {
    const scenario = await Scenario.with(['b'])
    await scenario.run(scenario.call('who', ['first']))
    scenario.dropConnections(0)
    const repeatable = scenario.call('who', ['repeatable'], { idempotent: true })
    const single = scenario.call('who', ['single'])
    await scenario.pace.advance(2_300)
    const later = await scenario.run(scenario.call('who', ['later']))
    expect(later).toMatchObject({ end: 'b' })
    expect(later.tookMs).toBeLessThan(100)
    const repeated = await scenario.run(repeatable)
    expect(repeated).toMatchObject({ end: 'b' })
    expect(repeated.tookMs).toBeLessThan(1_000)
    expect(await scenario.run(single)).toMatchObject({ end: 'CONNECTION_LOST maybe' })
    expect(scenario.runs).toEqual(['first', 'repeatable', 'later'])
  })

  it('is not replaced early if the user has chosen a longer pingMs', async () => {
    const scenario = await Scenario.with(['b'], { limits: { pingMs: 5_000 } })
    await scenario.run(scenario.call('who', ['first']))
    scenario.dropConnections(0)
    const repeated = await scenario.run(scenario.call('who', ['repeatable'], { idempotent: true }))
    expect(repeated).toMatchObject({ end: 'b' })
    expect(repeated.tookMs).toBeGreaterThan(5_000)
  })

  it('is not confused with a short outage, after which each call is answered exactly once', async () => {
    const scenario = await Scenario.with(['b'])
    await scenario.run(scenario.call('who', ['first']))
    const held = scenario.call('hold', ['held', 1_000])
    await scenario.pace.advance(100)
    scenario.roads.partition([new Set([CALLER])])
    const lost = scenario.call('who', ['in the outage'])
    await scenario.pace.advance(4_000)
    scenario.roads.heal()
    expect(await scenario.run(held)).toMatchObject({ end: 'b' })
    expect(await scenario.run(lost)).toMatchObject({ end: 'b' })
    expect(scenario.runs).toEqual(['first', 'held', 'in the outage'])
    await scenario.pace.advance(5_000)
    expect(scenario.caller.stats().peers.connections).toBe(1)
  })
})

describe('a connection that has been idle', () => {
  it('is replaced before a non-idempotent call is sent if it was silently dropped', async () => {
    const scenario = await Scenario.with(['b'])
    for (const [rest, options] of [[40_000], [6_000], [40_000, { timeout: 0 }]] as const) {
      await scenario.run(scenario.call('who', ['before']))
      await scenario.pace.advance(rest)
      scenario.dropConnections(0)
      scenario.runs.length = 0
      const calls = ['first', 'second'].map((id) => scenario.call('who', [id], options))
      for (const { end, tookMs } of await scenario.run(Promise.all(calls))) {
        expect(end).toBe(options === undefined ? 'b' : 'undefined')
        expect(tookMs).toBeLessThan(1_500)
      }
      await scenario.pace.advance(100)
      expect(scenario.runs).toEqual(['first', 'second'])
    }
  })

  it('fails a non-idempotent call over to another instance in about a second if the callee is gone', async () => {
    const scenario = await Scenario.with(['b', 'c'])
    for (const node of ['b', 'c']) await scenario.run(scenario.call('who', ['before'], { nodes: [node] }))
    await scenario.pace.advance(40_000)
    scenario.roads.cut(new Set([CALLER]), new Set(['10.0.1.1']))
    const { end, tookMs } = await scenario.run(scenario.call('who', ['x'], { nodes: ['b', 'c'] }))
    expect(end).toBe('c')
    expect(tookMs).toBeLessThan(1_500)
  })

  it('costs a non-idempotent call one extra round trip and an idempotent call none if it is healthy', async () => {
    const scenario = await Scenario.with(['b'], { latencyMs: 50 })
    const tookMs = async (options: object = {}): Promise<number> =>
      (await scenario.run(scenario.call('who', ['x'], options))).tookMs
    await tookMs()
    await scenario.pace.advance(4_000)
    expect(await tookMs()).toBe(100)
    await scenario.pace.advance(40_000)
    expect(await tookMs({ idempotent: true })).toBe(100)
    await scenario.pace.advance(40_000)
    expect([await tookMs(), await tookMs()]).toEqual([200, 100])
    expect(scenario.caller.stats().peers.connections).toBe(1)
  })

  it('is not revalidated while one-way calls keep using it', async () => {
    const scenario = await Scenario.with(['b'], { latencyMs: 50 })
    await scenario.run(scenario.call('who', ['first']))
    const casts: Promise<Ended>[] = []
    for (let i = 0; i < 120; i++) {
      casts.push(scenario.call('who', [`${i}`], { timeout: 0 }))
      await scenario.pace.advance(100)
    }
    const ends = await scenario.run(Promise.all(casts))
    expect(ends.filter(({ end, tookMs }) => end !== 'undefined' || tookMs > 10)).toEqual([])
    expect(scenario.runs).toEqual(['first', ...casts.keys()].map(String))
  })

  it('still sends a one-way call if the node closes immediately afterwards', async () => {
    const scenario = await Scenario.with(['b'])
    await scenario.run(scenario.call('who', ['first']))
    await scenario.pace.advance(40_000)
    const cast = scenario.call('who', ['last'], { timeout: 0 })
    const single = scenario.call('who', ['single'])
    await scenario.run(scenario.caller.close())
    expect((await Promise.all([cast, single])).map(({ end }) => end)).toEqual(['undefined', 'CLOSED no'])
    expect(scenario.runs).toEqual(['first', 'last'])
  })
})

describe('a callee that is stalled for several seconds', () => {
  it('keeps its calls and runs each of them once', async () => {
    const scenario = await Scenario.with(['b'])
    await scenario.run(scenario.call('who', ['first']))
    scenario.stallCallees()
    const calls = [scenario.call('who', ['repeatable'], { idempotent: true }), scenario.call('who', ['single'])]
    await scenario.pace.advance(5_000)
    calls.push(scenario.call('who', ['later']))
    await scenario.pace.advance(3_000)
    scenario.resume()
    expect((await scenario.run(Promise.all(calls))).map(({ end }) => end)).toEqual(['b', 'b', 'b'])
    await scenario.pace.advance(5_000)
    expect(scenario.runs).toEqual(['first', 'repeatable', 'single', 'later'])
    expect(scenario.caller.stats().peers.connections).toBe(1)
  })
})

describe('a connection that is slow to open', () => {
  const far = { latencyMs: 125, loss: 0.3 }

  it('may take until the deadline of the calls that wait for it', async () => {
    const callees = Array.from({ length: 40 }, (_, i) => `callee-${i}`)
    const scenario = await Scenario.with(callees, far)
    const first = await scenario.run(
      Promise.all(callees.map((node) => scenario.call('who', [node], { nodes: [node] }))),
    )
    expect(first.map(({ end }) => end)).toEqual(callees)
    expect(Math.max(...first.map(({ tookMs }) => tookMs))).toBeGreaterThan(2_000)
    expect([...scenario.runs].sort()).toEqual([...callees].sort())
  })

  it('may take that long for calls to all instances, with two unreachable instances, and for hedged calls', async () => {
    const callees = Array.from({ length: 40 }, (_, i) => `callee-${i}`)
    const all = await Scenario.with(callees, far)
    const results = await all.run(all.caller.calls.callCbAll('test', 'who', ['all']))
    expect(results.filter(({ ok }) => !ok)).toEqual([])
    for (const options of [{}, { idempotent: true, hedge: 100 }]) {
      const cut = await Scenario.with(['b', 'c'])
      cut.roads.partition([new Set([CALLER])])
      const call = cut.call('who', ['late'], options)
      await cut.pace.advance(9_000)
      cut.roads.heal()
      expect((await cut.run(call)).end).toMatch(/^[bc]$/)
      expect(cut.runs).toEqual(['late'])
    }
  })

  it.each([600, 1_300, 2_300])('opens with a one-way latency of %i ms', async (latencyMs) => {
    const scenario = await Scenario.with(['b'], { latencyMs })
    expect(await scenario.run(scenario.call('who', ['far']))).toMatchObject({ end: 'b' })
    expect(scenario.runs).toEqual(['far'])
  })

  it('loses no call when its node is found at another address meanwhile', async () => {
    const scenario = await Scenario.with(['b'])
    scenario.roads.cut(new Set([CALLER]), new Set(['10.0.9.9']))
    scenario.knownAt(0, '10.0.9.9')
    const first = scenario.call('who', ['first'])
    await scenario.pace.advance(1_000)
    scenario.knownAt(0, '10.0.1.1')
    expect(await scenario.run(scenario.call('who', ['second']))).toMatchObject({ end: 'b' })
    const { end, tookMs } = await scenario.run(first)
    expect(end).toBe('b')
    expect(tookMs).toBeLessThan(2_300)
  })

  it('does not hold a call that another instance can take', async () => {
    const scenario = await Scenario.with(['b', 'c'])
    scenario.roads.cut(new Set([CALLER]), new Set(['10.0.1.1']))
    const { end, tookMs } = await scenario.run(scenario.call('who', ['x'], { nodes: ['b', 'c'] }))
    expect(end).toBe('c')
    expect(tookMs).toBeLessThan(2_300)
  })

  it('is dialled only while a call needs it, with at most two dials at a time', async () => {
    const scenario = await Scenario.with(['b'])
    scenario.roads.cut(new Set([CALLER]), new Set(['10.0.1.1']))
    const call = scenario.call('who', ['x'], { timeout: 20_000 })
    for (let i = 0; i < 19; i++) {
      await scenario.pace.advance(1_000)
      expect(scenario.caller.stats().peers.connections).toBeLessThanOrEqual(2)
    }
    expect(await scenario.run(call)).toMatchObject({ end: 'DEADLINE_EXCEEDED no' })
    await scenario.pace.advance(2_500)
    expect(scenario.caller.stats().peers.connections).toBe(0)
  })
})
