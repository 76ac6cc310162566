/** Buffers and URLs keep their type. */
import { expect, it } from 'vitest'
import { RpcError } from '../../../../src/base/errors.ts'
import { MsgpackCodec, PayloadError, PlainCodec } from '../../../../src/rpc/codec/codec.ts'
import type { ReceivedItems } from '../../../../src/rpc/streams/received-items.ts'
import { SessionPair } from '../../../support/rpc/session-pair.ts'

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

function move(pair: SessionPair): void {
  for (let i = 0; i < 8; i++) {
    pair.deliver()
    pair.answer()
  }
}

it('arguments, results, items and error data keep their binary type', async () => {
  const pair = new SessionPair()
  pair.handshake()
  for (const length of LENGTHS) {
    const files = filesOf(length)
    const expected = ['Buffer', 5 * length, 'Uint8Array', 6 * length]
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
