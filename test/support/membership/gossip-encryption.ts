/** Test keys, and helpers that create and read encrypted gossip messages. */
import { createCipheriv } from 'node:crypto'
import { concatBytes, EMPTY_BYTES } from '../../../src/base/bytes.ts'
import { GossipCipher } from '../../../src/membership/net/cipher.ts'
import { Envelope } from '../../../src/membership/net/envelope.ts'
import { type GossipKey, Keyring } from '../../../src/membership/net/keyring.ts'
import type { StreamResult } from '../../../src/membership/wire/stream.ts'

export const KEY_A: Uint8Array = Uint8Array.from({ length: 16 }, (_, i) => i)
export const KEY_B: Uint8Array = Uint8Array.from({ length: 24 }, (_, i) => i)
export const KEY_C: Uint8Array = Uint8Array.from({ length: 32 }, (_, i) => i)

export function base64(key: Uint8Array): string {
  return Buffer.from(key).toString('base64')
}

export function encryptedEnvelope(label: string, ...keys: readonly GossipKey[]): Envelope {
  return new Envelope(label, new GossipCipher(new Keyring(keys)))
}

/** Feeds bytes to a stream decoder in chunks of the given size, until the decoder is done. */
export function feedStream(
  envelope: Envelope,
  bytes: Uint8Array,
  { chunkBytes = bytes.length, side = 'accepted' }: { chunkBytes?: number; side?: 'accepted' | 'dialled' } = {},
): StreamResult {
  const reader = envelope.streamDecoder(side)
  let result: StreamResult = { done: false }
  for (let at = 0; at < bytes.length && !result.done; at += chunkBytes)
    result = reader.push(bytes.subarray(at, at + chunkBytes))
  return result
}

export interface EnvelopeParts {
  readonly version: number
  readonly plain: Uint8Array
  readonly key: Uint8Array
  readonly nonce: Uint8Array
  readonly aad?: Uint8Array
}

/** Encrypts bytes with the given version byte and nonce. It adds no padding, so that tests can supply their own. */
export function envelopeOf({ version, plain, key, nonce, aad = EMPTY_BYTES }: EnvelopeParts): Uint8Array {
  const cipher = createCipheriv(`aes-${key.length * 8}-gcm` as 'aes-128-gcm', key, nonce)
  cipher.setAAD(aad)
  const text = cipher.update(plain)
  cipher.final()
  return concatBytes([Uint8Array.of(version), nonce, text, cipher.getAuthTag()])
}
