/**
 * Lets the CLI refer to encryption keys and transfer them without revealing them. A key is identified by its
 * fingerprint. A new key is sent wrapped (encrypted) with a key that the node already has. The connection is encrypted
 * too, but middleware can see and log the arguments of a call.
 */

const CIPHER = 'aes-256-gcm'
const NONCE_BYTES = 12
const TAG_BYTES = 16
const FINGERPRINT_BYTES = 8

/** Returns a fingerprint of 16 hex digits. All keys in this file are base64 strings, as a keyring lists them. */
export function fingerprintOf(key: string): string {
  return derive(key, 'fingerprint', FINGERPRINT_BYTES).toString('hex')
}

/** Encrypts `key` with the key `within`. The result is the nonce, the ciphertext and the authentication tag. */
export function wrapKey(key: string, { within }: { readonly within: string }): Uint8Array {
  const { createCipheriv, randomBytes } = process.getBuiltinModule('node:crypto')
  const nonce = randomBytes(NONCE_BYTES)
  const cipher = createCipheriv(CIPHER, derive(within, 'wrap', 32), nonce)
  return Buffer.concat([nonce, cipher.update(key, 'base64'), cipher.final(), cipher.getAuthTag()])
}

/** Decrypts a wrapped key. Returns undefined unless it was wrapped with one of `keys`. */
export function tryUnwrapKey(wrapped: Uint8Array, keys: readonly string[]): string | undefined {
  const { createDecipheriv } = process.getBuiltinModule('node:crypto')
  for (const key of keys) {
    try {
      const nonce = wrapped.subarray(0, NONCE_BYTES)
      const cipher = createDecipheriv(CIPHER, derive(key, 'wrap', 32), nonce, { authTagLength: TAG_BYTES })
      cipher.setAuthTag(wrapped.subarray(-TAG_BYTES))
      const text = cipher.update(wrapped.subarray(NONCE_BYTES, -TAG_BYTES))
      return Buffer.concat([text, cipher.final()]).toString('base64')
    } catch {
      // Authentication failed, so try the next key. The caller reports an error if no key fits.
    }
  }
  return undefined
}

function derive(key: string, purpose: string, bytes: number): Buffer {
  const { hkdfSync } = process.getBuiltinModule('node:crypto')
  return Buffer.from(hkdfSync('sha256', Buffer.from(key, 'base64'), 'shoal keys 1', purpose, bytes))
}
