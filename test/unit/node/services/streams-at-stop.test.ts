/** What `stop` and `deactivate` do to the streams that are still open when their timeout has passed. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { currentCall, defineService, type Registration, type ShoalNode, stream } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

const ENDLESS = Number.POSITIVE_INFINITY
const News = defineService(
  'news',
  { version: '1.0.0' },
  {
    follow: stream<[], number>({ timeout: ENDLESS }),
    hang: stream<[], number>({ timeout: ENDLESS }),
    archive: stream<[], number>({ timeout: 60_000 }),
    first: stream<[], number>({ timeout: ENDLESS, idempotent: true }),
  },
)
const STOPPED = { code: 'REMOTE', executed: 'yes', remote: { code: 'UNAVAILABLE' } }

let net: TestNetwork
let provider: ShoalNode
let registration: Registration
let steps: string[]

const untilAborted = (): Promise<void> =>
  new Promise((resolve) => currentCall()?.signal.addEventListener('abort', () => resolve()))

const news = {
  async *follow() {
    yield 1
    await untilAborted()
    steps.push('aborted')
  },
  async *hang() {
    yield 1
    await new Promise(() => {})
  },
  async *archive() {
    for (let page = 0; page < 10; page++) yield net.sleep(1_000).then(() => page)
  },
  async *first() {
    yield untilAborted().then(() => 0)
  },
}

beforeEach(async () => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
  steps = []
  provider = (await net.node()).on('fault', () => {})
  registration = await provider.provide(News, news, { maxInFlight: 1, stop: () => void steps.push('stop hook') })
})
afterEach(() => net.close())

/** Returns the items, followed by the error if the stream fails. */
async function read(items: AsyncIterable<number>): Promise<unknown[]> {
  const seen: unknown[] = []
  try {
    for await (const item of items) seen.push(item)
  } catch (error) {
    seen.push(error)
  }
  return seen
}

describe.each(['local', 'remote'])('a %s stream', (kind) => {
  let reader: ShoalNode

  beforeEach(async () => {
    reader = kind === 'local' ? provider : await net.node()
    await net.settled()
  })

  async function open(name: keyof typeof news): Promise<{ seen: Promise<unknown[]> }> {
    const seen = read(reader.stub(News)[name]())
    await net.advance(100)
    return { seen }
  }

  it.each(['stop', 'deactivate'] as const)('without a deadline fails after the timeout of %s', async (command) => {
    const { seen } = await open('follow')
    const stopped = registration[command]({ timeout: 2_000 })
    await net.advance(1_900)
    expect(steps).toEqual([])
    await net.run(stopped)
    expect(await net.run(seen)).toMatchObject([1, STOPPED])
    expect(steps.toSorted()).toEqual(['aborted', 'stop hook'])
  })

  it('with a deadline outlasts the stop', async () => {
    const { seen } = await open('archive')
    await net.run(registration.stop())
    expect(await net.run(seen)).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9])
  })

  it('that was ended frees its concurrency slot, and does not delay a later shutdown', async () => {
    await open('follow')
    await net.run(registration.deactivate())
    await net.run(registration.resume())
    await net.settled()
    expect(registration.health().overdue).toBeUndefined()
    expect(await net.run((await open('archive')).seen)).toHaveLength(10)
    const startedAt = net.now()
    await net.run(provider.shutdown({ drain: 20_000 }))
    expect(net.now() - startedAt).toBeLessThan(3_000)
  })

  it('whose handler ignores its signal fails at once, and the handler becomes overdue', async () => {
    const { seen } = await open('hang')
    await net.run(registration.deactivate())
    expect(await net.run(seen, { timeout: 100 })).toMatchObject([1, STOPPED])
    await net.advance(11_000)
    expect(registration.health().overdue).toBe(1)
  })

  it('that is idempotent and has no item yet fails over', async () => {
    const { seen } = await open('first')
    const successor = await net.node()
    async function* first() {
      yield 7
    }
    await successor.provide(News, { ...news, first })
    await net.settled()
    await net.run(registration.stop())
    expect(await net.run(seen)).toEqual([7])
  })
})

it('a stream without a deadline fails even if it has been open for weeks', async () => {
  const seen = read(provider.stub(News).follow())
  await net.advance(100)
  net.freeze(provider) // This saves running the timers of all those days.
  await net.advance(20 * 86_400_000)
  net.thaw(provider)
  await net.run(registration.stop())
  expect(await net.run(seen)).toMatchObject([1, STOPPED])
})

it('the streams of another service stay open', async () => {
  void read(provider.stub(News).follow())
  const other = await provider.provide('other', {}, { stop: () => {} })
  await net.advance(100)
  await net.run(other.stop())
  expect(steps).toEqual([])
})
