import { describe, expect, it } from 'vitest'
import { MsgpackCodec, PlainCodec } from '../../../../src/rpc/codec/codec.ts'
import { outcomeOf, SessionPair } from '../../../support/rpc/session-pair.ts'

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
  ])('have their decoded size noted on the call, with the codec %s', (_name, codec) => {
    const pair = new SessionPair({ callee: { codec } })
    pair.handshake()
    // Each value takes one byte on the wire.
    for (const args of [[new Array(10_000).fill({})], ['short']]) pair.start({ args })
    pair.deliver()
    const [large, small] = pair.arrived.map(({ call }) => call.argumentBytes)
    expect(large).toBeGreaterThan(700_000)
    expect(small).toBe(0)
  })
})
