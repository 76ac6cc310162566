import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { concatBytes } from '../../src/base/bytes.ts'
import { randomInt, seededRandom } from '../../src/base/random.ts'
import { encryptedEnvelope, feedStream, KEY_A } from '../support/membership/gossip-encryption.ts'
import { toHex } from '../support/membership/wire.ts'

const SEED = Number(process.env['SEED'] ?? 20_261)

describe('arbitrary bytes', () => {
  const key = fc.constantFrom(16, 24, 32).chain((length) => fc.uint8Array({ minLength: length, maxLength: length }))
  const label = fc.string({ unit: 'grapheme', maxLength: 20 })

  test('decrypt with the key and label that encrypted them, and with no other', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 2_000 }), key, key, label, (plain, one, other, name) => {
        fc.pre(toHex(one) !== toHex(other))
        const packet = encryptedEnvelope(name, one).wrapPacket(plain)
        const opened = encryptedEnvelope(name, other, one).unwrapPacket(packet)
        expect(opened.ok && toHex(opened.rest)).toBe(toHex(plain))
        expect(encryptedEnvelope(name, other).unwrapPacket(packet)).toEqual({ ok: false, drop: 'bad-seal' })
        expect(encryptedEnvelope(`${name}x`, one).unwrapPacket(packet).ok).toBe(false)
      }),
      { seed: SEED, numRuns: 300 },
    )
  })

  test('after the header of an encrypted stream never decode to a message', () => {
    const random = seededRandom(SEED + 2)
    for (let i = 0; i < 2_000; i++) {
      const body = Uint8Array.from({ length: randomInt(random, 200) }, () => randomInt(random, 256))
      const head = Uint8Array.of(10, 0, 0, 0, randomInt(random, 256))
      const result = feedStream(encryptedEnvelope('', KEY_A), concatBytes([head, body]))
      if (result.done) expect(result).toEqual({ done: true, drop: 'bad-seal' })
    }
  })
})
