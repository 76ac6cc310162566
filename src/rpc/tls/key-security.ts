/**
 * TLS 1.3 with a pre-shared key (PSK). The PSK is derived with HKDF from the gossip key and the cluster name, so it
 * does not reveal the gossip key. Outgoing connections use the primary key, and incoming ones may use any key. A key
 * proves that the peer belongs to the cluster, but not which node it is.
 */
import type { ConnectionOptions, TLSSocket, TlsOptions } from 'node:tls'
import { invalidOption } from '../../base/errors.ts'
import { runtimeName } from '../../base/platform.ts'
import { type ConnectionProof, NOTHING_PROVEN } from '../wire/hello.ts'
import { type ChannelSecurity, TLS_VERSION } from './channel-security.ts'

interface SharedKey {
  /** The PSK identity, which names the key on the wire without revealing it. */
  readonly id: string
  readonly secret: Uint8Array
}

/** The cipher suites with SHA-256, the hash that TLS 1.3 assumes for a pre-shared key. */
const SUITES = 'TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256'
const SECRET_BYTES = 32
const ID_BYTES = 16

export class KeySecurity implements ChannelSecurity {
  readonly kind = 'keys'
  readonly #cluster: string
  #keys: readonly SharedKey[] = []
  /** The ID of the key that each handshake used. Handshakes without a key, such as resumed sessions, have no entry. */
  readonly #usedIds = new WeakMap<TLSSocket, string>()

  /** Throws INVALID_OPTION on Deno and Bun, which ignore `pskCallback`, so that every handshake would fail. */
  constructor(keys: readonly Uint8Array[], cluster: string) {
    if (runtimeName() !== 'Node.js') {
      throw invalidOption(
        `keys alone cannot encrypt calls on ${runtimeName()}, which does not support TLS with pre-shared keys. ` +
          "Keep 'keys' for gossip and also set 'rpc.tls' (certificates) on every node of the cluster, or use Node.js",
      )
    }
    this.#cluster = cluster
    this.setKeys(keys)
  }

  /** Replaces the keys. The first is the primary key. Returns whether the primary key has changed. */
  setKeys(keys: readonly Uint8Array[]): boolean {
    const primaryId = this.#keys[0]?.id
    this.#keys = keys.map((key) => derive(key, this.#cluster))
    return primaryId !== undefined && primaryId !== this.#keys[0]?.id
  }

  clientOptions(): ConnectionOptions {
    const [primary] = this.#keys
    return {
      ...TLS_VERSION,
      ciphers: SUITES,
      pskCallback: () => (primary === undefined ? null : { psk: primary.secret, identity: primary.id }),
      // This runs only if the callee presented a certificate instead. `callerHandshakeFault` explains the code.
      checkServerIdentity: () =>
        Object.assign(new Error('the peer presented a certificate'), { code: 'CERT_INSTEAD_OF_KEY' }),
    }
  }

  serverOptions(): TlsOptions {
    return {
      ...TLS_VERSION,
      ciphers: SUITES,
      pskCallback: (socket, id) => {
        const key = this.#keys.find((known) => known.id === id)
        if (key === undefined) return null
        this.#usedIds.set(socket, key.id)
        return key.secret
      },
    }
  }

  verifyCallee(socket: TLSSocket): string | undefined {
    // Node.js would also accept a certificate. It reports a PSK handshake as a reused session without a certificate.
    const isByKey = socket.isSessionReused() && socket.getPeerX509Certificate() === undefined
    return isByKey ? undefined : 'the handshake was not made with the keys of the cluster'
  }

  verifyCaller(socket: TLSSocket): ConnectionProof {
    const keyId = this.#usedIds.get(socket)
    if (keyId !== undefined && this.#isKnown(keyId)) return { ...NOTHING_PROVEN, isTrusted: () => this.#isKnown(keyId) }
    const message = 'the handshake was not made with a key of the cluster'
    return { ...NOTHING_PROVEN, refusal: { reason: 'tls-without-key', message } }
  }

  #isKnown(keyId: string): boolean {
    return this.#keys.some(({ id }) => id === keyId)
  }
}

function derive(key: Uint8Array, cluster: string): SharedKey {
  const { hkdfSync } = process.getBuiltinModule('node:crypto')
  const part = (what: string, bytes: number): Uint8Array =>
    new Uint8Array(hkdfSync('sha256', key, 'shoal rpc 1', `${what}\0${cluster}`, bytes))
  return { id: part('id', ID_BYTES).toHex(), secret: part('psk', SECRET_BYTES) }
}
