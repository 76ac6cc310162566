/** `net.freeze` and `net.thaw`, which imitate SIGSTOP and SIGCONT. */
import type { Socket } from 'node:net'
import { afterEach, describe, expect, it } from 'vitest'
import { seededRandom } from '../../../src/base/random.ts'
import type { ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { MemoryHost } from '../../../src/testing/memory-host.ts'
import { MemoryNetwork } from '../../../src/testing/memory-network.ts'
import { SimulatedLinks } from '../../../src/testing/simulated-links.ts'
import { VirtualTime } from '../../../src/testing/virtual-time.ts'

describe('a frozen node', () => {
  let net: TestNetwork
  let web: ShoalNode
  let app: ShoalNode
  let log: string[]
  afterEach(() => net.close())

  async function start(time: 'virtual' | 'real' = 'virtual'): Promise<void> {
    net = createTestNetwork({ seed: 2, latencyMs: 1, time })
    web = await net.node({ name: 'web' })
    app = await net.node({ name: 'app' })
    log = []
    const note = (text: string): number => log.push(text)
    const slow = (text: string): Promise<number> => net.sleep(100).then(() => note(text))
    await app.provide('app', { note, slow }, { stop: () => note('stopped') })
    await web.provide('web', { slow })
    await net.settled()
  }

  const stateOfApp = (): string | undefined => web.members().find(({ name }) => name === 'app')?.state

  it.each(['virtual', 'real'] as const)('serves buffered calls in order after the thaw, in %s time', async (time) => {
    await start(time)
    net.freeze(app)
    const calls = ['a', 'b', 'c'].map((text) => web.callCb('app', 'note', [text]))
    await net.advance(100)
    expect(log).toEqual([])
    net.thaw(app)
    await net.run(Promise.all(calls))
    expect(log).toEqual(['a', 'b', 'c'])
  })

  it('holds its own handlers in net.sleep, but not those of other nodes', async () => {
    await start()
    const calls = [web.callCb('app', 'slow', ['remote']), app.callCb('app', 'slow', ['local'])]
    calls.push(app.callCb('web', 'slow', ['other node']))
    await net.advance(50)
    net.freeze('app')
    await net.advance(500)
    expect(log).toEqual(['other node'])
    net.thaw('app')
    await net.run(Promise.all(calls))
    expect(log).toEqual(['other node', 'local', 'remote'])
  })

  it('is suspected, is declared dead, and rejoins with a STALLED fault after the thaw', async () => {
    await start()
    const seen: string[] = []
    const faults: unknown[] = []
    web.on('member', ({ type }) => seen.push(type))
    app.on('fault', (error) => faults.push(error))
    net.freeze(app)
    await net.settled()
    expect([stateOfApp(), web.getNodes('app'), faults]).toEqual(['dead', [], []])
    expect(seen).toContain('suspect')
    net.thaw(app)
    await net.settled()
    expect([stateOfApp(), web.getNodes('app')]).toEqual(['alive', ['app']])
    expect(faults).toContainEqual(expect.objectContaining({ code: 'STALLED' }))
  })

  it('needs one thaw after two freezes, and can be frozen again before it has caught up', async () => {
    await start()
    net.thaw(app)
    net.freeze(app)
    net.freeze(app)
    const call = web.callCb('app', 'note', ['a'])
    await net.advance(100)
    net.thaw(app)
    net.freeze(app)
    await net.advance(100)
    expect(log).toEqual([])
    net.thaw(app)
    expect(await net.run(call)).toBe(1)
  })

  it.each([true, false])('never runs buffered calls when it is killed (connected before: %s)', async (isConnected) => {
    await start()
    if (isConnected) await net.run(web.callCb('app', 'note', ['before']))
    net.freeze(app)
    const call = web.callCb('app', 'note', ['buffered']).catch(() => 'failed')
    await net.advance(100)
    net.crash(app)
    expect(await net.run(call)).toBe('failed')
    await net.settled()
    expect(log).toEqual(isConnected ? ['before', 'stopped'] : ['stopped'])
    expect(() => net.thaw(app)).toThrow("node 'app' is not running")
  })

  it.each<[string, () => Promise<void>]>([
    ['node.close()', () => net.run(app.close())],
    ['node.leave()', () => net.run(app.leave())],
    ['net.close()', () => net.close()],
  ])('shuts down through %s', async (_, shutDown) => {
    await start()
    await net.run(web.callCb('app', 'note', ['before']))
    net.freeze(app)
    await net.advance(3_000)
    await shutDown()
    expect(log).toEqual(['before', 'stopped'])
  })
})

describe('the host of a frozen process', () => {
  let virtualTime: VirtualTime
  afterEach(() => virtualTime.close())

  function twoHosts(): [frozen: MemoryHost, other: MemoryHost] {
    virtualTime = new VirtualTime()
    const network = new MemoryNetwork(
      virtualTime.clock,
      new SimulatedLinks({ latencyMs: 1, jitterMs: 0, loss: 0 }, seededRandom(1)),
    )
    const hosts = new Map<string, MemoryHost>()
    const frozen = new MemoryHost(network, hosts, '127.7.0.1')
    frozen.loop.freeze()
    return [frozen, new MemoryHost(network, hosts, '127.7.0.2')]
  }

  it('runs expired timers once each, then socket events, then immediates', async () => {
    const [frozen, other] = twoHosts()
    const { clock } = frozen.loop
    const log: string[] = []
    frozen.bindDatagrams({ host: frozen.address, port: 1 }).on('message', () => log.push('datagram'))
    other.bindDatagrams({ host: other.address, port: 1 }).send(new Uint8Array(1), 1, frozen.address)
    clock.setInterval(() => log.push('interval'), 30)
    clock.setTimeout(() => {
      log.push('timeout')
      clock.clearTimer(cleared)
      clock.setImmediate(() => log.push('immediate'))
    }, 10)
    const cleared = clock.setTimeout(() => log.push('cleared'), 20)
    await virtualTime.advance(100)
    expect(log).toEqual([])
    frozen.loop.thaw()
    await virtualTime.advance(1)
    expect(log).toEqual(['timeout', 'interval', 'datagram', 'immediate'])
  })

  it('drops the datagrams that do not fit into its receive buffer', async () => {
    const [frozen, other] = twoHosts()
    let received = 0
    frozen.bindDatagrams({ host: frozen.address, port: 1 }).on('message', () => received++)
    const sender = other.bindDatagrams({ host: other.address, port: 1 })
    for (let count = 0; count < 100; count++) sender.send(new Uint8Array(64_000), 1, frozen.address)
    await virtualTime.advance(10)
    frozen.loop.thaw()
    await virtualTime.advance(10)
    expect(received).toBe(64)
  })

  it('accepts a connection, and applies backpressure once its buffer is full', async () => {
    const [frozen, other] = twoHosts()
    let received = 0
    const read = (socket: Socket): Socket => socket.on('data', (chunk) => (received += chunk.length))
    const server = frozen.createServer(read)
    await new Promise<void>((resolve) => server.listen({ host: frozen.address, port: 1 }, resolve))
    const log: string[] = []
    const socket = other.connect({ host: frozen.address, port: 1 }).on('connect', () => log.push('connected'))
    socket.write(Buffer.alloc(1_000), () => log.push('small'))
    socket.write(Buffer.alloc(2_000_000), () => log.push('large'))
    await virtualTime.advance(100)
    expect([log.sort(), received]).toEqual([['connected', 'small'], 0])
    frozen.loop.thaw()
    await virtualTime.advance(100)
    expect([log.at(-1), received]).toEqual(['large', 2_001_000])
  })
})
