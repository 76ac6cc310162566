/** Tests the moment at which the handler of a stream starts, and at which shoal receives the stream that it returns. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { channel } from 'node:diagnostics_channel'
import { EventEmitter, on } from 'node:events'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { afterEach, expect, it, onTestFinished } from 'vitest'
import { defineService, method, stream } from '../../../src/index.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'

const nodes = new TestNodes()
afterEach(() => nodes.close())

const Reports = defineService(
  'reports',
  { version: '1.0.0' },
  { open: stream<[], string>(), touch: method<[], void>() },
)

/** Returns a stream that emits all of its content in the next tick. */
function observedReport(): Readable {
  const report = new Readable({ encoding: 'utf8' })
  report.push('the report')
  report.push(null)
  return report.on('data', () => {})
}

/** The types allow no promise of a stream, but JavaScript programs and wrappers return such promises. */
const asAsync = (open: () => AsyncIterable<unknown>) => (async () => open()) as unknown as () => AsyncIterable<string>

async function connect(open: () => AsyncIterable<string>, touch = (): void => {}, authorize?: () => Promise<true>) {
  const provider = await nodes.start('provider', authorize === undefined ? {} : { authorize })
  await provider.provide(Reports, { open, touch })
  const caller = await nodes.start('caller')
  await caller.waitForServices([Reports])
  await caller.stub(Reports).touch()
  return { local: provider.stub(Reports), remote: caller.stub(Reports) }
}

it('delivers the observed streams of async handlers whose requests arrive together', async () => {
  const { remote } = await connect(asAsync(observedReport))
  const reports = await Promise.all(Array.from({ length: 20 }, () => text(remote.open())))
  expect(reports).toEqual(Array(20).fill('the report'))
})

it('delivers the observed stream of a local handler that a timer calls', async () => {
  const { local } = await connect(observedReport)
  const first = await new Promise((resolve) => setImmediate(() => resolve(local.open()[Symbol.asyncIterator]().next())))
  expect(first).toEqual({ done: false, value: 'the report' })
})

it('does not run the calls behind a stream in the trace context of that stream', async () => {
  const depth = new AsyncLocalStorage<number>()
  const starts = channel('tracing:shoal:rpc:serve:start')
  starts.bindStore(depth, () => (depth.getStore() ?? 0) + 1)
  onTestFinished(() => void starts.unbindStore(depth))
  const depths: unknown[] = []
  const touch = (): void => void depths.push(depth.getStore())
  const { remote } = await connect(() => {
    touch()
    return observedReport()
  }, touch)
  depths.length = 0
  await Promise.all(Array.from({ length: 5 }, () => [text(remote.open()), remote.touch()]).flat())
  expect(depths).toEqual(Array(10).fill(1))
})

it.each([
  ['no authorize hook', undefined],
  ['an async authorize hook', async () => true as const],
])('starts the handler of a stream before that of the next call, with %s', async (_, authorize) => {
  const changes = new EventEmitter()
  const touch = (): void => void changes.emit('change', 'touched')
  const watch = asAsync(() => on(changes, 'change'))
  for (const reports of Object.values(await connect(watch, touch, authorize))) {
    const feed = reports.open()[Symbol.asyncIterator]()
    const first = feed.next()
    await reports.touch()
    changes.emit('change', 'later')
    expect((await first).value).toEqual(['touched'])
    await feed.return?.()
  }
})
