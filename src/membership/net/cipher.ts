/**
 * Encrypts and decrypts memberlist's envelope, `version | nonce | ciphertext | tag`, with AES-GCM. Nonces always come
 * from the system's randomness, even if a node has a seeded `random`.
 */

import { ENCRYPTION_OVERHEAD_BYTES } from '../wire/encryption.ts'
import type { Keyring } from './keyring.ts'

/**
 * Peers with protocol version 1 send this padded format. We accept it but never send it. The version byte is not
 * authenticated, so an attacker could change a 1 into a 0 to have the end of a message removed as padding. The strict
 * padding check leaves little room for that.
 */
const VERSION_PADDED = 0
const VERSION = 1
/** Nonces are random: replace a key well before all nodes together have encrypted 2³² packets and streams with it. */
const NONCE_BYTES = 12
const TAG_BYTES = 16
const BLOCK_BYTES = 16
const GCM = { authTagLength: TAG_BYTES }

interface EncryptRequest {
  readonly plain: Uint8Array
  /** Additional authenticated data, which is not part of the envelope. */
  readonly aad: Uint8Array
  /** Bytes that are written unencrypted before the envelope. */
  readonly prefix: Uint8Array
}

export class GossipCipher {
  readonly #keyring: Keyring
  /** Loaded only here, because nodes without keys do not need it. */
  readonly #crypto = process.getBuiltinModule('node:crypto')

  constructor(keyring: Keyring) {
    this.#keyring = keyring
  }

  /** Returns the prefix followed by the envelope, which is encrypted with the primary key. */
  encrypt({ plain, aad, prefix }: EncryptRequest): Uint8Array {
    const [primary] = this.#keyring.keys
    if (primary === undefined) throw new Error('cannot encrypt: the keyring is empty')
    const encrypted = new Uint8Array(prefix.length + ENCRYPTION_OVERHEAD_BYTES + plain.length)
    const nonceAt = prefix.length + 1
    const textAt = nonceAt + NONCE_BYTES
    const nonce = this.#crypto.randomBytes(NONCE_BYTES)
    encrypted.set(prefix)
    encrypted[prefix.length] = VERSION
    encrypted.set(nonce, nonceAt)
    const cipher = this.#crypto.createCipheriv(cipherFor(primary), primary, nonce, GCM)
    cipher.setAAD(aad)
    encrypted.set(cipher.update(plain), textAt)
    cipher.final()
    encrypted.set(cipher.getAuthTag(), textAt + plain.length)
    return encrypted
  }

  /** Returns the plaintext, or undefined if no key decrypts the envelope. Never throws. */
  decrypt(envelope: Uint8Array, aad: Uint8Array): Uint8Array | undefined {
    const version = envelope[0]
    if (envelope.length < ENCRYPTION_OVERHEAD_BYTES || (version !== VERSION && version !== VERSION_PADDED))
      return undefined
    for (const key of this.#keyring.keys) {
      const plain = this.#tryDecrypt(key, envelope, aad)
      if (plain !== undefined) return version === VERSION ? plain : withoutPadding(plain)
    }
    return undefined
  }

  #tryDecrypt(key: Uint8Array, envelope: Uint8Array, aad: Uint8Array): Uint8Array | undefined {
    const textAt = 1 + NONCE_BYTES
    const tagAt = envelope.length - TAG_BYTES
    const decipher = this.#crypto.createDecipheriv(cipherFor(key), key, envelope.subarray(1, textAt), GCM)
    decipher.setAAD(aad)
    decipher.setAuthTag(envelope.subarray(tagAt))
    const plain = decipher.update(envelope.subarray(textAt, tagAt))
    try {
      decipher.final()
      return plain
    } catch {
      return undefined // The envelope was encrypted with another key.
    }
  }
}

function cipherFor(key: Uint8Array): 'aes-128-gcm' | 'aes-192-gcm' | 'aes-256-gcm' {
  if (key.length === 16) return 'aes-128-gcm'
  return key.length === 24 ? 'aes-192-gcm' : 'aes-256-gcm'
}

/** Removes PKCS#7 padding. The bytes have been authenticated, so rejecting them is no padding oracle. */
function withoutPadding(padded: Uint8Array): Uint8Array | undefined {
  const count = padded[padded.length - 1]
  if (count === undefined || count === 0 || count > BLOCK_BYTES || padded.length % BLOCK_BYTES !== 0) return undefined
  const end = padded.length - count
  return padded.subarray(end).every((byte) => byte === count) ? padded.subarray(0, end) : undefined
}
