import { describe, expect, it } from 'vitest'
import { RpcError } from '../../../../src/base/errors.ts'
import { FRAGMENT_BYTES } from '../../../../src/rpc/channel/fragment-queue.ts'
import type { ReceivedItems } from '../../../../src/rpc/streams/received-items.ts'
import { ITEMS_WINDOW, windowFor } from '../../../../src/rpc/streams/stream-window.ts'
import { findInput } from '../../../../src/rpc/streams/user-streams.ts'
import { FrameKind, MORE_FLAG } from '../../../../src/rpc/wire/frame.ts'
import { creditBody, outcomeOf, SessionPair, type StartedCall } from '../../../support/rpc/session-pair.ts'

function readerOf({ outcome }: StartedCall): ReceivedItems {
  if (outcome === undefined || 'error' in outcome) throw new Error('the stream has not begun')
  return outcome.value as ReceivedItems
}

function connectedPair(options?: ConstructorParameters<typeof SessionPair>[0]): SessionPair {
  const pair = new SessionPair(options)
  pair.handshake()
  return pair
}

describe('a stream on a connection', () => {
  it('is limited in bytes too, so that a few large items fill the window', () => {
    const pair = connectedPair()
    const { taken } = pair.startStream()
    const { output } = taken.call
    let sent = 0
    while (output?.ready() === undefined && sent < 100) {
      output?.send(new Uint8Array(FRAGMENT_BYTES))
      pair.calleeLink.take()
      sent++
    }
    expect(sent * FRAGMENT_BYTES).toBeGreaterThanOrEqual(windowFor(0).bytes - FRAGMENT_BYTES)
    expect(sent * FRAGMENT_BYTES).toBeLessThanOrEqual(windowFor(0).bytes + FRAGMENT_BYTES)
  })

  it('gets a smaller initial window when the connection has many streams, down to a minimum', () => {
    expect([windowFor(0), windowFor(127), windowFor(1_000), windowFor(100_000)].map(({ bytes }) => bytes)).toEqual([
      131_072, 131_072, 67_041, 16_384,
    ])
  })

  it('delivers its error after the items that were queued before it', async () => {
    const pair = connectedPair()
    const { started, taken } = pair.startStream()
    pair.calleeLink.unsent = 1
    taken.call.output?.send(new Uint8Array(20_000))
    pair.answer()
    for (let i = 0; i < 3; i++) taken.call.output?.send(i)
    taken.settle({ ok: false, error: new RpcError('REMOTE', 'broken', { executed: 'yes' }) })
    pair.answer()
    pair.calleeLink.unsent = 0
    pair.callee.handleDrain()
    pair.answer()
    const items = readerOf(started)
    expect((await items.next()).value).toHaveLength(20_000)
    expect([await items.next(), await items.next(), await items.next()].map(({ value }) => value)).toEqual([0, 1, 2])
    await expect(items.next()).rejects.toMatchObject({ code: 'REMOTE' })
  })
})

describe('a fragmented request', () => {
  const long = { args: [new Uint8Array(5 * FRAGMENT_BYTES)] }
  /** Delivers a fragment, and its acknowledgement. */
  const exchange = (pair: SessionPair): void => {
    pair.deliver()
    pair.answer()
  }

  it('is overtaken by small requests, even for the same method', () => {
    const pair = connectedPair()
    pair.start(long)
    pair.deliver()
    pair.start()
    pair.deliver()
    pair.start()
    for (let i = 0; i < 6; i++) exchange(pair)
    expect(pair.arrived.map(({ call }) => call.args[0])).toEqual([1, 1, expect.any(Uint8Array)])
    // The spare buffer is released when no large message has arrived for a while.
    pair.callee.sweep(0)
    pair.callee.sweep(10_000)
    expect([pair.callee.state, pair.calleeMemory.received.taken]).toEqual(['serving', 0])
  })

  it('reports executed no if it is cancelled before its last fragment, and the callee discards it', () => {
    const pair = connectedPair()
    const whole = pair.start(long)
    const part = pair.start(long)
    pair.deliver()
    pair.deliver()
    pair.caller.abort(part.call)
    pair.caller.abort(whole.call)
    pair.deliver()
    expect([outcomeOf(whole), outcomeOf(part)]).toEqual(['CANCELLED no', 'CANCELLED no'])
    expect([pair.arrived.length, pair.calleeMemory.received.taken, pair.callerLink.pendingBytes]).toEqual([0, 0, 0])
  })

  it('reports executed no if the connection is lost before its last fragment, and maybe after it', () => {
    const pair = connectedPair()
    const call = pair.start(long)
    pair.deliver()
    const other = pair.start(long)
    for (let i = 0; i < 12 && pair.arrived.length < 1; i++) exchange(pair)
    pair.caller.handleClose(undefined)
    expect([outcomeOf(call), outcomeOf(other)]).toEqual(['CONNECTION_LOST maybe', 'CONNECTION_LOST no'])
  })

  it('is refused if it completes after going-away, although a later request was accepted', () => {
    const pair = connectedPair()
    const first = pair.start(long)
    pair.deliver()
    const second = pair.start()
    pair.deliver()
    pair.callee.goAway()
    pair.answer()
    expect([outcomeOf(first), outcomeOf(second)]).toEqual(['pending', 'pending'])
    for (let i = 0; i < 6; i++) exchange(pair)
    pair.answer()
    expect([outcomeOf(first), outcomeOf(second)]).toEqual(['UNAVAILABLE no', 'pending'])
  })
})

describe('a fragmented reply', () => {
  it('is dropped on both sides when its call is cancelled', () => {
    const pair = connectedPair()
    const call = pair.start()
    pair.deliver()
    pair.arrived[0]?.settle({ ok: true, value: new Uint8Array(5 * FRAGMENT_BYTES) })
    pair.answer()
    expect(pair.callerMemory.received.taken).toBeGreaterThan(0)
    pair.caller.abort(call.call)
    pair.answer()
    expect([pair.callerMemory.received.taken, pair.counters.get('late-piece')]).toEqual([0, 1])
    pair.deliver()
    expect(pair.calleeLink.pendingBytes).toBe(0)
  })
})

describe('a peer of a later version', () => {
  it('may send unknown frame kinds, which both sides skip', () => {
    const pair = connectedPair()
    for (const kind of [98, 99, 98 | MORE_FLAG]) {
      pair.forge(kind, 5, new Uint8Array(3))
      pair.forgeAnswer(kind, 5, new Uint8Array(3))
    }
    expect([pair.caller.state, pair.callee.state, pair.counters.get('unknown-frame')]).toEqual(['ready', 'serving', 6])
  })
})

describe('a hostile caller', () => {
  const fragment = new Uint8Array(2_000)

  it.each<[string, string, (pair: SessionPair) => void]>([
    ['a tiny fragment', 'piece-too-small', (pair) => pair.forge(FrameKind.request | MORE_FLAG, 9, new Uint8Array(10))],
    [
      'too many messages at once',
      'too-many-messages',
      (pair) => {
        for (let id = 1; id < 30; id++) pair.forge(FrameKind.request | MORE_FLAG, id, fragment)
      },
    ],
    [
      'an endless message',
      'message-too-large',
      (pair) => {
        for (let i = 0; i < 300; i++) pair.forge(FrameKind.request | MORE_FLAG, 1, new Uint8Array(60_000))
      },
    ],
    ['credit that overflows', 'credit-overflow', (pair) => pair.forge(FrameKind.streamCredit, 1, creditBody(2e6, 1))],
    ['malformed credit', 'bad-credit', (pair) => pair.forge(FrameKind.streamCredit, 1, new Uint8Array(3))],
    [
      'an item beyond its credit',
      'item-beyond-credit',
      (pair) => pair.forge(FrameKind.streamItem, 1, new Uint8Array([1])),
    ],
  ])('is told the reason and disconnected for %s', (_what, reason, attack) => {
    const pair = connectedPair()
    const input = findInput([(async function* () {})()])
    const { started, taken } = pair.startStream({ args: input?.others ?? [], input })
    attack(pair)
    expect([pair.callee.state, pair.counters.get(reason)]).toEqual(['refused', 1])
    pair.answer()
    pair.caller.handleClose(undefined)
    expect(started.outcome).toMatchObject({ error: { message: expect.stringContaining(reason) } })
    pair.callee.handleClose(undefined)
    expect([taken.cancelled, pair.calleeMemory.received.taken]).toEqual([['caller-lost'], 0])
  })

  it('is disconnected when its input exceeds the memory budget', () => {
    const pair = connectedPair({ calleeLimits: { receivedBytesMax: 100_000 } })
    for (let i = 0; i < 60; i++) pair.forge(FrameKind.request | MORE_FLAG, 1, fragment)
    expect([pair.callee.state, pair.counters.get('too-many-bytes-held')]).toEqual(['refused', 1])
  })

  it('has its frames for unknown streams counted and dropped', () => {
    const pair = connectedPair()
    pair.forge(FrameKind.streamItem, 7, new Uint8Array([1]))
    pair.forge(FrameKind.streamEnd, 7)
    pair.forge(FrameKind.streamCredit, 7, creditBody(1, 1))
    pair.forge(FrameKind.streamItem | MORE_FLAG, 7, fragment)
    pair.forge(FrameKind.cancel, 7)
    expect([pair.callee.state, pair.calleeMemory.received.taken]).toEqual(['serving', 0])
    expect(pair.counters.snapshot()).toMatchObject({ 'late-item': 2, 'late-credit': 1, 'late-piece': 1 })
  })

  it('cannot open more than streamsMax streams', () => {
    const pair = connectedPair({ calleeLimits: { streamsMax: 2 } })
    const calls = [1, 2, 3].map(() => pair.start({ stream: true }))
    pair.deliver()
    pair.answer()
    expect(calls.map(outcomeOf)).toEqual(['pending', 'pending', 'OVERLOADED no'])
  })
})

describe('a hostile callee', () => {
  it.each<[string, string, (pair: SessionPair, id: number) => void]>([
    [
      'items beyond their credit',
      'item-beyond-credit',
      (pair, id) => {
        for (let i = 0; i <= ITEMS_WINDOW; i++) pair.forgeAnswer(FrameKind.streamItem, id, new Uint8Array([1]))
      },
    ],
    ['malformed credit', 'bad-credit', (pair, id) => pair.forgeAnswer(FrameKind.streamCredit, id)],
    [
      'a tiny fragment',
      'piece-too-small',
      (pair, id) => pair.forgeAnswer(FrameKind.reply | MORE_FLAG, id, new Uint8Array(9)),
    ],
  ])('is disconnected for %s', (_what, reason, attack) => {
    const pair = connectedPair()
    const { started } = pair.startStream()
    attack(pair, started.call.id)
    expect([pair.caller.state, pair.counters.get(reason)]).toEqual(['ending', 1])
  })

  it('cannot make the caller buffer fragments for unknown calls', () => {
    const pair = connectedPair()
    for (let id = 50; id < 90; id++) pair.forgeAnswer(FrameKind.reply | MORE_FLAG, id, new Uint8Array(2_000))
    expect([pair.caller.state, pair.callerMemory.received.taken]).toEqual(['ready', 0])
  })

  it('fails only one stream by answering it with a value or an undecodable item', async () => {
    const pair = connectedPair()
    const { started: first } = pair.startStream()
    pair.forgeAnswer(FrameKind.reply, first.call.id, new Uint8Array([1]))
    const { started: second } = pair.startStream()
    pair.forgeAnswer(FrameKind.streamItem, second.call.id, new Uint8Array([0xc1]))
    expect([outcomeOf(first), outcomeOf(second), pair.caller.state]).toEqual(['REMOTE yes', 'REMOTE yes', 'ready'])
  })
})
