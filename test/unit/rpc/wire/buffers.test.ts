/** Buffers and URLs keep their type, except that versions without those extensions get Uint8Arrays and strings. */
import { expect, it } from 'vitest'
import { RpcError } from '../../../../src/base/errors.js'
import { MsgpackCodec, PayloadError, PlainCodec } from '../../../../src/rpc/codec/codec.js'
import type { ReceivedItems } from '../../../../src/rpc/streams/received-items.js'
import { Feature, OWN_FEATURES } from '../../../../src/rpc/wire/frame.js'
import { oldHello, oldWelcome, outcomeOf, SessionPair } from '../../../support/rpc/session-pair.js'

const LENGTHS = [3, 16, 300, 200_000]

interface Files {
  readonly buffer: Uint8Array
  readonly array: Uint8Array
}

const filesOf = (length: number): Files => ({ buffer: Buffer.alloc(length, 5), array: new Uint8Array(length).fill(6) })

/** Summarizes each value as its class name and the sum of its bytes. */
function summary(files: unknown): unknown[] {
  return Object.values(files as Files).flatMap((bytes: Uint8Array) => [
    bytes.constructor.name,
    bytes.reduce((sum, byte) => sum + byte, 0),
  ])
}

/** Creates a pair in which each side believes that its peer has these features. */
function pairWith(features: number | undefined): SessionPair {
  const pair = new SessionPair()
  if (features === undefined) pair.handshake()
  else {
    pair.caller.handleOpen()
    pair.callerLink.take()
    pair.sendToCallee(oldHello(features))
    pair.calleeLink.take()
    pair.answer(oldWelcome(features))
  }
  return pair
}

function move(pair: SessionPair): void {
  for (let i = 0; i < 8; i++) {
    pair.deliver()
    pair.answer()
  }
}

it.each([
  ['this version', undefined, 'Buffer'],
  ['an earlier one', OWN_FEATURES & ~Feature.buffers, 'Uint8Array'],
])('arguments, results, items and error data have the right binary type with %s', async (_other, features, name) => {
  const pair = pairWith(features)
  for (const length of LENGTHS) {
    const files = filesOf(length)
    const expected = [name, 5 * length, 'Uint8Array', 6 * length]
    const started = pair.start({ args: [files] })
    move(pair)
    const arrived = pair.arrived.at(-1)
    expect(summary(arrived?.call.args[0])).toEqual(expected)
    arrived?.settle({ ok: true, value: files })
    move(pair)
    expect(summary((started.outcome as { value: unknown }).value)).toEqual(expected)

    const stream = pair.startStream()
    stream.taken.call.output?.send(files)
    const remote = { name: 'Error', message: 'broken', data: files }
    stream.taken.settle({ ok: false, error: new RpcError('REMOTE', 'broken', { executed: 'yes', remote }) })
    move(pair)
    const items = (stream.started.outcome as { value: ReceivedItems }).value
    expect(summary((await items.next()).value)).toEqual(expected)
    const error = await items.next().catch((caught: unknown) => caught as RpcError)
    expect(summary((error as RpcError).remote?.data)).toEqual(expected)
  }
})

it.each([new MsgpackCodec(), new PlainCodec()])(
  'Buffers and URLs are encoded for earlier versions as Uint8Arrays and strings',
  (codec) => {
    for (const length of [0, ...LENGTHS]) {
      const { buffer, array } = filesOf(length)
      const encoded = (bytes: Uint8Array): Buffer =>
        Buffer.from(codec.encode([new Map([[127, bytes]]), { array }], 'v'))
      const plain = encoded(new Uint8Array(buffer))
      expect(plain.equals(encoded(buffer))).toBe(false)
      expect(plain.equals(codec.forEarlier(encoded(buffer)))).toBe(true)
      expect(plain.equals(codec.forEarlier(plain))).toBe(true)
    }
    const text = Buffer.from(codec.encode(['http://a.example/~b'], 'v'))
    expect(text.equals(codec.forEarlier(codec.encode([new URL('http://a.example/~b')], 'v')))).toBe(true)
  },
)

it.each([new MsgpackCodec(), new PlainCodec()])(
  'a payload without a Buffer or URL is sent to earlier versions unchanged',
  (codec) => {
    for (const value of [
      [],
      '~',
      126,
      127,
      new Uint8Array(300).fill(127),
      new Map([[127, '~'.repeat(126)]]),
      [1n, { '~': -0 }],
    ]) {
      const encoded = codec.encode([value], 'v')
      expect(codec.forEarlier(encoded)).toBe(encoded)
    }
  },
)

it('a payload that cannot be converted for an earlier version fails only its own call', () => {
  const pair = pairWith(OWN_FEATURES & ~Feature.buffers)
  const colliding = new Set(Array.from({ length: 6_000 }, (_, i) => BigInt(i) << 64n))
  const refused = pair.start({ args: [Buffer.of(1), colliding] })
  move(pair)
  expect(outcomeOf(refused)).toBe('TOO_LARGE no')
  for (const [value, outcome] of [
    [colliding, 'TOO_LARGE yes'],
    [1, 'ok'],
  ]) {
    const started = pair.start()
    move(pair)
    pair.arrived.at(-1)?.settle({ ok: true, value: [Buffer.of(1), value] })
    move(pair)
    expect(outcomeOf(started)).toBe(outcome)
  }
})

it.each([new MsgpackCodec(), new PlainCodec()])('a URL extension with an invalid URL is refused', (codec) => {
  const bytes = Buffer.from(codec.encode([new URL('http://a.example')], 'v'))
  bytes.write('//', bytes.indexOf('http'))
  expect(() => codec.decode(bytes)).toThrow(PayloadError)
})

it.each([new MsgpackCodec(), new PlainCodec()])('a decoded Buffer shares no memory with the input', (codec) => {
  const encoded = codec.encode([Buffer.of(1, 2, 3)], 'v')
  const packet = Buffer.alloc(100_000)
  packet.set(encoded)
  const [received] = codec.decode(packet.subarray(0, encoded.length)) as [Buffer]
  packet.fill(0)
  expect([received.buffer.byteLength, ...received]).toEqual([3, 1, 2, 3])
})
