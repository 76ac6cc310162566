/** Tests Minipass streams that several calls read, or that emit their items asynchronously. */
import { createRequire } from 'node:module'
import { Writable } from 'node:stream'
import { afterEach, expect, it } from 'vitest'
import { defineService, stream } from '../../../src/index.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const { Minipass } = createRequire(import.meta.url)('minipass') // It is a dependency of `tar`.

const nodes = new TestNodes()
afterEach(() => nodes.close())

const Builds = defineService('builds', { version: '1.0.0' }, { log: stream<[], number>() })
const LINES = [1, 2, 3, 4, 5]

/** Returns a function that starts to read the stream of `log`. */
async function connect(log: () => AsyncIterable<number>) {
  const node = await nodes.start('a')
  await node.provide(Builds, { log })
  return () => {
    const lines: number[] = []
    const read = async (): Promise<number[]> => {
      for await (const line of node.stub(Builds).log()) lines.push(line)
      return lines
    }
    return { lines, all: read() }
  }
}

it.each(['has a listener', 'is paused'])('gives each call all items of a live stream that %s', async (state) => {
  const log = new Minipass({ objectMode: true })
  if (state === 'is paused') log.pause()
  else log.on('data', () => {})
  const read = await connect(() => log)
  const readers = [read(), read()]
  for (const line of LINES) {
    await new Promise(setImmediate)
    log.write(line)
    await until('a call has the line', () => readers.some(({ lines }) => lines.includes(line)))
  }
  log.end()
  expect(await Promise.all(readers.map(({ all }) => all))).toEqual([LINES, LINES])
})

it('delivers all items of an asynchronous stream that is paused', async () => {
  const log = new Minipass({ objectMode: true, async: true })
  log.pause()
  const write = async (): Promise<void> => {
    for (const line of LINES) if (!log.write(line)) await new Promise((resolve) => log.once('drain', resolve))
    log.end()
  }
  void write()
  const read = await connect(() => log)
  expect(await read().all).toEqual(LINES)
})

it('delivers a burst of an asynchronous stream, which emits items that were written before a pause', async () => {
  const log = new Minipass({ objectMode: true, async: true }).on('data', () => {})
  const { lines, all } = (await connect(() => log))()
  const burst = Array.from({ length: 3_000 }, (_, at) => at)
  await until('the stream is read', () => log.listenerCount('end') > 0)
  for (const line of burst) log.write(line)
  await until('the call has the burst or has failed', () => Promise.race([all, lines.length === burst.length]))
  log.end()
  expect(await all).toEqual(burst)
})

it.each(['pipe', 'read'])(
  'fails the call if %s keeps an asynchronous stream flowing past a full buffer',
  async (other) => {
    const log = new Minipass({ objectMode: true, async: true })
    if (other === 'read') log.on('data', () => {})
    else log.pipe(new Writable({ objectMode: true, highWaterMark: 1, write: (_line, _, done) => setImmediate(done) }))
    const node = await nodes.start('a')
    await node.provide(Builds, { log: () => log })
    const lines = node.stub(Builds).log()[Symbol.asyncIterator]()
    const first = lines.next()
    await until('the stream is read', () => log.listenerCount('end') > 0)
    log.write(0)
    await first
    for (let line = 1; line < 6_000; line++) {
      log.write(line)
      if (other === 'read') log.read()
      await new Promise(setImmediate)
    }
    log.end()
    const readRest = async (): Promise<void> => {
      while ((await lines.next()).done !== true);
    }
    await expect(readRest()).rejects.toThrow('kept flowing')
  },
)

it('delivers all items of a stream that waits for its pipe to drain', async () => {
  const log = new Minipass({ objectMode: true })
  log.pipe(new Writable({ objectMode: true, highWaterMark: 2, write: (_line, _, done) => setImmediate(done) }))
  const read = await connect(() => {
    for (const early of [0, 0]) log.write(early) // These items fill the pipe before shoal has the stream.
    return log
  })
  const { lines, all } = read()
  for (const line of LINES) {
    await new Promise(setImmediate)
    log.write(line)
    await until('the call has the line', () => lines.includes(line))
  }
  log.end()
  expect(await all).toEqual(LINES)
})
