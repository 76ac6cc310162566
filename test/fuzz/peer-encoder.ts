/**
 * The label and encryption settings that the fuzzed cluster can have, and how a peer wraps its messages under each.
 * Nonces come from the seeded generator, so that a run is reproducible.
 */
import { concatBytes, EMPTY_BYTES, utf8Encode } from '../../src/base/bytes.ts'
import { type Random, randomInt } from '../../src/base/random.ts'
import { Envelope } from '../../src/membership/net/envelope.ts'
import { ENCRYPTION_OVERHEAD_BYTES, encryptedHeader, streamAad } from '../../src/membership/wire/encryption.ts'
import { labelHeader } from '../../src/membership/wire/label.ts'
import { encryptedEnvelope, envelopeOf, KEY_A, KEY_B, KEY_C } from '../support/membership/gossip-encryption.ts'
import { pick } from '../support/network/hostile-bytes.ts'

interface Setup {
  readonly label: string
  readonly keys: readonly Uint8Array[]
}

const SETUPS: readonly Setup[] = [
  { label: '', keys: [] },
  { label: 'shop', keys: [] },
  { label: '', keys: [KEY_A, KEY_B] },
  { label: '', keys: [] },
  { label: 'shop', keys: [] },
  { label: 'shop', keys: [KEY_C, KEY_B] },
]

const ALL_KEYS = [KEY_A, KEY_B, KEY_C]

export class PeerEncoder {
  readonly envelope: Envelope
  readonly #setup: Setup
  readonly #label: Uint8Array
  readonly #header: Uint8Array

  constructor(index: number) {
    this.#setup = SETUPS[index % SETUPS.length] as Setup
    const { label, keys } = this.#setup
    this.#label = utf8Encode(label)
    this.#header = labelHeader(label)
    this.envelope = keys.length === 0 ? new Envelope(label) : encryptedEnvelope(label, ...keys)
  }

  /** Whether the cluster has no keys. */
  get isOpen(): boolean {
    return this.#setup.keys.length === 0
  }

  packet(plain: Uint8Array, random: Random): { bytes: Uint8Array; inflated: number } {
    const sealed = this.#shouldEncrypt(random) ? this.#encrypt(plain, this.#label, random) : plain
    return { bytes: this.#header.length === 0 ? sealed : concatBytes([this.#header, sealed]), inflated: 0 }
  }

  stream(plain: Uint8Array, side: 'accepted' | 'dialled', random: Random): { bytes: Uint8Array } {
    const header = side === 'accepted' ? this.#header : EMPTY_BYTES
    if (!this.#shouldEncrypt(random)) return { bytes: concatBytes([header, plain]) }
    const head = encryptedHeader(ENCRYPTION_OVERHEAD_BYTES + plain.length)
    return { bytes: concatBytes([header, head, this.#encrypt(plain, streamAad(head, this.#label), random)]) }
  }

  #shouldEncrypt(random: Random): boolean {
    return random() < (this.isOpen ? 0.02 : 0.9)
  }

  /** Encrypts, usually with one of the cluster's keys and with encryption version 1. */
  #encrypt(plain: Uint8Array, aad: Uint8Array, random: Random): Uint8Array {
    const ours = this.#setup.keys.length > 0 && random() < 0.95
    const key = pick(ours ? this.#setup.keys : ALL_KEYS, random)
    const version = random() < 0.95 ? 1 : randomInt(random, 3)
    const nonce = Uint8Array.from({ length: 12 }, () => randomInt(random, 256))
    return envelopeOf({ version, plain: version === 0 ? padded(plain) : plain, key, nonce, aad })
  }
}

/** Pads to a multiple of 16 bytes with PKCS#7, as nodes with protocol version 1 do. */
function padded(plain: Uint8Array): Uint8Array {
  const count = 16 - (plain.length % 16)
  return concatBytes([plain, new Uint8Array(count).fill(count)])
}
