import { describe, expect, it } from 'vitest'
import { randomInt, seededRandom } from '../../../../src/base/random.ts'
import { Envelope } from '../../../../src/membership/net/envelope.ts'
import { encodeCompressed } from '../../../../src/membership/wire/compress.ts'
import { decodePacket } from '../../../../src/membership/wire/decode.ts'
import { encodeMessage, encodePushPull } from '../../../../src/membership/wire/encode.ts'
import { lzwDecode, lzwEncode } from '../../../../src/membership/wire/lzw.ts'
import { aliveSample, hex, nodeSample, toHex, vectors } from '../../../support/membership/wire.ts'

const plain = new Envelope('shop')
const packed = new Envelope('shop', undefined, true)
const list = encodePushPull({
  type: 'pushPull',
  join: false,
  nodes: Array.from({ length: 100 }, (_, i) => ({ ...nodeSample, name: `node-${i}` })),
  userState: new Uint8Array(),
})

describe('outgoing compression', () => {
  it('produces the bytes of the test vector', () => {
    const lzw = vectors.packets.find(({ name }) => name === 'lzw')!
    expect(toHex(encodeCompressed(hex(lzw.inner)))).toBe(lzw.packet)
  })

  it('shrinks a member list to less than half, and any receiver can decode the result', () => {
    expect(packed.wrapRequest(list).length).toBeLessThan(plain.wrapRequest(list).length / 2)
    expect(packed.wrapReply(list).length).toBeLessThan(plain.wrapReply(list).length / 2)
    expect(packed.wrapPacket(list).length).toBeLessThan(plain.wrapPacket(list).length / 2)
    const read = plain.streamDecoder('accepted').push(packed.wrapRequest(list))
    expect(read).toEqual(plain.streamDecoder('accepted').push(plain.wrapRequest(list)))
    const user = encodeMessage({ type: 'user', payload: new Uint8Array(600).fill(7) })
    const opened = plain.unwrapPacket(packed.wrapPacket(user))
    expect(opened.ok && decodePacket(opened.rest)).toEqual(decodePacket(user))
  })

  it('leaves small and incompressible messages unchanged', () => {
    const alive = encodeMessage(aliveSample)
    const random = seededRandom(1)
    const noise = Uint8Array.from({ length: 1_200 }, () => randomInt(random, 256))
    for (const message of [alive, noise]) expect(packed.wrapPacket(message)).toEqual(plain.wrapPacket(message))
  })
})

describe('decompression bombs', () => {
  it('on streams are limited to 64 times their size or 2 MiB, whichever is larger', () => {
    const bytes = (count: number) => encodeMessage({ type: 'user', payload: new Uint8Array(count) })
    const result = (count: number) => plain.streamDecoder('dialled').push(encodeCompressed(bytes(count)))
    expect(result(4 * 1024 * 1024)).toEqual({ done: true, drop: 'too-large' })
    expect(result(1_000_000)).not.toEqual({ done: true, drop: 'too-large' })
    expect(result(2_200_000)).toEqual({ done: true, drop: 'too-large' })
  })

  it('are rejected without allocating their output', () => {
    const bomb = lzwEncode(new Uint8Array(4 * 1024 * 1024))
    const before = process.memoryUsage().arrayBuffers
    expect(lzwDecode(bomb, 4 * 1024 * 1024 - 1)).toBe('too-large')
    expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(1024 * 1024)
  })
})
