/** The `shoal/swim` entry point keeps the behaviour of the npm package `swim` 0.6. Runs in virtual time. */
import { once } from 'node:events'
import { afterEach, expect, it } from 'vitest'
import { seededRandom } from '../../../src/base/random.ts'
import Swim from '../../../src/swim/index.ts'
import { MemoryHost } from '../../../src/testing/memory-host.ts'
import { MemoryNetwork } from '../../../src/testing/memory-network.ts'
import { SimulatedLinks } from '../../../src/testing/simulated-links.ts'
import { VirtualTime } from '../../../src/testing/virtual-time.ts'

interface Meta {
  readonly app: string
}
type Seen = [event: string, host: string, state: number, app: string | undefined]

const FIRST = '127.7.0.1:11000'

class SwimNetwork {
  readonly pace = new VirtualTime()
  readonly #network = new MemoryNetwork(
    this.pace.clock,
    new SimulatedLinks({ latencyMs: 0.5, jitterMs: 1, loss: 0 }, seededRandom(1)),
  )
  readonly #hosts = new Map<string, MemoryHost>()

  /** Creates a stopped node with the address 127.7.0.`number`. */
  node(number: number, options: object = {}): Swim<Meta> {
    const address = `127.7.0.${number}`
    const sockets = this.#hosts.get(address) ?? new MemoryHost(this.#network, this.#hosts, address)
    const runtime = { clock: this.pace.clock, random: seededRandom(number), sockets }
    return new Swim({ local: { host: `${address}:11000`, meta: { app: `app-${number}` } }, runtime, ...options })
  }

  async start(number: number, hosts: readonly string[] = [FIRST]): Promise<Swim<Meta>> {
    const swim = this.node(number)
    const error = await this.outcome((callback) => swim.bootstrap(number === 1 ? [] : hosts, callback))
    if (error !== undefined) throw error
    return swim
  }

  /** Advances virtual time until the callback is called, and returns its argument. */
  async outcome(begin: (callback: (error?: Error) => void) => void): Promise<Error | undefined> {
    let answers: (Error | undefined)[] = []
    begin((error) => (answers = [...answers, error]))
    expect(await this.pace.until(() => answers.length > 0, 10_000)).toBe(true)
    return answers[0]
  }
}

const networks: SwimNetwork[] = []
function newNetwork(): SwimNetwork {
  const network = new SwimNetwork()
  networks.push(network)
  return network
}
afterEach(() => {
  for (const { pace } of networks.splice(0)) pace.close()
})

function record(swim: Swim<Meta>): Seen[] {
  const seen: Seen[] = []
  for (const event of ['change', 'update'] as const)
    swim.on(event, ({ host, state, meta }) => seen.push([event, host, state, meta?.app]))
  return seen
}

const hostsOf = (swim: Swim<Meta>, ...which: [boolean?, boolean?]): string[] =>
  swim.members(...which).map(({ host, state }) => `${host} ${state}`)

it('lists members and emits change and update events as swim does', async () => {
  const net = newNetwork()
  const a = await net.start(1)
  const seen = record(a)
  const b = await net.start(2)
  await net.pace.advance(100)
  expect(a.members()).toEqual([{ host: b.whoami(), state: 0, meta: { app: 'app-2' }, incarnation: expect.any(Number) }])
  expect(hostsOf(b, true)).toEqual([`${FIRST} 0`, `${b.localhost()} 0`])
  expect(a.checksum()).toBe(b.checksum())

  b.updateMeta({ app: 'new' })
  await net.pace.advance(100)
  expect(a.checksum()).toBe(b.checksum())
  b.leave()
  await net.pace.advance(100)
  expect(seen).toEqual([
    ['change', b.localhost(), 0, 'app-2'],
    ['update', b.localhost(), 0, 'app-2'],
    ['update', b.localhost(), 0, 'new'],
    ['change', b.localhost(), 2, 'new'],
    ['update', b.localhost(), 2, 'new'],
  ])
  expect([a.members(), hostsOf(a, false, true)]).toEqual([[], [`${b.localhost()} 2`]])
  expect(a.checksum()).not.toBe(b.checksum())
})

it('can bootstrap again immediately after a leave', async () => {
  const net = newNetwork()
  const a = await net.start(1)
  const b = await net.start(2)
  b.leave()
  expect(b.state).toBe(Swim.State.Stopped)
  expect(await net.outcome((callback) => b.bootstrap([FIRST], callback))).toBeUndefined()
  await net.pace.advance(100)
  expect([hostsOf(a), hostsOf(b)]).toEqual([[`${b.localhost()} 0`], [`${FIRST} 0`]])
})

it('reports failures with the error classes of swim, through the callback or an error event', async () => {
  const net = newNetwork()
  const late = net.node(2, { joinTimeout: 200 })
  const failed = await net.outcome((callback) => late.bootstrap([FIRST, 'nonsense'], callback))
  expect(failed).toBeInstanceOf(Swim.Error.JoinFailedError)
  expect(failed).toMatchObject({ name: 'JoinFailedError', meta: { hosts: [FIRST, 'nonsense'], timeout: 200 } })

  const twice = await net.outcome((callback) => late.bootstrap([], callback))
  expect(twice).toMatchObject({ name: 'InvalidStateError', meta: { current: 'started', expected: 'stopped' } })
  const taken = await net.outcome((callback) => net.node(2).bootstrap([], callback))
  expect(taken).toMatchObject({ name: 'ListenFailedError', cause: { code: 'EADDRINUSE' } })

  const stopped = net.node(1)
  const error = once(stopped, Swim.EventType.Error)
  stopped.join([FIRST])
  expect(await error).toMatchObject([{ name: 'InvalidStateError' }])
  const ready = once(stopped, Swim.EventType.Ready)
  stopped.bootstrap()
  await ready
  // The node whose join failed is still retrying.
  expect(await net.pace.until(() => late.members().length === 1, 10_000)).toBe(true)
})

it('rejects oversized metadata and an address without a port', () => {
  const net = newNetwork()
  const largest = { app: 'x'.repeat(478 - '{"app":""}'.length) }
  const swim = net.node(1, { local: { host: FIRST, meta: largest } })
  expect(() => swim.updateMeta({ app: `${largest.app}x` })).toThrow('meta has 479 bytes as JSON; the limit is 478')
  expect(swim.members(true)[0]?.meta).toEqual(largest)
  expect(() => new Swim({ local: { host: '10.0.0.5' } })).toThrow("address:port, as in 10.0.0.5:11000; got '10.0.0.5'")
})

it('warns once about the options that it ignores', async () => {
  const warnings: Error[] = []
  const listen = (warning: Error): number => warnings.push(warning)
  process.on('warning', listen)
  const options = { local: { host: FIRST }, codec: 'msgpack', suspectTimeout: 60, udp: { maxDgramSize: 512 } }
  for (const _ of [1, 2]) new Swim(options)
  await new Promise(setImmediate)
  process.off('warning', listen)
  expect(warnings.map(({ message }) => message)).toEqual([expect.stringContaining('codec, suspectTimeout, udp')])
})
