/** Fault injection in a test network: crashes, partitions, loss and latency, and the validation of its options. */
import { afterEach, describe, expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork, type TestNetworkOptions } from '../../../src/testing/index.ts'
import { rejection, stateOf } from '../../support/nodes/test-nodes.ts'

const networks: TestNetwork[] = []

async function cluster(
  names: readonly string[],
  options?: TestNetworkOptions,
): Promise<{ net: TestNetwork; nodes: ShoalNode[] }> {
  const net = createTestNetwork(options)
  networks.push(net)
  const nodes: ShoalNode[] = []
  for (const name of names) nodes.push(await net.node({ name }))
  await net.settled()
  return { net, nodes }
}

afterEach(async () => {
  await Promise.all(networks.splice(0).map((net) => net.close()))
})

describe('crash', () => {
  it.each<[string, (caller: ShoalNode, provider: ShoalNode) => Promise<unknown>]>([
    ['a remote call', (caller) => caller.callCb('payments', 'charge', [])],
    ['a local call', (_, provider) => provider.callCb('payments', 'charge', [])],
    ['an event', (caller) => caller.publish('ordered', {})],
  ])('stops the handler of %s in net.sleep, but not the handler of a successor', async (_, send) => {
    const { net, nodes } = await cluster(['web'])
    const steps: string[] = []
    async function charge(): Promise<void> {
      steps.push('charged')
      await net.sleep(500)
      steps.push('recorded')
    }
    async function startCharging(): Promise<void> {
      const provider = await net.node({ name: 'payments' })
      await net.run(Promise.all([provider.provide('payments', { charge }), provider.subscribe('ordered', charge)]))
      await net.settled()
      steps.length = 0
      send(nodes[0]!, provider).catch(() => {})
      await net.until(() => steps.length > 0)
    }
    await startCharging()
    net.crash('payments')
    await net.advance(5_000)
    expect(steps).toEqual(['charged'])
    await startCharging()
    await net.advance(5_000)
    expect(steps).toEqual(['charged', 'recorded'])
  })

  it('stops a handler that begins to sleep after its node has been replaced', async () => {
    const { net, nodes } = await cluster(['a'])
    const steps: string[] = []
    let proceed: (() => void) | undefined
    async function work(): Promise<void> {
      await new Promise<void>((resolve) => (proceed = resolve))
      steps.push('before')
      await net.sleep(10)
      steps.push('after')
    }
    await nodes[0]!.provide('work', { work })
    nodes[0]!.callCb('work', 'work', []).catch(() => {})
    await net.until(() => proceed !== undefined)
    net.crash('a')
    await net.node({ name: 'a' })
    proceed?.()
    await net.advance(1_000)
    expect(steps).toEqual(['before'])
  })

  it('lets a stop hook return from net.sleep', async () => {
    const { net, nodes } = await cluster(['a'])
    let isStopped = false
    await nodes[0]!.provide('work', { work() {} }, { stop: () => net.sleep(10).then(() => (isStopped = true)) })
    net.crash('a')
    await net.advance(1_000)
    expect(isStopped).toBe(true)
  })

  it('is seen as a death and not as a leave, and fails the calls in flight', async () => {
    const { net, nodes } = await cluster(['a', 'b', 'c'])
    const [a, b] = nodes as [ShoalNode, ShoalNode]
    await b.provide('work', { work: () => net.sleep(60_000) })
    await net.settled()
    const failed = rejection(a.callCb('work', 'work', []))
    await net.advance(100)
    net.crash(b)
    await net.advance(10)
    expect(await failed).toMatchObject({ code: 'CONNECTION_LOST', executed: 'maybe' })
    await net.settled()
    expect(stateOf(a, 'b')).toBe('dead')
    expect(a.getNodes('work')).toEqual([])
  })

  it('makes calls that were not sent yet fail over to another instance', async () => {
    const { net, nodes } = await cluster(['a', 'b', 'c'])
    const [a, b, c] = nodes as [ShoalNode, ShoalNode, ShoalNode]
    for (const node of [b, c]) await node.provide('who', { who: () => node.name })
    await net.settled()
    net.crash('b')
    for (let call = 0; call < 10; call++) expect(await net.run(a.callCb('who', 'who', []))).toBe('c')
  })

  it('runs the stop hooks, so that a test leaks no resources', async () => {
    const { net, nodes } = await cluster(['a'])
    let isStopped = false
    const stop = (): void => {
      isStopped = true
    }
    await nodes[0]?.provide('held', {}, { stop })
    net.crash('a')
    await net.until(() => isStopped)
    expect(net.nodes()).toEqual([])
  })

  it('of a partitioned node goes unnoticed until the failure is detected', async () => {
    const { net, nodes } = await cluster(['a', 'b', 'c'])
    const [a, b] = nodes as [ShoalNode, ShoalNode]
    await b.provide('work', { work: () => net.sleep(60_000) })
    await net.settled()
    let ended = ''
    const call = rejection(a.callCb('work', 'work', [])).then((error) => {
      ended = (error as { code: string }).code
    })
    await net.advance(100)
    net.partition([b])
    net.crash(b)
    await net.advance(500)
    expect(ended).toBe('')
    await net.until(() => ended !== '')
    await call
    expect(ended).toBe('CONNECTION_LOST')
  })
})

describe('partition', () => {
  it('separates the groups until heal(), and keeps the unnamed nodes together', async () => {
    const { net, nodes } = await cluster(['a', 'b', 'c', 'd'])
    const [a, b, c] = nodes as [ShoalNode, ShoalNode, ShoalNode]
    net.partition([a, b])
    await net.settled()
    expect([stateOf(a, 'b'), stateOf(a, 'c'), stateOf(c, 'd'), stateOf(c, 'a')]).toEqual([
      'alive',
      'dead',
      'alive',
      'dead',
    ])
    const late = await net.node({ name: 'late', seeds: ['c'] })
    await net.settled()
    expect(late.members().map(({ name }) => name)).not.toContain('a')
    net.heal()
    await net.settled()
    expect(stateOf(a, 'late')).toBe('alive')
    expect(net.stats().cut).toBeGreaterThan(0)
  })
})

describe('cut', () => {
  it('in the reply direction loses replies but delivers requests', async () => {
    const { net, nodes } = await cluster(['a', 'b', 'c'])
    const [a, b] = nodes as [ShoalNode, ShoalNode]
    let runs = 0
    await b.provide('count', { up: () => ++runs })
    await net.settled()
    await a.callCb('count', 'up', [])
    net.cut(b, a)
    const failed = rejection(a.callCb('count', 'up', [], { timeout: 500 }))
    await net.advance(500)
    expect(await failed).toMatchObject({ code: 'DEADLINE_EXCEEDED', executed: 'maybe' })
    expect(runs).toBe(2)
    net.heal()
    await net.settled()
    expect(await net.run(a.callCb('count', 'up', []))).toBe(3)
  })

  it('in one direction between two nodes causes no false death, because indirect probes succeed', async () => {
    const { net, nodes } = await cluster(['a', 'b', 'c', 'd'])
    const [a, b] = nodes as [ShoalNode, ShoalNode]
    net.cut('a', ['b'])
    await net.advance(60_000)
    expect([stateOf(a, 'b'), stateOf(b, 'a')]).toEqual(['alive', 'alive'])
  })
})

describe('loss and latency', () => {
  it('can be changed while the nodes run', async () => {
    const { net, nodes } = await cluster(['a', 'b'])
    const [a, b] = nodes as [ShoalNode, ShoalNode]
    await b.provide('echo', { echo: (text: string) => text })
    await net.settled()
    await a.callCb('echo', 'echo', ['warm'])
    const timed = async (): Promise<number> => {
      const startedAt = net.now()
      await net.run(a.callCb('echo', 'echo', ['hi']))
      return net.now() - startedAt
    }
    net.setLatency(40)
    expect(await timed()).toBe(80)
    net.setLatency(40, 20)
    expect(await timed()).toBeGreaterThan(80)
    net.setLatency(0)
    expect(await timed()).toBe(0)
    expect(net.stats().lost).toBe(0)
    net.setLoss(1)
    await net.advance(1_000)
    expect(net.stats().lost).toBeGreaterThan(0)
    net.setLoss(0)
    await net.settled()
  })

  it('with 20% packet loss cause no false death and no failed call', async () => {
    const { net, nodes } = await cluster(['a', 'b', 'c', 'd'], { seed: 3, loss: 0.2, latencyMs: 5, jitterMs: 5 })
    const [a, b] = nodes as [ShoalNode, ShoalNode]
    await net.run(b.provide('echo', { echo: (value: number) => value }))
    await net.settled()
    for (let call = 0; call < 50; call++) expect(await net.run(a.callCb('echo', 'echo', [call]))).toBe(call)
    await net.advance(60_000)
    expect(nodes.flatMap((node) => node.members().filter(({ state }) => state === 'dead'))).toEqual([])
    expect(net.stats().lost).toBeGreaterThan(100)
  })
})

describe('the random seed', () => {
  /** Runs a scenario and returns all events of the nodes with their times. */
  async function runScenario(seed: number): Promise<readonly string[]> {
    const net = createTestNetwork({ seed, loss: 0.1, latencyMs: 10, jitterMs: 10 })
    const lines: string[] = []
    const watched = (node: ShoalNode): ShoalNode => {
      const log = (what: string): void => void lines.push(`${net.now()} ${node.name} ${what}`)
      node.on('member', ({ type, member }) => log(`${type} ${member.name} ${member.incarnation}`))
      node.on('service', ({ type, instance }) => log(`${type} ${instance.service}@${instance.node}`))
      return node
    }
    const nodes = await Promise.all(['a', 'b', 'c', 'd'].map(async (name) => watched(await net.node({ name }))))
    for (const node of nodes.slice(1)) await net.run(node.provide('who', { who: () => node.name }))
    await net.settled()
    for (let call = 0; call < 20; call++) {
      const answer = await net.run(nodes[0]?.callCb('who', 'who', []) ?? Promise.reject(new Error('no node')))
      lines.push(`${net.now()} answer ${String(answer)}`)
    }
    net.crash('b')
    net.partition(['c'])
    await net.settled()
    net.heal()
    watched(await net.node({ name: 'b' }))
    await net.settled()
    lines.push(JSON.stringify(net.stats()), nodes[0]?.inspect().bootId ?? '')
    await net.close()
    return lines
  }

  it('reproduces the same events at the same times, and another seed gives different ones', async () => {
    const [first, second, other] = [await runScenario(1), await runScenario(1), await runScenario(2)]
    expect(first.length).toBeGreaterThan(40)
    expect(second).toEqual(first)
    expect(other).not.toEqual(first)
  })
})

describe('close', () => {
  it('leaves no nodes, timers or packets behind', async () => {
    const { net, nodes } = await cluster(['a', 'b', 'c'], { latencyMs: 20, loss: 0.1 })
    const [a, b] = nodes as [ShoalNode, ShoalNode]
    await net.run(b.provide('work', { work: () => net.sleep(1_000) }, { healthCheck: () => true }))
    await net.settled()
    const failed = rejection(a.callCb('work', 'work', []))
    await net.advance(100)
    net.crash('c')
    await net.close()
    expect(await failed).toMatchObject({ code: 'CLOSED' })
    expect(net.stats()).toMatchObject({ nodes: 0, pending: 0 })
    expect(net.nodes()).toEqual([])
  })

  it('rejects pending waits and all later operations with CLOSED', async () => {
    const { net } = await cluster(['a'])
    const waiting = rejection(net.advance(1_000_000_000))
    await Promise.all([net.close(), net.close()])
    expect(await waiting).toMatchObject({ code: 'CLOSED' })
    for (const late of [net.node(), net.advance(1), net.settled(), net.until(() => true)])
      expect(await rejection(late)).toMatchObject({ code: 'CLOSED' })
    expect(() => net.crash('a')).toThrow('the test network is closed')
  })
})

describe('a test network rejects', () => {
  it.each<[object, string]>([
    [
      { latency: 5 },
      "unknown option of a test network: 'latency'; the names are seed, latencyMs, jitterMs, loss, time, cluster. Did you mean 'latencyMs'?",
    ],
    [{ seed: 1.5 }, 'seed must be a whole number, got 1.5'],
    [{ latencyMs: -1 }, 'latencyMs must be a number of ms from 0 to 60000, got -1'],
    [{ jitterMs: Number.NaN }, 'jitterMs must be a number of ms from 0 to 60000, got NaN'],
    [{ loss: 2 }, 'loss must be a number from 0 to 1, got 2'],
    [{ time: 'fast' }, "time must be 'virtual' or 'real', got 'fast'"],
    [{ cluster: 7 }, 'cluster must be a string, got 7'],
  ])('the options %j', (options, message) => {
    expect(() => createTestNetwork(options as TestNetworkOptions)).toThrow(
      expect.objectContaining({ code: 'INVALID_OPTION', message }),
    )
  })

  it.each<[object, string]>([
    [{ bind: '127.0.0.1:0' }, "the network assigns the address of each node: leave 'bind' out"],
    [{ advertise: 'x' }, "the network assigns the address of each node: leave 'advertise' out"],
    [
      { keys: ['AAAAAAAAAAAAAAAAAAAAAA=='] },
      "a test network cannot encrypt: leave 'keys' and 'rpc.tls' out, and test them with createNode on 127.0.0.1",
    ],
    [{ snapshot: '/tmp/x' }, "'snapshot' uses a real file, which works only with time: 'real'"],
    [{ health: { bind: '127.0.0.1:0' } }, "'health' opens a real HTTP endpoint, which works only with time: 'real'"],
    [{ seeds: 'a' }, 'seeds must be an array of nodes or their names, got string'],
    [{ name: 'a' }, "a node named 'a' is already running: crash or close it, or choose another name"],
    [{ compress: 'yes' }, "compress must be true or false, got 'yes'"],
  ])('the node options %j', async (options, message) => {
    const { net } = await cluster(['a'])
    expect(await rejection(net.node(options))).toMatchObject({ code: 'INVALID_OPTION', message })
    expect(net.stats().nodes).toBe(1)
  })

  it('invalid times, invalid fractions and unknown nodes', async () => {
    const { net } = await cluster(['a', 'b'])
    const refused = (code: string, message: string): object => expect.objectContaining({ code, message })
    const unknown = "unknown node 'x': the running nodes are 'a', 'b'"
    expect(() => net.setLoss(-0.1)).toThrow(refused('INVALID_OPTION', 'loss must be a number from 0 to 1, got -0.1'))
    expect(() => net.setLatency(1e9)).toThrow('latencyMs must be a number of ms from 0 to 60000, got 1000000000')
    expect(() => net.crash('x')).toThrow(
      refused('INVALID_ARGUMENT', "node 'x' is not running: the running nodes are 'a', 'b'"),
    )
    expect(() => net.cut('a', 'x')).toThrow(refused('INVALID_ARGUMENT', unknown))
    expect(() => net.partition(['a', 'x'])).toThrow(refused('INVALID_ARGUMENT', unknown))
    expect(() => net.partition()).toThrow('partition needs arrays of nodes or names')
    expect(() => net.partition('a' as never)).toThrow('partition needs arrays of nodes or names')
    expect(() => net.sleep(-1)).toThrow('ms must be a number of ms from 0 to 2147483647, got -1')
    expect(await rejection(net.advance(Number.NaN))).toMatchObject({ code: 'INVALID_ARGUMENT' })
    expect(await rejection(net.until(true as never))).toMatchObject({ code: 'INVALID_ARGUMENT' })
    expect(net.setLoss(0)).toBeUndefined()
  })

  it('settled() if the nodes do not converge, and describes the difference', async () => {
    const { net } = await cluster(['a', 'b'])
    net.setLoss(1)
    await net.advance(30_000)
    expect(await rejection(net.settled({ timeout: 5_000 }))).toMatchObject({
      code: 'WAIT_TIMEOUT',
      message: "the nodes did not agree within 5000 ms: 'a' sees a instead of a, b",
    })
  })
})
