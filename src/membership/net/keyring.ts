/**
 * The keys that encrypt gossip. The first key, the primary, encrypts; every key decrypts, so that keys can be replaced
 * in a running cluster. Never prints a key.
 */
import { equalBytes } from '../../base/bytes.ts'
import { invalidOption, tryOrUndefined } from '../../base/errors.ts'
import { runtimeName } from '../../base/platform.ts'

/**
 * An encryption key of 16, 24 or 32 bytes, for AES-128, AES-192 or AES-256. Pass raw bytes, base64 (as `serf keygen`
 * prints it) or base64url. Keys of 24 or 32 bytes can also be given in hex.
 */
export type GossipKey = string | Uint8Array

/** Changes the keys of a running node. A change applies from the next packet on. */
export interface KeyringControl {
  /** Accepts gossip encrypted with this key. Does nothing if the key is there already. At most 16 keys. */
  readonly add: (key: GossipKey) => void
  /** Encrypts with this key. Add it on all nodes first. */
  readonly use: (key: GossipKey) => void
  /** Removes a key, if it is there. The primary key cannot be removed. */
  readonly remove: (key: GossipKey) => void
  /** All keys in base64, the primary first; empty without encryption. Keep them out of logs. */
  readonly list: () => readonly string[]
}

/** Every key is tried on a forged packet, so this limit bounds the cost of such a packet. */
export const KEYS_MAX = 16
const KEY_BYTES: readonly number[] = [16, 24, 32]
const FILE_BYTES_MAX = 1_024
/**
 * Matches the base64 text of a 16-byte or 24-byte key, whose length is also valid for a raw key. Random bytes do not
 * match.
 */
const READS_AS_TEXT = /^[A-Za-z0-9+/]{22}==$|^(?=.*[A-Z])(?=.*[a-z])(?=.*[G-Zg-z+/])[A-Za-z0-9+/]{32}$/

export class Keyring implements KeyringControl {
  #keys: readonly Uint8Array[] = []
  readonly #isEnabled: boolean

  /**
   * The first key is the primary; `undefined` means no encryption. Throws INVALID_OPTION, without the key in the
   * message.
   */
  constructor(keys: readonly GossipKey[] | undefined) {
    this.#isEnabled = keys !== undefined
    if (keys === undefined) return
    if (!Array.isArray(keys)) fail('keys must be a list of keys, the primary first')
    if (keys.length === 0) fail('keys is empty: give at least one key, or leave the option out for plaintext')
    for (const [index, key] of keys.entries()) this.#append(parseKey(key, `keys[${index}]`))
  }

  /** All keys, with the primary key first. The array is replaced on each change, never modified. */
  get keys(): readonly Uint8Array[] {
    return this.#keys
  }

  add(key: GossipKey): void {
    if (!this.#isEnabled) fail('this node runs without encryption: start it with the option keys')
    this.#append(parseKey(key, 'the key'))
  }

  use(key: GossipKey): void {
    const index = this.#indexOf(parseKey(key, 'the key'))
    const found = this.#keys[index]
    if (found === undefined) fail('the key is not in the keyring: add it on every node before any node uses it')
    this.#keys = [found, ...this.#keys.filter((other) => other !== found)]
  }

  remove(key: GossipKey): void {
    const index = this.#indexOf(parseKey(key, 'the key'))
    if (index === 0)
      fail('the key is the primary, which encrypts what is sent: use another key first, then remove this one')
    this.#keys = this.#keys.filter((_, at) => at !== index)
  }

  list(): readonly string[] {
    return this.#keys.map((key) => key.toBase64())
  }

  #append(key: Uint8Array): void {
    if (this.#indexOf(key) !== -1) return
    if (key.length === 24 && runtimeName() === 'Deno')
      fail(`a key of 24 bytes needs AES-192, which Deno does not support. Use a key of 16 or 32 bytes: ${ADVICE}`)
    if (this.#keys.length >= KEYS_MAX)
      fail(`the keyring holds ${KEYS_MAX} keys, which is the limit: remove an old one first`)
    this.#keys = [...this.#keys, key]
  }

  #indexOf(key: Uint8Array): number {
    return this.#keys.findIndex((held) => equalBytes(held, key))
  }
}

/** Copies the key, so that the caller cannot change it later. `what` names it in errors, which must not contain it. */
function parseKey(key: GossipKey, what: string): Uint8Array {
  const isText = typeof key === 'string'
  const bytes = isText ? fromText(key.trim()) : key instanceof Uint8Array ? fromBytes(key, what) : undefined
  if (bytes === undefined) fail(`${what} is neither base64 nor hex nor a Uint8Array: ${ADVICE}`)
  if (KEY_BYTES.includes(bytes.length)) return bytes
  fail(`${what} has ${bytes.length} bytes${isText ? ' as base64' : ''}; a key has 16, 24 or 32: ${ADVICE}`)
}

const ADVICE = "make one with 'openssl rand -base64 32', and pass it as a string"

/** Accepts either a raw key or the contents of a file that holds a key as text. */
function fromBytes(key: Uint8Array, what: string): Uint8Array {
  const text = String.fromCharCode(...key.subarray(0, FILE_BYTES_MAX))
  if (!KEY_BYTES.includes(key.length)) return fromText(text.trim()) ?? new Uint8Array(key)
  if (READS_AS_TEXT.test(text)) {
    fail(
      `${what} has ${key.length} bytes that look like a key in text form: read the key file as a string. ` +
        'If the bytes themselves are the key, pass them in base64',
    )
  }
  return new Uint8Array(key)
}

/** Parses hex or base64. 32 hex digits are also valid base64 for a 24-byte key, and are read as base64. */
function fromText(text: string): Uint8Array | undefined {
  if (/^([0-9a-f]{48}|[0-9a-f]{64})$/i.test(text)) return Uint8Array.fromHex(text)
  // The caller reports the error without quoting the key.
  return tryOrUndefined(() => Uint8Array.fromBase64(text.replaceAll('-', '+').replaceAll('_', '/')))
}

function fail(message: string): never {
  throw invalidOption(message)
}
