import { expect, it } from 'vitest'
import { type Flushable, Flusher } from '../../../../src/rpc/channel/flusher.ts'
import type { Link } from '../../../../src/rpc/channel/socket.ts'
import { FrameKind } from '../../../../src/rpc/wire/frame.ts'
import { Slabs } from '../../../../src/rpc/wire/slabs.ts'
import { writerTo } from '../../../support/rpc/session-pair.ts'

class CountingFlusher extends Flusher {
  scheduled = 0

  override soon(target: Flushable): void {
    this.scheduled++
    super.soon(target)
  }
}

/** A link that completes writes later and emits no drain event, because the writes are too small to need one. */
function slowLink() {
  const written: Uint8Array[] = []
  let unsent = 0
  const link: Link = {
    write: (bytes) => {
      written.push(bytes)
      unsent += bytes.length
    },
    unsentBytes: () => unsent,
    needsDrain: () => false,
    sentBytes: () => 0,
    receivedBytes: () => 0,
    remoteAddress: () => '127.0.0.1:1',
    pauseReading: () => {},
    resumeReading: () => {},
    end: () => {},
    destroy: () => {},
  }
  const taken = (): void => {
    unsent = 0
  }
  return { link, written, taken }
}

it('reuses its slabs on a link that completes small writes asynchronously', () => {
  const slabs = new Slabs()
  const { link, written, taken } = slowLink()
  const writer = writerTo(link, { slabs })
  for (let i = 0; i < 6; i++) {
    writer.emptyFrame(FrameKind.ping, i)
    writer.flush()
    taken()
  }
  expect(new Set(written.map(({ buffer }) => buffer)).size).toBe(2) // one is sent while the other is filled
  writer.isStalled(1, 1_000)
  // An idle writer has returned both slabs to the pool.
  expect(new Set([slabs.take().buffer, slabs.take().buffer])).toEqual(new Set(written.map(({ buffer }) => buffer)))
})

it('does not reuse a slab that the link is still sending', () => {
  const { link, written, taken } = slowLink()
  const writer = writerTo(link)
  for (let i = 0; i < 3; i++) {
    writer.emptyFrame(FrameKind.ping, i)
    writer.flush()
  }
  writer.isStalled(1, 1_000)
  expect(written.map((bytes) => bytes[5])).toEqual([0, 1, 2])
  taken()
  expect(new Set(written.map(({ buffer }) => buffer)).size).toBe(3)
})

it('sends corked frames in one write, at once if the batch is complete and otherwise at the end of the tick', async () => {
  const { link, written, taken } = slowLink()
  const flusher = new CountingFlusher()
  const writer = writerTo(link, { flusher })
  for (const isAll of [true, false]) {
    writer.cork()
    for (let i = 0; i < 3; i++) {
      writer.emptyFrame(FrameKind.ping, i)
      writer.scheduleFlush(true)
    }
    expect([written.length, flusher.scheduled]).toEqual([isAll ? 0 : 1, 0])
    writer.uncork(isAll)
    expect([written.length, flusher.scheduled]).toEqual([1, isAll ? 0 : 1])
    taken()
  }
  await Promise.resolve()
  await new Promise(setImmediate)
  expect(written.map(({ length }) => length)).toEqual([27, 27])
})

it('wakes a stream that waits for room when the large message before it is dropped', () => {
  const { link } = slowLink()
  const writer = writerTo(link)
  let isTold = false
  writer.streamFrame(FrameKind.streamItem, 1, new Uint8Array(1_000_000))
  writer.whenItemRoom(() => {
    isTold = true
  })
  expect(writer.hasItemRoom()).toBe(false)
  writer.drop(1)
  writer.flush()
  expect(isTold).toBe(true)
})

it('passes the buffer of a sent fragment on to other connections instead of keeping it', () => {
  const slabs = new Slabs()
  const [first, second] = [writerTo(slowLink().link, { slabs }), writerTo(slowLink().link, { slabs })]
  const queueLarge = (writer: typeof first) => {
    return writer.closeWith(writer.openFrame(FrameKind.reply, 1, 200_000), new Uint8Array(200_000))?.fragments ?? []
  }
  const sent = queueLarge(first)
  while (first.hasQueuedMessages) first.flush()
  expect(queueLarge(second).filter((fragment) => sent.includes(fragment))).toHaveLength(3)
})
