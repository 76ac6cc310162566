import { describe, expect, it } from 'vitest'
import { DECODED_BYTES_MAX } from '../../../../src/base/msgpack-scan.ts'
import { MsgpackCodec, PlainCodec } from '../../../../src/rpc/codec/codec.ts'
import { remoteFailureFromPayload, remoteFailureToPayload } from '../../../../src/rpc/codec/remote-payload.ts'
import { SessionPair } from '../../../support/rpc/session-pair.ts'

/** Scaled-down limits, with which the same kinds of payload pass and fail in less time. */
const limits = { payloadBytesMax: 262_144, decodedBytesMax: DECODED_BYTES_MAX / 64 }
const empties = (count: number): unknown[] => Array.from({ length: count }, () => ({}))

function thrownBy(use: () => unknown): unknown {
  try {
    return use()
  } catch (error) {
    return error
  }
}

describe.each([
  ['plain', new PlainCodec(limits)],
  ['msgpack', new MsgpackCodec(limits)],
])('the limit on decoded memory in the codec %s', (_name, codec) => {
  it.each<[string, number, (i: number) => unknown]>([
    ['rows with a date', 13_000, (i) => ({ at: new Date(i * 1_000), v: i })],
    ['dates', 30_000, (i) => new Date(i * 1_000)],
    ['rows with fields that are undefined', 12_000, (i) => ({ a: i, b: undefined, c: undefined, d: undefined })],
    ['short binaries', 12_000, (i) => new Uint8Array(16).fill(i)],
    ['nothing at all', 80_000, () => undefined],
  ])('accepts a nearly full payload of %s', (_what, count, make) => {
    const bytes = codec.encode(
      Array.from({ length: count }, (_, i) => make(i)),
      'args',
    )
    expect(bytes.length).toBeGreaterThan(0.65 * limits.payloadBytesMax)
    expect(codec.decode(bytes)).toHaveLength(count)
  })

  it('is enforced by the sender, with an error that gives the limit and the fix', () => {
    expect(codec.encode(empties(25_000), 'args')).toHaveLength(25_003)
    const error = thrownBy(() => codec.encode(empties(75_000), 'args'))
    expect(error).toMatchObject({ name: 'ValueError', tooLarge: true })
    expect(String(error)).toMatch(
      /args has 75005 bytes that would take more than 3 MiB .* send less data per call, or use a stream of small chunks$/,
    )
  })

  it('drops only the data of an error, and keeps its name, message and code', () => {
    const failure = { name: 'StockError', message: 'too many', code: 'E_STOCK', data: empties(75_000) }
    const bytes = remoteFailureToPayload(codec, failure, 1_048_576)
    expect(remoteFailureFromPayload(codec, bytes)).toEqual({ name: 'StockError', message: 'too many', code: 'E_STOCK' })
  })
})

describe('a receiver with a lower limit on decoded memory than the sender', () => {
  const codec = new MsgpackCodec({ decodedBytesMax: 10_000 })

  it('refuses arguments with TOO_LARGE, not executed', () => {
    const pair = new SessionPair({ callee: { codec } })
    pair.handshake()
    const started = pair.start({ args: empties(1_000) })
    pair.deliver()
    pair.answer()
    expect(started.outcome).toMatchObject({ error: { code: 'TOO_LARGE', executed: 'no' } })
    expect([pair.arrived.length, pair.counters.get('refused-too-large')]).toEqual([0, 1])
  })

  it('fails a call with TOO_LARGE, executed yes, if the result exceeds it', () => {
    const pair = new SessionPair({ caller: { codec } })
    pair.handshake()
    const started = pair.start()
    pair.deliver()
    pair.arrived[0]?.settle({ ok: true, value: empties(1_000) })
    pair.answer()
    expect(started.outcome).toMatchObject({ error: { code: 'TOO_LARGE', executed: 'yes' } })
  })
})
