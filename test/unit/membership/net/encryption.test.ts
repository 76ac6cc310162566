import { describe, expect, test } from 'vitest'
import { concatBytes, EMPTY_BYTES, utf8Encode } from '../../../../src/base/bytes.ts'
import { GossipCipher } from '../../../../src/membership/net/cipher.ts'
import { Envelope } from '../../../../src/membership/net/envelope.ts'
import { Keyring } from '../../../../src/membership/net/keyring.ts'
import { decodePacket } from '../../../../src/membership/wire/decode.ts'
import { encodePushPull, encodeStreamUser } from '../../../../src/membership/wire/encode.ts'
import { EncryptedStreamReader, encryptedHeader, streamAad } from '../../../../src/membership/wire/encryption.ts'
import { stripLabel } from '../../../../src/membership/wire/label.ts'
import {
  base64,
  encryptedEnvelope,
  feedStream,
  KEY_A,
  KEY_B,
  KEY_C,
  envelopeOf as seal,
} from '../../../support/membership/gossip-encryption.ts'
import { compressed, hex, pushPullSample, toHex, typed, vectors } from '../../../support/membership/wire.ts'

const ping = typed(0, 'ping1')
const user = encodeStreamUser(utf8Encode('over a stream'))
const _userMessage = { type: 'user', payload: Uint8Array.from(utf8Encode('over a stream')) }

/** Encrypts bytes with the given version byte, without adding padding. */
function envelopeOf(version: number, plain: Uint8Array, key = KEY_A): Uint8Array {
  return seal({ version, plain, key, nonce: new Uint8Array(12).fill(9) })
}

describe('the encrypted test vectors', () => {
  const packets = vectors.packets.filter(({ key }) => key !== null)
  const streams = vectors.streams.filter(({ key }) => key !== null)

  test('cover every key length and both versions', () => {
    expect(packets.map(({ name }) => name)).toEqual([
      'aes128',
      'aes192',
      'aes256',
      'aes256+label',
      'aes256+label+lzw+crc',
      'aes128, encryption version 0 (padded)',
    ])
    expect(streams).toHaveLength(3)
  })

  test.each(packets)('packet $name decrypts to its inner message', ({ key, label, inner, packet }) => {
    const opened = encryptedEnvelope(label, hex(key ?? '')).unwrapPacket(hex(packet))
    if (!opened.ok) throw new Error(opened.drop)
    const decoded = decodePacket(opened.rest)
    expect(decoded.messages.length).toBeGreaterThan(0)
    expect(decoded).toEqual(decodePacket(hex(inner)))
    expect(encryptedEnvelope(label, hex(key ?? '').fill(7)).unwrapPacket(hex(packet))).toEqual({
      ok: false,
      drop: 'bad-seal',
    })
  })

  test.each(streams)('stream $name decrypts to its inner message', ({ key, label, inner, stream, name }) => {
    const stripped = name.includes('dialler')
      ? stripLabel(hex(stream), label)
      : { ok: true as const, rest: hex(stream) }
    if (!stripped.ok) throw new Error(stripped.drop)
    const cipher = new GossipCipher(new Keyring([KEY_B, hex(key ?? '')]))
    let plain = EMPTY_BYTES
    const reader = new EncryptedStreamReader({
      label: utf8Encode(label),
      maxBytes: 10_000,
      decrypt: (envelope, aad) => cipher.decrypt(envelope, aad),
      readPlain: (bytes) => {
        plain = bytes
        return { done: true, drop: 'empty' }
      },
    })
    expect(reader.push(stripped.rest)).toEqual({ done: true, drop: 'empty' })
    expect(toHex(plain)).toBe(name.includes('lzw') ? toHex(compressed(hex(inner))) : inner)
  })
})

describe('an encrypted packet', () => {
  test.each([KEY_A, KEY_B, KEY_C])('starts with the label and decrypts with the same key', (key) => {
    const envelope = encryptedEnvelope('shop', key)
    const packet = envelope.wrapPacket(ping)
    expect(toHex(packet.subarray(0, 7))).toBe('f40473686f7001')
    expect(packet.length).toBe(ping.length + envelope.overhead)
    expect(envelope.overhead).toBe(6 + 29)
    expect(toHex(packet)).not.toContain(toHex(ping))
    expect(encryptedEnvelope('shop', KEY_A, KEY_B, KEY_C).unwrapPacket(packet)).toMatchObject({ ok: true })
  })

  test('has a unique nonce', () => {
    const envelope = encryptedEnvelope('', KEY_A)
    const nonces = Array.from({ length: 2_000 }, () => toHex(envelope.wrapPacket(ping).subarray(1, 13)))
    expect(new Set(nonces).size).toBe(nonces.length)
  })

  test('is dropped with another key or label, when truncated, or when any bit after the version is flipped', () => {
    const envelope = encryptedEnvelope('', KEY_A)
    const packet = envelope.wrapPacket(ping)
    const labelled = encryptedEnvelope('shop', KEY_A)
    const foreign = [
      encryptedEnvelope('', KEY_B).wrapPacket(ping),
      labelled.wrapPacket(ping).subarray(6),
      ...Array.from(packet, (_, at) => packet.subarray(0, at)),
      ...Array.from({ length: packet.length * 8 - 8 }, (_, i) => {
        const bit = i + 8
        const flipped = packet.slice()
        flipped[bit >> 3] = (flipped[bit >> 3] ?? 0) ^ (1 << (bit & 7))
        return flipped
      }),
    ]
    expect(foreign.length).toBe(2 + packet.length * 9 - 8)
    for (const bytes of foreign) expect(envelope.unwrapPacket(bytes)).toEqual({ ok: false, drop: 'bad-seal' })
    expect(envelope.unwrapPacket(packet)).toMatchObject({ ok: true })
  })

  test('of version 0 has its padding removed', () => {
    const envelope = encryptedEnvelope('', KEY_A)
    for (let length = 0; length < 40; length++) {
      const plain = new Uint8Array(length).fill(0x33)
      const padding = 16 - (length % 16)
      const padded = concatBytes([plain, new Uint8Array(padding).fill(padding)])
      const opened = envelope.unwrapPacket(envelopeOf(0, padded))
      expect(opened.ok && toHex(opened.rest)).toBe(toHex(plain))
    }
  })

  const misshapen: readonly [string, Uint8Array][] = [
    ['of version 2', envelopeOf(2, ping)],
    ['of version 255', envelopeOf(255, ping)],
    ['of version 0 without padding', envelopeOf(0, EMPTY_BYTES)],
    ['of version 0 with a partial block', envelopeOf(0, new Uint8Array(17).fill(1))],
    ['padded with zeros', envelopeOf(0, new Uint8Array(16))],
    ['padded by more than a block', envelopeOf(0, new Uint8Array(32).fill(17))],
    ['with unequal padding', envelopeOf(0, hex('0a'.repeat(13), '020303'))],
  ]
  test.each(misshapen)('%s is dropped even with the right key', (_, bytes) => {
    expect(encryptedEnvelope('', KEY_A).unwrapPacket(bytes)).toEqual({ ok: false, drop: 'bad-seal' })
  })

  test('downgraded from version 1 to 0 decrypts only if it ends in valid padding, which is then removed', () => {
    const envelope = encryptedEnvelope('', KEY_A)
    const asPadded = (plain: Uint8Array): Uint8Array => {
      const packet = envelope.wrapPacket(plain)
      packet[0] = 0
      return packet
    }
    expect(envelope.unwrapPacket(asPadded(typed(4, 'alive1')))).toEqual({ ok: false, drop: 'bad-seal' })
    const opened = envelope.unwrapPacket(asPadded(ping))
    if (!opened.ok) throw new Error(opened.drop)
    expect([ping.length, opened.rest.length]).toEqual([16, 15])
    expect(decodePacket(opened.rest)).toEqual({ messages: [], drops: ['truncated'] })
  })
})

test('a node with keys drops plaintext packets, requests and replies', () => {
  const plain = new Envelope('shop')
  const encrypted = encryptedEnvelope('shop', KEY_A)
  const dropped = { done: true, drop: 'plaintext' }
  expect(encrypted.unwrapPacket(plain.wrapPacket(ping))).toEqual({ ok: false, drop: 'bad-seal' })
  expect(feedStream(encrypted, plain.wrapRequest(user))).toEqual(dropped)
  expect(feedStream(encrypted, plain.wrapReply(user), { side: 'dialled' })).toEqual(dropped)
})

describe('an encrypted stream', () => {
  const envelope = encryptedEnvelope('shop', KEY_C)

  test('decodes with any chunk size, as a request or a reply, with or without compression', () => {
    const plain = encodePushPull(pushPullSample)
    for (const inner of [plain, compressed(plain)]) {
      for (const [side, bytes] of [
        ['accepted', envelope.wrapRequest(inner)],
        ['dialled', envelope.wrapReply(inner)],
      ] as const) {
        for (let chunkBytes = 1; chunkBytes <= bytes.length; chunkBytes++)
          expect(feedStream(envelope, bytes, { side, chunkBytes })).toMatchObject({ done: true, drops: [] })
        expect(feedStream(envelope, bytes, { side })).toEqual({ done: true, drops: [], message: pushPullSample })
        for (let end = 0; end < bytes.length; end++)
          expect(feedStream(envelope, bytes.subarray(0, end), { side })).toEqual({ done: false })
      }
    }
  })

  test('authenticates its length and the label, even in a reply that does not carry the label', () => {
    const reply = encryptedEnvelope('office', KEY_C).wrapReply(user)
    expect(feedStream(envelope, reply, { side: 'dialled' })).toEqual({ done: true, drop: 'bad-seal' })
    const longer = concatBytes([envelope.wrapReply(user), hex('00')])
    longer[4] = (longer[4] ?? 0) + 1
    expect(feedStream(envelope, longer, { side: 'dialled' })).toEqual({ done: true, drop: 'bad-seal' })
  })

  const refused: readonly [string, string, string][] = [
    ['4 GiB', '0a ffffffff', 'too-large'],
    ['a byte more than 20 MiB', '0a 01400001', 'too-large'],
    ['less than the encryption overhead', '0a 0000001c', 'bad-seal'],
    ['nothing', '0a 00000000', 'bad-seal'],
  ]
  test.each(refused)('that announces %s is dropped at once', (_, head, drop) => {
    for (const chunkBytes of [1, 5]) {
      expect(feedStream(envelope, hex(head), { side: 'dialled', chunkBytes })).toEqual({ done: true, drop })
    }
  })

  test('that announces 20 MiB allocates only for the bytes that have arrived', () => {
    const before = process.memoryUsage().arrayBuffers
    const readers = Array.from({ length: 1_000 }, () => {
      const reader = envelope.streamDecoder('dialled')
      expect(reader.push(hex('0a 01400000', '00'.repeat(100)))).toEqual({ done: false })
      return reader
    })
    expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(5_000_000)
    expect(readers).toHaveLength(1_000)
  })

  test('is dropped if it contains a truncated message or another encrypted message', () => {
    const half = envelope.wrapReply(user.subarray(0, -1))
    expect(feedStream(envelope, half, { side: 'dialled' })).toEqual({ done: true, drop: 'truncated' })
    const twice = envelope.wrapReply(envelope.wrapReply(user))
    expect(feedStream(envelope, twice, { side: 'dialled' })).toMatchObject({ done: true, drop: 'encrypted' })
  })
})

describe('the error reply', () => {
  const keyless = new Envelope('shop')
  const strict = encryptedEnvelope('shop', KEY_A)

  test('of a node without keys to an encrypted request is plaintext and gives the reason', () => {
    const asked = feedStream(keyless, strict.wrapRequest(user))
    expect(asked).toEqual({ done: true, drop: 'encrypted' })
    const answer = keyless.errorReplyFor('encrypted')
    expect(answer?.[0]).toBe(13)
    expect(feedStream(keyless, answer ?? EMPTY_BYTES, { side: 'dialled' })).toMatchObject({
      message: { type: 'err', error: expect.stringContaining('has no keys') },
    })
  })

  test.each(['plaintext', 'bad-seal'] as const)('for the drop %s is encrypted', (drop) => {
    const answer = strict.errorReplyFor(drop) ?? EMPTY_BYTES
    expect(feedStream(keyless, answer, { side: 'dialled' })).toEqual({ done: true, drop: 'encrypted' })
    expect(feedStream(strict, answer, { side: 'dialled' })).toMatchObject({ message: { type: 'err' } })
  })

  test('is not sent for drops that have nothing to do with keys', () => {
    for (const drop of ['malformed', 'wrong-label', 'too-large'] as const)
      expect([strict.errorReplyFor(drop), keyless.errorReplyFor(drop)]).toEqual([undefined, undefined])
  })
})

test('a keyring change applies from the next packet on', () => {
  const ring = new Keyring([KEY_A])
  const envelope = new Envelope('', new GossipCipher(ring))
  const [onlyA, onlyB] = [encryptedEnvelope('', KEY_A), encryptedEnvelope('', base64(KEY_B))]
  const readers = (): boolean[] => {
    const packet = envelope.wrapPacket(ping)
    return [onlyA, onlyB].map((reader) => reader.unwrapPacket(packet).ok)
  }
  expect([readers(), envelope.unwrapPacket(onlyB.wrapPacket(ping)).ok]).toEqual([[true, false], false])
  ring.add(KEY_B)
  expect([readers(), envelope.unwrapPacket(onlyB.wrapPacket(ping)).ok]).toEqual([[true, false], true])
  ring.use(KEY_B)
  expect([readers(), envelope.unwrapPacket(onlyA.wrapPacket(ping)).ok]).toEqual([[false, true], true])
  ring.remove(KEY_A)
  expect([readers(), envelope.unwrapPacket(onlyA.wrapPacket(ping)).ok]).toEqual([[false, true], false])
})

test('the header of an encrypted stream is its type and length', () => {
  expect(toHex(encryptedHeader(0x01020304))).toBe('0a01020304')
  expect(toHex(streamAad(encryptedHeader(29), utf8Encode('shop')))).toBe('0a0000001d73686f70')
})
