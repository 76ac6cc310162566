/** Feeds whose affinity key differs from the key of their state. Virtual time. */
import { expect, it } from 'vitest'
import { defineService, method, stream } from '../../../../src/index.ts'
import { keyedState, memoryStore } from '../../../../src/keyed/index.ts'
import { KeyedScene } from '../../../support/add-ons/keyed-scene.ts'

type Args = [affinityKey: string, stateKey: string]

const key = (affinityKey: string) => affinityKey
const Seats = defineService(
  'seats',
  { version: '1.0.0' },
  {
    sell: method<Args, string>({ key }),
    watch: stream<Args, string | undefined>({ key, timeout: Number.POSITIVE_INFINITY }),
  },
)
const SHOWS = Array.from({ length: 30 }, (_, index) => `show-${index}`)
const logger = { debug() {}, info() {}, warn() {}, error() {} }

async function startCluster(maxAge: number) {
  const { net } = new KeyedScene()
  const [store, web] = [memoryStore(), await net.node({ logger })]
  const states: { stats(): { loads: number } }[] = []
  const errors: string[] = []

  async function startServer(): Promise<void> {
    const node = await net.node({ name: `seats-${states.length}`, logger })
    const shows = keyedState<string>(node, Seats, { store, maxAge })
    states.push(shows)
    await node.provide(Seats, { sell: (_, id) => shows.update(id, () => 'sold'), watch: (_, id) => shows.watch(id) })
    await net.settled()
  }

  /** Starts a reader that reconnects after each error. */
  function follow(open: () => AsyncIterable<string | undefined>): { state?: string | undefined } {
    const reader: { state?: string | undefined } = {}
    async function read(): Promise<void> {
      for await (const state of open()) reader.state = state
    }
    void (async () => {
      do await read().catch(({ message }) => errors.push(message))
      while (await web.clock.sleep(500))
    })()
    return reader
  }

  await startServer()
  await startServer()
  const loads = (): number => states.reduce((sum, shows) => sum + shows.stats().loads, 0)
  return { net, stub: web.stub(Seats), errors, startServer, follow, loads }
}

it.each([
  ['the contract computes', () => ({})],
  ['the caller passes with $with', (show: string) => ({ key: `acme:${show}` })],
])('the feeds of a tenant follow the affinity key that %s', async (_source, optionsOf) => {
  const { net, stub, errors, startServer, follow, loads } = await startCluster(2_000)
  const readers = SHOWS.map((show) => follow(() => stub.$with(optionsOf(show)).watch(show, `acme:${show}`)))
  await net.advance(3_000)
  const loadsBefore = loads()
  await net.advance(10_000)
  expect(errors).toEqual([])
  expect(loads() - loadsBefore).toBeLessThanOrEqual(5 * SHOWS.length)

  await startServer()
  await net.advance(3_000)
  expect(errors).not.toEqual([])
  expect(errors.filter((message) => !message.includes('is leaving this node'))).toEqual([])
  await net.run(Promise.all(SHOWS.map((show) => stub.$with(optionsOf(show)).sell(show, `acme:${show}`))))
  await net.advance(50)
  expect(readers).toEqual(SHOWS.map(() => ({ state: 'sold' })))
})

it('a feed of a key that another node owns is reloaded every 2 s, even with a long maxAge', async () => {
  const { net, stub, errors, follow } = await startCluster(300_000)
  const readers = SHOWS.map((_, index) => follow(() => stub.watch(`viewer-${index}`, 'show')))
  await net.advance(1_000)
  await net.run(stub.sell('show', 'show'))
  await net.advance(2_500)
  expect([readers, errors]).toEqual([SHOWS.map(() => ({ state: 'sold' })), []])
})
