import { describe, expect, it } from 'vitest'
import { MsgpackCodec, PlainCodec } from '../../../../src/rpc/codec/codec.js'
import { outcomeOf, SessionPair } from '../../../support/rpc/session-pair.js'

/** A session that has completed its handshake. */
function connected(): SessionPair {
  const pair = new SessionPair()
  pair.handshake()
  return pair
}

describe('an incoming request', () => {
  it('with more than 255 arguments is refused, and the connection stays open', () => {
    const pair = connected()
    const calls = [256, 115_000, 255].map((count) => pair.start({ args: new Array(count).fill(1) }))
    pair.deliver()
    pair.answer()
    expect(calls.map(outcomeOf)).toEqual(['INVALID_ARGUMENT no', 'INVALID_ARGUMENT no', 'pending'])
    expect(calls[0]?.outcome).toMatchObject({ error: { message: expect.stringMatching(/255 arguments, got 256/) } })
    expect(pair.arrived.map(({ call }) => call.args.length)).toEqual([255])
  })

  it('may have the longest timeout of a timer, even if it is a one-way call', () => {
    const pair = connected()
    for (const cast of [false, true]) pair.start({ cast, deadlineAt: 2 ** 31 + 5 })
    pair.start({ cast: true, deadlineAt: 20_000 })
    pair.deliver(1_000)
    expect(pair.arrived.map(({ call }) => call.deadlineAt - 1_000)).toEqual([2 ** 31 - 1, 2 ** 31 - 1, 20_000])
  })

  it('cannot be one-way if it has a stream, because nobody could end the stream', () => {
    const pair = connected()
    pair.start({ cast: true, stream: true })
    pair.start()
    pair.deliver()
    expect(pair.arrived.map(({ call }) => call.cast)).toEqual([false])
    expect([pair.callee.stats().running, pair.counters.get('refused-invalid-argument')]).toEqual([1, 1])
  })
})

describe('large arguments', () => {
  it.each([
    ['plain', new PlainCodec()],
    ['msgpack', new MsgpackCodec()],
  ])(
    'count against the memory budget at their decoded size until their calls settle, with the codec %s',
    (_name, codec) => {
      const pair = new SessionPair({ callee: { codec }, calleeLimits: { decodedBytesNodeMax: 2_000_000 } })
      const { decoded } = pair.calleeMemory
      pair.handshake()
      const ask = (args: readonly unknown[]) => {
        const started = pair.start({ args })
        pair.deliver()
        pair.answer()
        return outcomeOf(started)
      }
      // Each value takes one byte on the wire.
      const empties = [new Array(10_000).fill({})]
      expect([1, 2, 3].map(() => ask(empties))).toEqual(['pending', 'pending', 'OVERLOADED no'])
      expect(ask(['short'])).toBe('pending')
      pair.arrived[0]?.settle({ ok: true, value: 1 })
      expect(ask(empties)).toBe('pending')
      pair.callee.handleClose(undefined)
      expect(decoded.taken).toBeGreaterThan(1_000_000)
      for (const { settle } of pair.arrived) settle({ ok: true, value: 1 })
      expect(decoded.taken).toBe(0)
    },
  )
})
