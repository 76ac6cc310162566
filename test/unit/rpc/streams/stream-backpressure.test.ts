/** Tests streams of large items on one connection: how many bytes are queued, and the order in which they send. */
import { describe, expect, it } from 'vitest'
import { UNLIMITED_SHARE } from '../../../../src/rpc/channel/fair-share.ts'
import { FRAGMENT_BYTES } from '../../../../src/rpc/channel/fragment-queue.ts'
import type { Link } from '../../../../src/rpc/channel/socket.ts'
import { MsgpackCodec } from '../../../../src/rpc/codec/codec.ts'
import { ItemPump } from '../../../../src/rpc/streams/item-pump.ts'
import { ItemSender } from '../../../../src/rpc/streams/item-sender.ts'
import { writerTo } from '../../../support/rpc/session-pair.ts'

/** The queue size at which streams stop producing items. */
const ROOM_BYTES = 4 * FRAGMENT_BYTES
const ITEM_BYTES = ROOM_BYTES + FRAGMENT_BYTES

/** Lets pending promises settle. */
const settle = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

/** A link that applies backpressure after each write. */
class SlowLink implements Link {
  #unsent = 0
  write(bytes: Uint8Array): void {
    this.#unsent += bytes.length
  }
  taken(): void {
    this.#unsent = 0
  }
  unsentBytes = (): number => this.#unsent
  needsDrain = (): boolean => this.#unsent > 0
  sentBytes = (): number => 0
  receivedBytes = (): number => 0
  remoteAddress = (): string => '127.0.0.1:1'
  pauseReading(): void {}
  resumeReading(): void {}
  end(): void {}
  destroy(): void {}
}

class Connection {
  readonly #link = new SlowLink()
  readonly #writer = writerTo(this.#link)
  /** The IDs of the streams whose items were produced, in order. */
  readonly drawn: number[] = []
  readonly sent: number[] = []
  readonly #codec = new MsgpackCodec()

  /** Starts an endless stream with ample credit. Its generator awaits `pause` before each item. */
  stream(id: number, pause: () => Promise<void> | undefined = () => undefined): ItemSender {
    const { drawn, sent } = this
    const onWritten = (): void => {
      sent.push(id)
      this.#writer.scheduleFlush(true)
    }
    const frameBytesMax = 2 * ITEM_BYTES
    const sender = new ItemSender({
      id,
      outlet: this.#writer,
      codec: this.#codec,
      frameBytesMax,
      onWritten,
      share: UNLIMITED_SHARE,
    })
    sender.grant({ items: 100, bytes: 100 * ITEM_BYTES })
    async function* items(): AsyncGenerator<Uint8Array> {
      for (;;) {
        await pause()
        drawn.push(id)
        yield new Uint8Array(ITEM_BYTES)
      }
    }
    void new ItemPump({ iterator: items(), sink: sender }).run()
    return sender
  }

  /** Drains the link until `isOver`. Returns the largest size that the queue reached. */
  async drainUntil(isOver: () => boolean): Promise<number> {
    let most = 0
    while (!isOver()) {
      await settle()
      most = Math.max(most, this.#writer.unsentBytes() - this.#link.unsentBytes())
      this.#link.taken()
      this.#writer.handleDrain(0)
    }
    return most
  }
}

describe('many streams of large items on one connection', () => {
  const ids = Array.from({ length: 30 }, (_, i) => i + 1)

  it('exceed the queue limit by at most one item', async () => {
    const connection = new Connection()
    for (const id of ids) connection.stream(id)
    const most = await connection.drainUntil(() => connection.sent.length > 2 * ids.length)
    expect(most).toBeGreaterThanOrEqual(ITEM_BYTES)
    expect(most).toBeLessThan(ROOM_BYTES + ITEM_BYTES + FRAGMENT_BYTES)
  })

  it('send round-robin, and each produces at most one item in advance', async () => {
    const connection = new Connection()
    for (const id of ids) connection.stream(id)
    await connection.drainUntil(() => connection.sent.length >= 3 * ids.length)
    // The first stream sends twice, because it asked for more before the others had produced anything.
    expect(connection.sent.slice(1, 3 * ids.length)).toEqual([...ids, ...ids, ...ids].slice(0, -1))
    expect(connection.drawn.length - connection.sent.length).toBeLessThanOrEqual(ids.length)
  })

  it('are not blocked by a stream that has nothing to send or is closed', async () => {
    const connection = new Connection()
    let isSilent = false
    connection.stream(1)
    connection.stream(2, () => (isSilent ? new Promise(() => {}) : undefined))
    const gone = connection.stream(3)
    connection.stream(4)
    await settle()
    isSilent = true
    gone.close()
    await connection.drainUntil(() => connection.sent.length >= 9)
    expect(connection.sent.slice(0, 9)).toEqual([1, 1, 2, 4, 1, 4, 1, 4, 1])
  })
})
