/** When a reader that blocks the event loop pings its providers, and when it yields. */
import { expect, it } from 'vitest'
import { systemClock } from '../../../../src/base/clock.ts'
import { ReaderHeartbeat } from '../../../../src/rpc/channel/caller/reader-heartbeat.ts'
import { ReceivedItems } from '../../../../src/rpc/streams/received-items.ts'
import { windowFor } from '../../../../src/rpc/streams/stream-window.ts'
import { ByteBudget } from '../../../../src/rpc/wire/memory.ts'

function setUp() {
  let now = 0
  const log: unknown[] = []
  const setImmediate = (callback: () => void) =>
    systemClock.setImmediate(() => {
      log.push('turn')
      callback()
    })
  const clock = { ...systemClock, monotonicMs: () => now, setImmediate }
  const { beforeRead } = new ReaderHeartbeat(
    clock,
    15_000,
    () => true,
    () => log.push('ping'),
  )
  const flowControl = { window: windowFor(0), isGranted: true, budget: new ByteBudget(1_000_000), grant() {} }
  const stream = new ReceivedItems({ ...flowControl, onStopped() {}, beforeRead })
  for (const item of [1, 2, 3, 4]) stream.push(item, 1)
  const readAfter = async (blockedMs: number): Promise<void> => {
    now += blockedMs
    log.push((await stream.next()).value)
  }
  return { log, stream, readAfter }
}

it('polls the sockets and pings once the reader of an open stream has blocked for the interval', async () => {
  const { log, readAfter } = setUp()
  for (const ms of [0, 14_999, 1, 14_999]) await readAfter(ms)
  expect(log).toEqual([1, 2, 'turn', 'turn', 'ping', 3, 4])
})

it('pings without letting timers run if the stream has arrived completely', async () => {
  const { log, stream, readAfter } = setUp()
  stream.end()
  for (const ms of [0, 15_000, 1, 15_000]) await readAfter(ms)
  expect(log).toEqual([1, 'ping', 2, 3, 'ping', 4])
})

it('keeps concurrent reads in order, and stops yielding when the end of the stream arrives', async () => {
  const { log, stream, readAfter } = setUp()
  const reads = [0, 15_000, 0].map(readAfter)
  stream.end()
  await Promise.all(reads)
  expect(log).toEqual([1, 'turn', 'ping', 2, 3])
})
