import { describe, expect, it } from 'vitest'
import {
  FRAGMENT_BYTES,
  OPEN_MESSAGES_MAX,
  UNFRAGMENTED_BYTES_MAX,
} from '../../../../src/rpc/channel/fragment-queue.ts'
import { Reassembly } from '../../../../src/rpc/channel/reassembly.ts'
import { PlainCodec } from '../../../../src/rpc/codec/codec.ts'
import { FrameKind, FrameReader, MORE_FLAG } from '../../../../src/rpc/wire/frame.ts'
import { ByteBudget } from '../../../../src/rpc/wire/memory.ts'
import { ReceiveSlabs } from '../../../../src/rpc/wire/slabs.ts'
import { ManualLink, writerTo } from '../../../support/rpc/session-pair.ts'

const span = (bytes: Uint8Array) => ({ bytes, start: 0, end: bytes.length })
const filled = (length: number, value = 1): Uint8Array => new Uint8Array(length).fill(value)

/** Creates a writer. `flush` returns the frames sent, as "kind id size". */
function sender() {
  const link = new ManualLink()
  const writer = writerTo(link, { flusher: link.flusher })
  const flush = (): string[] => {
    writer.scheduleFlush(false)
    const frames: string[] = []
    const reader = new FrameReader(
      {
        handleFrame(kind, id, body) {
          frames.push(`${kind & ~MORE_FLAG}${kind >= MORE_FLAG ? '+' : ''} ${id} ${body.end - body.start}`)
          return true
        },
      },
      1e9,
    )
    const bytes = link.take()
    reader.push(bytes, bytes.length)
    return frames
  }
  const send = (id: number, length: number) =>
    writer.closeWith(writer.openFrame(FrameKind.reply, id, length), filled(length))
  /** Makes the link apply backpressure until `drain`. */
  const fill = (): void => {
    link.unsent = 1
    send(99, 20_000)
    flush()
  }
  const drain = (): void => {
    link.unsent = 0
    writer.handleDrain(0)
  }
  return { writer, link, flush, send, fill, drain }
}

describe('a large message', () => {
  it('is sent one fragment per flush, and small frames of later calls overtake its next fragment', () => {
    const { flush, send } = sender()
    const long = send(1, 2.5 * FRAGMENT_BYTES)
    send(2, 10)
    expect(flush()).toEqual(['4 2 10', `4+ 1 ${FRAGMENT_BYTES}`])
    send(3, 20)
    expect(flush()).toEqual(['4 3 20', `4+ 1 ${FRAGMENT_BYTES}`])
    expect(long?.isSent).toBe(false)
    expect(flush()).toEqual([`4 1 ${FRAGMENT_BYTES / 2}`])
    expect(long?.isSent).toBe(true)
    expect(flush()).toEqual([])
  })

  it('reuses the buffer of a fragment that was already sent', () => {
    const { flush, send } = sender()
    const first = send(1, 3 * FRAGMENT_BYTES)?.fragments[0]?.buffer
    while (flush().length > 0);
    expect(first).toBeDefined()
    expect(send(2, 3 * FRAGMENT_BYTES)?.fragments.map(({ buffer }) => buffer)).toContain(first)
  })

  it('is interleaved round-robin with at most three other large messages', () => {
    const { flush, send } = sender()
    for (let id = 1; id <= OPEN_MESSAGES_MAX + 1; id++) send(id, 3 * FRAGMENT_BYTES)
    const order: string[] = []
    for (let frames = flush(); frames.length > 0; frames = flush()) order.push(...frames)
    expect(order.slice(0, 8).map((frame) => frame.split(' ')[1])).toEqual(['1', '2', '3', '4', '1', '2', '3', '4'])
    const begins = order.findIndex((frame) => frame.startsWith('4+ 5'))
    expect(begins).toBeGreaterThan(order.findIndex((frame) => frame.startsWith('4 ')))
    expect(order.length).toBe(15)
  })

  it('is fragmented only above 128 KiB', () => {
    const { flush, send } = sender()
    expect(send(1, UNFRAGMENTED_BYTES_MAX)).toBeUndefined()
    expect(flush()).toEqual([`4 1 ${UNFRAGMENTED_BYTES_MAX}`])
    expect(send(2, UNFRAGMENTED_BYTES_MAX + 1)).toBeDefined()
  })

  it('can be dropped, and drop reports whether the peer has part of it', () => {
    const { writer, flush, send } = sender()
    send(1, 3 * FRAGMENT_BYTES)
    send(2, 3 * FRAGMENT_BYTES)
    flush()
    expect([writer.drop(1), writer.drop(2), writer.drop(3)]).toEqual([true, false, false])
    expect([writer.hasQueuedMessages, writer.unsentBytes(), flush()]).toEqual([false, 0, []])
  })
})

describe('a large payload whose buffer the codec hands over', () => {
  it('is queued without a copy, survives later encodes, and its buffer is reused afterwards', () => {
    const codec = new PlainCodec()
    const link = new ManualLink()
    const writer = writerTo(link, { codec, flusher: link.flusher })
    const encode = (fill: number) => codec.encode(filled(3 * FRAGMENT_BYTES, fill), 'result')
    const write = (id: number, payload: Uint8Array) =>
      writer.closeWith(writer.openFrame(FrameKind.reply, id, payload.length), payload)
    const one = encode(1)
    const waiting = write(1, one)
    // The rest is not split in advance, because hundreds of views would live until the last one is sent.
    expect([waiting?.fragments.length, waiting?.rest.buffer === one.buffer]).toEqual([1, true])
    const two = encode(2)
    write(2, two)
    expect(two.buffer === one.buffer).toBe(false)

    const bodies = new Map<number, Buffer>()
    while (writer.hasQueuedMessages) {
      writer.scheduleFlush(false)
      const bytes = link.take()
      const reader = new FrameReader(
        {
          handleFrame(_kind, id, { bytes: from, start, end }) {
            bodies.set(id, Buffer.concat([bodies.get(id) ?? Buffer.alloc(0), from.subarray(start, end)]))
            return true
          },
        },
        1e9,
      )
      reader.push(bytes, bytes.length)
    }
    for (const id of [1, 2])
      expect(Buffer.compare(codec.decode(bodies.get(id) as Buffer) as Uint8Array, filled(3 * FRAGMENT_BYTES, id))).toBe(
        0,
      )
    expect([one.buffer, two.buffer]).toContain(encode(3).buffer)
  })
})

describe('stream items', () => {
  it('are sent directly without backpressure, and keep their order within a call with it', () => {
    const { writer, flush, fill, drain } = sender()
    const item = (id: number, length: number) => writer.streamFrame(FrameKind.streamItem, id, filled(length))
    item(1, 10)
    expect(flush()).toEqual(['7 1 10'])
    fill()
    item(1, 20)
    drain()
    item(1, 30)
    item(2, 40)
    expect(flush()).toEqual(['7 2 40', '7 1 20', '7 1 30'])
  })

  it('of one stream do not starve another stream', () => {
    const { writer, flush, fill, drain } = sender()
    fill()
    for (let i = 0; i < 40; i++) writer.streamFrame(FrameKind.streamItem, 1, filled(FRAGMENT_BYTES / 4))
    writer.streamFrame(FrameKind.streamItem, 2, filled(100))
    drain()
    const first = flush()
    const second = flush()
    expect(first).toEqual(Array.from({ length: 4 }, () => `7 1 ${FRAGMENT_BYTES / 4}`))
    expect(second[0]).toBe('7 2 100')
  })

  it('are not requested while 256 KiB are queued', () => {
    const { writer, flush, fill, drain } = sender()
    let told = 0
    fill()
    while (writer.hasItemRoom()) writer.streamFrame(FrameKind.streamItem, 1, filled(FRAGMENT_BYTES))
    writer.whenItemRoom(() => told++)
    drain()
    expect([writer.unsentBytes(), told]).toEqual([4 * FRAGMENT_BYTES, 0])
    flush()
    expect(told).toBe(1)
  })
})

describe('received fragments', () => {
  const reassembly = (frameBytesMax = 1_000_000, bytesMax = 10_000_000) => {
    const budget = new ByteBudget(bytesMax)
    const parts = new Reassembly({ frameBytesMax, budget, slabs: new ReceiveSlabs() })
    const add = (id: number, bytes: Uint8Array, kind = FrameKind.request as number) =>
      parts.handle(kind | MORE_FLAG, id, span(bytes), () => true)
    const finish = (id: number, bytes: Uint8Array, kind = FrameKind.request as number) =>
      parts.handle(kind, id, span(bytes), () => true)
    return { parts, budget, add, finish }
  }

  it('are reassembled separately for each kind and call ID', () => {
    const { parts, budget, add, finish } = reassembly()
    add(1, filled(2_000, 1))
    add(1, filled(2_000, 2), FrameKind.streamItem)
    add(2, filled(2_000, 3))
    add(1, filled(1_500, 4))
    // Each buffer has room for four fragments of the size of its first one.
    expect(budget.taken).toBe(3 * 8_000)
    const whole = finish(1, filled(1, 5))
    if (typeof whole !== 'object') throw new Error(String(whole))
    const bytes = whole.bytes.subarray(whole.start, whole.end)
    expect([bytes.length, bytes[0], bytes[2_000], bytes[3_500]]).toEqual([3_501, 1, 4, 5])
    // The buffer of the finished message is kept for the next message.
    expect(budget.taken).toBe(3 * 8_000)
    parts.sweep(0)
    parts.sweep(10_000)
    expect(budget.taken).toBe(2 * 8_000)
  })

  it('do not affect an unfragmented frame of another call', () => {
    const { add, finish } = reassembly()
    add(1, filled(2_000))
    const body = filled(3)
    expect(finish(2, body)).toEqual(span(body))
  })

  it('count toward the budget of the node, and are released with their connection', () => {
    const node = new ByteBudget(20_000)
    const one = new Reassembly({ frameBytesMax: 1e6, budget: new ByteBudget(1e6, node), slabs: new ReceiveSlabs() })
    const other = new Reassembly({ frameBytesMax: 1e6, budget: new ByteBudget(1e6, node), slabs: new ReceiveSlabs() })
    const add = (to: Reassembly) => to.handle(FrameKind.reply | MORE_FLAG, 1, span(filled(3_000)), () => true)
    expect([add(one), add(other)]).toEqual([undefined, 'too-many-bytes-held'])
    one.clear()
    expect([node.taken, add(other)]).toEqual([0, undefined])
    other.drop(1)
    expect([node.taken, other.size]).toEqual([0, 0])
  })
})
