import { randomBytes } from 'node:crypto'
import { describe, expect, test } from 'vitest'
import { isShoalError } from '../../../../src/base/errors.ts'
import { broadcastRoom } from '../../../../src/membership/index.ts'
import { type GossipKey, KEYS_MAX, Keyring } from '../../../../src/membership/net/keyring.ts'
import { base64, KEY_A, KEY_B, KEY_C } from '../../../support/membership/gossip-encryption.ts'

function keyOf(byte: number): Uint8Array {
  return new Uint8Array(16).fill(byte)
}

function refusal(change: () => unknown): string {
  try {
    change()
  } catch (error) {
    expect(isShoalError(error, 'INVALID_OPTION')).toBe(true)
    return (error as Error).message
  }
  throw new Error('nothing was refused')
}

describe('a keyring', () => {
  test('reduces the maximum broadcast size by the encryption overhead', () => {
    const plain = broadcastRoom({ cluster: 'shop' })
    expect(broadcastRoom({ cluster: 'shop', keys: [KEY_A] })).toBe(plain - 29)
  })

  test.each([16, 24, 32])(
    'reads the contents of a key file for a %i-byte key as text, and rejects them if they are ambiguous',
    (bytes) => {
      const key = base64(randomBytes(bytes))
      expect(new Keyring([Buffer.from(`${key}\n`)]).list()).toEqual([key])
      const bare = Buffer.from(key)
      if (bytes === 32) expect(new Keyring([bare]).list()).toEqual([key])
      else
        expect(refusal(() => new Keyring([bare]))).toMatch(/^keys\[0\] has \d+ bytes that look like a key in text form/)
    },
  )

  test('uses printable bytes as a raw key if they do not look like base64', () => {
    for (const text of ['0123456789abcdef0123456789abcdef', 'k'.repeat(32), 'correct horse battery staple 123'])
      expect(new Keyring([Buffer.from(text)]).list()).toEqual([btoa(text)])
  })

  test('parses base64url and the hex of 24 or 32 bytes, and ignores a trailing newline', () => {
    const key = Buffer.alloc(32, 0xfb)
    const texts = [
      key.toString('base64url'),
      key.toString('hex'),
      key.toString('hex').toUpperCase(),
      `${base64(key)}\n`,
    ]
    for (const text of texts) expect(new Keyring([text]).list()).toEqual([base64(key)])
    expect(new Keyring([`${key.toString('hex', 0, 24)}\n`]).list()).toEqual([base64(key.subarray(0, 24))])
  })

  test('parses 32 hex digits as the base64 of a 24-byte key', () => {
    const text = Buffer.from(KEY_A).toString('hex')
    expect(new Keyring([text]).list()).toEqual([text])
  })

  test('moves the new primary key to the front and keeps the order of the others', () => {
    const ring = new Keyring([KEY_A, KEY_B, KEY_C])
    ring.use(KEY_C)
    expect(ring.list()).toEqual([KEY_C, KEY_A, KEY_B].map(base64))
    ring.use(KEY_C)
    expect(ring.list()).toEqual([KEY_C, KEY_A, KEY_B].map(base64))
  })

  test('refuses to use a key that was not added', () => {
    const ring = new Keyring([KEY_A])
    expect(refusal(() => ring.use(KEY_B))).toContain('add it on every node')
    expect(ring.list()).toEqual([base64(KEY_A)])
  })

  test('removes any key except the primary, and explains how to replace the primary', () => {
    const ring = new Keyring([KEY_A, KEY_B])
    expect(refusal(() => ring.remove(KEY_A))).toContain('use another key first')
    ring.remove(KEY_B)
    ring.remove(KEY_B)
    expect(ring.list()).toEqual([base64(KEY_A)])
    expect(refusal(() => ring.remove(KEY_A))).toContain('primary')
  })

  test(`holds ${KEYS_MAX} keys and refuses one more`, () => {
    const ring = new Keyring(Array.from({ length: KEYS_MAX }, (_, i) => keyOf(i)))
    ring.add(keyOf(3))
    expect(refusal(() => ring.add(keyOf(99)))).toContain('16 keys')
    expect(ring.list()).toHaveLength(KEYS_MAX)
  })

  test('of a node without encryption is empty and rejects new keys', () => {
    const ring = new Keyring(undefined)
    expect(ring.list()).toEqual([])
    expect(refusal(() => ring.add(KEY_A))).toContain('option keys')
    expect(refusal(() => ring.use(KEY_A))).toContain('not in the keyring')
  })
})

describe('an invalid key is rejected without appearing in the error', () => {
  const secret = 'c2VjcmV0LXNlY3JldA=='
  const bad: readonly [string, unknown, string][] = [
    ['of 13 bytes', [KEY_A, secret], 'keys[1] has 13 bytes as base64; a key has 16, 24 or 32'],
    ['that is a password', ['secret'], 'keys[0] has 4 bytes as base64'],
    ['that is empty', [''], 'keys[0] has 0 bytes'],
    ['of 33 bytes', [new Uint8Array(33)], 'keys[0] has 33 bytes'],
    ['that is not base64', ['secret#secret'], 'keys[0] is neither base64'],
    ['that is a number', [1234], 'keys[0] is neither base64'],
    ['in place of a list', base64(KEY_A), 'keys must be a list'],
    ['list that is empty', [], 'keys is empty'],
  ]
  test.each(bad)('a key %s', (_, keys, words) => {
    const message = refusal(() => new Keyring(keys as readonly GossipKey[]))
    expect(message).toContain(words)
    for (const text of [secret, 'secret', '1234', base64(KEY_A)]) expect(message).not.toContain(text)
  })

  test('a key that is added at runtime', () => {
    const ring = new Keyring([KEY_A])
    const message = refusal(() => ring.add(secret))
    expect(message).toContain('13 bytes')
    expect(message).not.toContain(secret)
  })
})
