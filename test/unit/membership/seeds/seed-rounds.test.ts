/** Which ports a node tries for a seed, and how often it calls a seed function. Runs in virtual time. */
import { describe, expect, it, onTestFinished } from 'vitest'
import { seededRandom } from '../../../../src/base/random.ts'
import { SeedRefresh } from '../../../../src/membership/seeds/seed-refresh.ts'
import { startNode } from '../../../../src/node/create-node.ts'
import type { NodeOptions } from '../../../../src/node/options/options.ts'
import type { ShoalNode } from '../../../../src/node/shoal-node.ts'
import { MemoryHost } from '../../../../src/testing/memory-host.ts'
import { MemoryNetwork } from '../../../../src/testing/memory-network.ts'
import { SimulatedLinks } from '../../../../src/testing/simulated-links.ts'
import { VirtualTime } from '../../../../src/testing/virtual-time.ts'

/** Unlike `createTestNetwork`, this network lets a test choose ports and seed functions. */
class Network {
  readonly time = new VirtualTime()
  readonly links = new SimulatedLinks({ latencyMs: 1, jitterMs: 0, loss: 0 }, seededRandom(1))
  readonly #network = new MemoryNetwork(this.time.clock, this.links)
  readonly #hosts = new Map<string, MemoryHost>()
  readonly #nodes: ShoalNode[] = []

  constructor() {
    onTestFinished(async () => {
      await this.run(Promise.all(this.#nodes.map((node) => node.close())))
      this.time.close()
    })
  }

  async start(host: string, options: NodeOptions = {}): Promise<ShoalNode> {
    const sockets = new MemoryHost(this.#network, this.#hosts, host)
    const runtime = { clock: this.time.clock, random: seededRandom(this.#nodes.length), sockets }
    const node = await this.run(startNode({ cluster: 'shop', name: host, bind: `${host}:7946`, ...options }, runtime))
    node.on('fault', () => {})
    this.#nodes.push(node)
    return node
  }

  async run<T>(work: Promise<T>): Promise<T> {
    let isSettled = false
    const settle = (): void => {
      isSettled = true
    }
    work.then(settle, settle)
    await this.time.until(() => isSettled, 60_000)
    return work
  }
}

function aliveAt(node: ShoalNode): string[] {
  return node.members().flatMap(({ name, state }) => (state === 'alive' ? [name] : []))
}

describe('a seed without a port', () => {
  it.each([
    ['the port that the node binds', 8_000, {}],
    ['the port that the node advertises', 9_000, { advertise: '10.0.0.2:9000' }],
    ['port 7946', 7_946, {}],
  ])('is joined on %s, and the unused ports are not reported as failures', async (_, port, options) => {
    const net = new Network()
    const { address } = await net.start('10.0.0.1', { bind: `10.0.0.1:${port}` })
    const node = await net.start('10.0.0.2', { bind: '10.0.0.2:8000', seeds: ['10.0.0.1'], ...options })
    const joined = [{ seed: '10.0.0.1', address, error: undefined }]
    await net.time.advance(100)
    expect(node.inspect().membership.seeds).toEqual(joined)
    expect(await net.run(node.join(['10.0.0.1']))).toEqual(joined)
  })

  it.each([
    ['10.0.0.2:8000', ['10.0.0.1:7946', '10.0.0.1:8000']],
    ['10.0.0.2:0', ['10.0.0.1:7946']],
  ])('that does not answer a node bound to %s is reported for %j', async (bind, addresses) => {
    const net = new Network()
    await net.start('10.0.0.1', { bind: '10.0.0.1:1' })
    const results = await net.run((await net.start('10.0.0.2', { bind })).join(['10.0.0.1']))
    expect(results.map(({ address }) => address).sort()).toEqual(addresses)
  })
})

describe('a seed function', () => {
  /** Starts two nodes, and counts the calls of the second node's function once they have settled. */
  async function pair(options: NodeOptions = {}) {
    const net = new Network()
    const api = { calls: 0, addresses: ['10.0.0.1:7946'], isThrottled: false }
    const seeds = (): string[] => {
      api.calls++
      if (api.isThrottled) throw new Error('rate exceeded')
      return [...api.addresses]
    }
    await net.start('10.0.0.1')
    const node = await net.start('10.0.0.2', { seeds, ...options })
    await net.time.advance(15_000)
    api.calls = 0
    return { net, api, node }
  }

  it.each([
    [{}, 2, 3],
    [{ seedInterval: 20_000 }, 6, 9],
    [{ seedInterval: 0 }, 30, 42],
  ])('of a healthy node with the options %j is called %i to %i times in three minutes', async (options, min, max) => {
    const { net, api } = await pair(options)
    await net.time.advance(180_000)
    expect(api.calls).toBeGreaterThanOrEqual(min)
    expect(api.calls).toBeLessThanOrEqual(max)
  })

  it('that fails is not called more often while the cluster is healthy', async () => {
    const { net, api, node } = await pair()
    api.isThrottled = true
    await net.time.advance(100_000)
    expect(api.calls).toBe(1)
    expect(node.inspect().membership.seeds).toMatchObject([{ error: 'rate exceeded' }])
  })

  it('reveals a separate healthy cluster within its interval', async () => {
    const { net, api, node } = await pair()
    api.addresses.push((await net.start('10.0.0.3')).address)
    await net.time.advance(90_000)
    expect(aliveAt(node)).toContain('10.0.0.3')
  })

  it.each([
    ['is alone', []],
    ['has lost one of its two peers', ['10.0.0.3']],
  ])('is called long before its interval ends when the node %s', async (_, survivors) => {
    const { net, api, node } = await pair({ seedInterval: 3_600_000 })
    for (const host of survivors) await net.start(host, { seeds: [node.address] })
    net.links.partition([new Set(['10.0.0.1'])])
    await net.time.advance(60_000)
    api.addresses.push((await net.start('10.0.0.4')).address)
    await net.time.advance(30_000)
    expect(aliveAt(node).sort()).toEqual(['10.0.0.2', ...survivors, '10.0.0.4'])
  })

  it('is rejected with an interval that is not a number of ms', async () => {
    await expect(new Network().start('10.0.0.1', { seedInterval: -1 })).rejects.toThrow(
      'seedInterval must be a number of ms',
    )
  })
})

describe('after the death of a member', () => {
  /** Returns how often one member of a cluster with this many peers asks, in rounds of 5 s from `fromMs` to `toMs`. */
  function asked(peers: number, fromMs: number, toMs: number, isReplaced = false): number {
    const refresh = new SeedRefresh(3_600_000, seededRandom(1))
    refresh.handleRound(peers, 0)
    refresh.handleEvent('dead', 0)
    if (isReplaced) refresh.handleEvent('join', 0)
    let count = 0
    for (let now = fromMs; now < toMs; now += 5_000) if (refresh.handleRound(peers, now)) count++
    return count
  }

  it('the members of a large cluster share the additional calls', () => {
    expect(asked(2, 0, 300_000)).toBe(60)
    expect(asked(99, 0, 300_000)).toBeLessThan(6)
  })

  it('the additional calls stop when the member is replaced, or after five minutes', () => {
    expect(asked(2, 0, 300_000, true)).toBe(0)
    expect(asked(2, 300_000, 600_000)).toBe(0)
  })
})
