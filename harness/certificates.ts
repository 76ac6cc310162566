/**
 * Generates certificate authorities (CAs), certificates and revocation lists for tests. It implements just enough X.509
 * for TLS, so that tests need neither an external program nor fixture files that expire.
 */
import { createHash, generateKeyPairSync, type KeyObject, randomBytes, sign, X509Certificate } from 'node:crypto'
import { ipToBytes } from '../src/base/address.ts'

export interface Identity {
  readonly cert: string
  readonly key: string
}

export interface CertificateOptions {
  /** DNS names. */
  readonly names?: readonly string[]
  /** URIs, such as SPIFFE IDs. */
  readonly uris?: readonly string[]
  /** IP addresses. */
  readonly addresses?: readonly string[]
  /** The validity period in ms, relative to now. Default: from an hour ago to an hour from now. */
  readonly validMs?: readonly [from: number, to: number]
  /** The extended key usage. By default the extension is omitted. */
  readonly uses?: readonly ('server' | 'client')[]
  /** Whether to include the authority key identifier. Default true. */
  readonly hasAuthorityKeyId?: boolean
  /** Default: a random serial number. */
  readonly serial?: number
}

const HOUR_MS = 3_600_000
const OID = {
  ecdsaWithSha256: [0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03, 0x02],
  commonName: [0x55, 0x04, 0x03],
  basicConstraints: [0x55, 0x1d, 0x13],
  subjectAltName: [0x55, 0x1d, 0x11],
  extendedKeyUsage: [0x55, 0x1d, 0x25],
  subjectKeyIdentifier: [0x55, 0x1d, 0x0e],
  authorityKeyIdentifier: [0x55, 0x1d, 0x23],
  server: [0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x01],
  client: [0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x02],
} as const

const ALGORITHM = tlv(0x30, tlv(0x06, OID.ecdsaWithSha256))
const IS_CA = extension(OID.basicConstraints, tlv(0x30, tlv(0x01, [0xff])), true)

export class CertificateAuthority {
  readonly #name: string
  readonly #keys = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  /** The CA's own certificate, to be passed as the `ca` option. */
  readonly ca: string

  /** With a `parent`, this is an intermediate CA. */
  constructor(name = 'test authority', parent?: CertificateAuthority) {
    this.#name = name
    this.ca = this.renewed([-HOUR_MS, HOUR_MS], parent)
  }

  /** Issues a new CA certificate with the same name and key, signed by this CA or by `by`. */
  renewed(validMs: readonly [from: number, to: number], by: CertificateAuthority = this): string {
    const { publicKey } = this.#keys
    const ownKey = extension(OID.subjectKeyIdentifier, tlv(0x04, idOf(publicKey)))
    return by.#certify(this.#name, publicKey, [IS_CA, ownKey], { validMs, hasAuthorityKeyId: by !== this })
  }

  /** Returns a certificate revocation list that contains these certificates. */
  crl(revoked: readonly Identity[] = [], validMs: readonly [from: number, to: number] = [-HOUR_MS, HOUR_MS]): string {
    const now = Date.now()
    const entries = revoked.map(({ cert }) => {
      const serial = Buffer.from(new X509Certificate(cert).serialNumber, 'hex')
      return tlv(0x30, tlv(0x02, serial), time(now - HOUR_MS))
    })
    const body = tlv(
      0x30,
      tlv(0x02, [1]),
      ALGORITHM,
      nameOf(this.#name),
      time(now + validMs[0]),
      time(now + validMs[1]),
      ...(entries.length === 0 ? [] : [tlv(0x30, ...entries)]),
    )
    return this.#signed(body, 'X509 CRL')
  }

  issue(options: CertificateOptions = {}): Identity {
    const { names = [], uris = [], addresses = [], uses } = options
    const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
    const altNames = [
      ...names.map((name) => tlv(0x82, Buffer.from(name, 'latin1'))),
      ...uris.map((uri) => tlv(0x86, Buffer.from(uri, 'latin1'))),
      ...addresses.map((address) => tlv(0x87, ipToBytes(address) ?? [])),
    ]
    const extensions = altNames.length === 0 ? [] : [extension(OID.subjectAltName, tlv(0x30, ...altNames))]
    if (uses !== undefined) {
      const allowed = uses.map((use) => tlv(0x06, OID[use]))
      extensions.push(extension(OID.extendedKeyUsage, tlv(0x30, ...allowed)))
    }
    return {
      cert: this.#certify('leaf', publicKey, extensions, options),
      key: privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(),
    }
  }

  #certify(
    subject: string,
    publicKey: KeyObject,
    extensions: readonly Uint8Array[],
    { validMs: [from, to] = [-HOUR_MS, HOUR_MS], hasAuthorityKeyId = true, serial }: CertificateOptions,
  ): string {
    const now = Date.now()
    const signer = extension(OID.authorityKeyIdentifier, tlv(0x30, tlv(0x80, idOf(this.#keys.publicKey))))
    const all = hasAuthorityKeyId ? [...extensions, signer] : extensions
    const body = tlv(
      0x30,
      tlv(0xa0, tlv(0x02, [2])),
      tlv(0x02, serial === undefined ? [0x40, ...randomBytes(8)] : [serial]),
      ALGORITHM,
      nameOf(this.#name),
      tlv(0x30, time(now + from), time(now + to)),
      nameOf(subject),
      publicKey.export({ type: 'spki', format: 'der' }),
      ...(all.length === 0 ? [] : [tlv(0xa3, tlv(0x30, ...all))]),
    )
    return this.#signed(body, 'CERTIFICATE')
  }

  #signed(body: Uint8Array, label: string): string {
    const signature = sign('sha256', body, this.#keys.privateKey)
    const der = tlv(0x30, body, ALGORITHM, tlv(0x03, [0], signature))
    const lines =
      Buffer.from(der)
        .toString('base64')
        .match(/.{1,64}/g) ?? []
    return `-----BEGIN ${label}-----\n${lines.join('\n')}\n-----END ${label}-----\n`
  }
}

/** Returns the key identifier used in certificate extensions. */
function idOf(key: KeyObject): Uint8Array {
  return createHash('sha1')
    .update(key.export({ type: 'spki', format: 'der' }))
    .digest()
}

/** Encodes one DER element as type, length and value. */
function tlv(type: number, ...parts: readonly (Uint8Array | readonly number[])[]): Uint8Array {
  const value = Buffer.concat(parts.map((part) => Uint8Array.from(part)))
  const { length } = value
  const size = length < 0x80 ? [length] : length < 0x100 ? [0x81, length] : [0x82, length >> 8, length & 0xff]
  return Buffer.concat([Uint8Array.from([type, ...size]), value])
}

function extension(oid: readonly number[], value: Uint8Array, critical = false): Uint8Array {
  return tlv(0x30, tlv(0x06, oid), ...(critical ? [tlv(0x01, [0xff])] : []), tlv(0x04, value))
}

function nameOf(text: string): Uint8Array {
  if (text === '') return tlv(0x30)
  return tlv(0x30, tlv(0x31, tlv(0x30, tlv(0x06, OID.commonName), tlv(0x0c, Buffer.from(text)))))
}

/** Encodes a UTCTime, which covers the years up to 2049. */
function time(at: number): Uint8Array {
  const text = new Date(at).toISOString()
  return tlv(0x17, Buffer.from(`${text.replace(/[-:T]/g, '').slice(2, 14)}Z`))
}
