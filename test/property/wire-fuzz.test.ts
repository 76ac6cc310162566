/**
 * Round-trip properties of the wire format, and bounds on the cost of a packet. Malformed input is fuzzed in
 * `test/fuzz`.
 */
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { concatBytes } from '../../src/base/bytes.ts'
import { encodeCompound } from '../../src/membership/wire/compound.ts'
import { decodePacket } from '../../src/membership/wire/decode.ts'
import { encodeMessage, encodePushPull } from '../../src/membership/wire/encode.ts'
import { StreamDecoder } from '../../src/membership/wire/stream.ts'
import { compressed, hex, withCrc } from '../support/membership/wire.ts'
import { packetMessage, pushPull } from '../support/membership/wire-arbitraries.ts'

describe('any push/pull', () => {
  test('round-trips when split at any offset, with or without compression', async () => {
    await fc.assert(
      fc.property(pushPull, fc.boolean(), fc.nat(), (message, isCompressed, where) => {
        const plain = encodePushPull(message)
        const bytes = isCompressed ? compressed(plain) : plain
        const split = where % bytes.length
        const decoder = new StreamDecoder({ maxBytes: 100_000, maxNodes: 10 })
        expect(decoder.push(bytes.subarray(0, split))).toEqual({ done: false })
        expect(decoder.push(bytes.subarray(split))).toEqual({ done: true, message, drops: [] })
      }),
      { numRuns: 40 },
    )
  })
})

describe('any packet', () => {
  test('decodes to its messages in order through any combination of compound, compression and checksum', async () => {
    await fc.assert(
      fc.property(fc.array(packetMessage, { minLength: 1, maxLength: 12 }), (messages) => {
        const compound = encodeCompound(messages.map(encodeMessage))
        for (const packet of [compound, withCrc(compound), compressed(compound), withCrc(compressed(compound))])
          expect(decodePacket(packet)).toEqual({ messages, drops: [] })
      }),
      { numRuns: 40 },
    )
  })
})

test('a worst-case packet decodes to a bounded number of parts and bytes', () => {
  const user = (length: number): Uint8Array => concatBytes([hex('08'), new Uint8Array(length)])
  const bomb = compressed(user(65_000))
  const unfinished = bomb.subarray(0, bomb.length - 3)
  const fill = (part: Uint8Array): Uint8Array =>
    encodeCompound(new Array<Uint8Array>(Math.min(255, Math.floor(60_000 / part.length))).fill(part))
  const nestedCompounds = fill(fill(fill(hex('07ff'))))
  const worst = [fill(bomb), fill(unfinished), compressed(fill(bomb)), nestedCompounds, fill(hex(''))]
  for (const packet of worst) {
    const { messages, drops } = decodePacket(packet)
    expect(drops.length + messages.length).toBeLessThan(100_000)
    expect(
      messages.reduce((sum, message) => sum + (message.type === 'user' ? message.payload.length : 0), 0),
    ).toBeLessThan(65_536)
  }
})

test('only the first eight compressed parts of a packet are decompressed', () => {
  const part = compressed(encodeMessage({ type: 'nack', seqNo: 1 }))
  const { messages, drops } = decodePacket(encodeCompound(new Array<Uint8Array>(20).fill(part)))
  expect(messages).toHaveLength(8)
  expect(drops).toEqual(new Array(12).fill('too-large'))
})
