/**
 * Wraps outgoing messages in compression, encryption and the cluster label, and unwraps incoming ones. With a cipher,
 * plaintext is never sent or accepted. The SWIM core sees only plaintext, and the cipher is injected.
 */
import { concatBytes, EMPTY_BYTES, utf8Encode } from '../../base/bytes.ts'
import { encodeCompressed } from '../wire/compress.ts'
import { encodeErrorReply } from '../wire/encode.ts'
import { ENCRYPTION_OVERHEAD_BYTES, EncryptedStreamReader, encryptedHeader, streamAad } from '../wire/encryption.ts'
import { assertLabel, type LabelResult, LabelStripper, labelHeader, stripLabel } from '../wire/label.ts'
import { MESSAGE_TYPE, type WireDrop } from '../wire/messages.ts'
import { StreamDecoder, type StreamResult } from '../wire/stream.ts'
import type { GossipCipher } from './cipher.ts'

interface StreamReader {
  readonly push: (chunk: Uint8Array) => StreamResult
}

/** The same limit as memberlist's. It fits a push/pull of twenty thousand members with full metadata. */
const STREAM_BYTES_MAX = 20 * 1024 * 1024
const STREAM_NODES_MAX = 1 << 17
/** Compressing a ping or an ack gains nothing. */
const COMPRESSED_BYTES_MIN = 256

export class Envelope {
  readonly #label: string
  readonly #labelBytes: Uint8Array
  readonly #header: Uint8Array
  readonly #cipher: GossipCipher | undefined
  readonly #compresses: boolean

  /** Throws INVALID_OPTION for an invalid label. Without `cipher`, everything is plaintext. */
  constructor(label: string, cipher?: GossipCipher, compresses: boolean = false) {
    assertLabel(label)
    this.#compresses = compresses
    this.#label = label
    this.#labelBytes = utf8Encode(label)
    this.#header = labelHeader(label)
    this.#cipher = cipher
  }

  /** The bytes that the label and encryption add to each packet. */
  get overhead(): number {
    return this.#header.length + (this.#cipher === undefined ? 0 : ENCRYPTION_OVERHEAD_BYTES)
  }

  wrapPacket(message: Uint8Array): Uint8Array {
    const plain = this.#compress(message)
    const cipher = this.#cipher
    if (cipher === undefined) return withPrefix(this.#header, plain)
    return cipher.encrypt({ plain, aad: this.#labelBytes, prefix: this.#header })
  }

  unwrapPacket(bytes: Uint8Array): LabelResult {
    const stripped = stripLabel(bytes, this.#label)
    const cipher = this.#cipher
    if (cipher === undefined || !stripped.ok) return stripped
    const plain = cipher.decrypt(stripped.rest, this.#labelBytes)
    return plain === undefined ? { ok: false, drop: 'bad-seal' } : { ok: true, rest: plain }
  }

  /** Wraps the request on a stream that we opened. */
  wrapRequest(plain: Uint8Array): Uint8Array {
    return this.#wrapStream(plain, this.#header)
  }

  /** Wraps the reply on a stream that we accepted. The label is not sent, but it is still authenticated. */
  wrapReply(plain: Uint8Array): Uint8Array {
    return this.#wrapStream(plain, EMPTY_BYTES)
  }

  /**
   * Returns the error reply for a request that was dropped, or undefined if the stream is to be closed without a reply.
   */
  errorReplyFor(drop: WireDrop): Uint8Array | undefined {
    // With keys this drop means one encrypted message inside another, which no configuration causes.
    const message = drop === 'encrypted' && this.#cipher !== undefined ? undefined : ERROR_REPLIES[drop]
    return message === undefined ? undefined : this.wrapReply(encodeErrorReply(message))
  }

  /** Reads the one message of a stream. Only a stream that we accepted starts with a label. */
  streamDecoder(side: 'accepted' | 'dialled'): StreamReader {
    const reader = this.#detectEncryption()
    if (side === 'dialled') return reader
    const stripper = new LabelStripper(this.#label)
    let stripped = false
    const push = (chunk: Uint8Array): StreamResult => {
      if (stripped) return reader.push(chunk)
      const result = stripper.push(chunk)
      if (result === undefined) return { done: false }
      if (!result.ok) return { done: true, drop: result.drop }
      stripped = true
      return result.rest.length === 0 ? { done: false } : reader.push(result.rest)
    }
    return { push }
  }

  /** Returns the message unchanged if compressing does not make it smaller. */
  #compress(message: Uint8Array): Uint8Array {
    if (!this.#compresses || message.length < COMPRESSED_BYTES_MIN) return message
    const compressed = encodeCompressed(message)
    return compressed.length < message.length ? compressed : message
  }

  #wrapStream(message: Uint8Array, header: Uint8Array): Uint8Array {
    const plain = this.#compress(message)
    const cipher = this.#cipher
    if (cipher === undefined) return withPrefix(header, plain)
    const head = encryptedHeader(ENCRYPTION_OVERHEAD_BYTES + plain.length)
    return cipher.encrypt({
      plain,
      aad: streamAad(head, this.#labelBytes),
      prefix: withPrefix(header, head),
    })
  }

  /** The first byte after the label tells whether a stream is encrypted. */
  #detectEncryption(): StreamReader {
    const decoder = new StreamDecoder({ maxBytes: STREAM_BYTES_MAX, maxNodes: STREAM_NODES_MAX })
    const cipher = this.#cipher
    if (cipher === undefined) return decoder
    let chosen: StreamReader | undefined
    const push = (chunk: Uint8Array): StreamResult => {
      if (chosen === undefined && chunk.length > 0)
        chosen = chunk[0] === MESSAGE_TYPE.encrypt ? this.#encryptedReader(cipher, decoder) : REFUSE_PLAINTEXT
      return chosen?.push(chunk) ?? { done: false }
    }
    return { push }
  }

  #encryptedReader(cipher: GossipCipher, decoder: StreamDecoder): StreamReader {
    return new EncryptedStreamReader({
      label: this.#labelBytes,
      maxBytes: STREAM_BYTES_MAX,
      decrypt: (envelope, aad) => cipher.decrypt(envelope, aad),
      readPlain: (plain) => decoder.push(plain),
    })
  }
}

/** Returns true if this drop is caused by a key mismatch between the two nodes. */
export function isKeyMismatch(drop: WireDrop): drop is 'bad-seal' | 'encrypted' | 'plaintext' {
  return drop in BAD_REPLIES
}

/** Returns the error message for a reply that was dropped. */
export function explainBadReply(drop: WireDrop): string {
  const message = BAD_REPLIES[drop]
  return message === undefined ? `bad reply: ${drop}` : `bad reply: ${drop}, ${message}`
}

const REFUSE_PLAINTEXT: StreamReader = { push: () => ({ done: true, drop: 'plaintext' }) }

/** The error replies for drops that are caused by a configuration mismatch. memberlist replies in these cases too. */
const ERROR_REPLIES: Readonly<Partial<Record<WireDrop, string>>> = {
  encrypted: 'the request is encrypted and this node has no keys',
  plaintext: 'the request is not encrypted and this node requires it',
  'bad-seal': 'the request is encrypted with no key of this node',
}

const BAD_REPLIES: Readonly<Partial<Record<WireDrop, string>>> = {
  encrypted: 'the peer encrypts and this node has no keys',
  plaintext: 'the peer does not encrypt, but this node requires encryption',
  'bad-seal': 'none of the keys of this node can decrypt the reply: the peer uses different keys',
}

function withPrefix(prefix: Uint8Array, bytes: Uint8Array): Uint8Array {
  return prefix.length === 0 ? bytes : concatBytes([prefix, bytes])
}
