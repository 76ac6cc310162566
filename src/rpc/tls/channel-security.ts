/**
 * The interface through which the two ends of a connection authenticate: the options for the TLS handshake, and the
 * checks after it. It is implemented with the cluster keys in `key-security.ts`, and with certificates in
 * `certificate-security.ts`. This file also translates the OpenSSL error code of a failed handshake into a drop reason
 * and a message for the operator.
 */
import type { ConnectionOptions, TLSSocket, TlsOptions } from 'node:tls'
import type { ConnectionProof, Refusal } from '../wire/hello.ts'

export interface ChannelSecurity {
  readonly kind: 'keys' | 'certificates'
  /** The TLS options for outgoing connections. */
  clientOptions(): ConnectionOptions
  /** The TLS options for incoming connections. */
  serverOptions(): TlsOptions
  /** Returns why the callee must not be trusted, or `undefined` if it may. Called before the hello is sent. */
  verifyCallee(socket: TLSSocket, node: string): string | undefined
  /** Returns what the finished handshake has proven about the caller. */
  verifyCaller(socket: TLSSocket): ConnectionProof
}

/** Both ends run this package, so no older version is needed. */
export const TLS_VERSION = { minVersion: 'TLSv1.3', maxVersion: 'TLSv1.3' } as const

type Explanation<Reason extends string = string> = readonly [pattern: RegExp, reason: Reason, message: string]

const NO_KEY = 'the nodes have no key in common, belong to different clusters, or only one of them uses certificates'

/** Errors on the callee's side. */
const CALLEE_ERRORS: readonly Explanation<Refusal['reason']>[] = [
  [/WRONG_VERSION_NUMBER|HTTP_REQUEST|HTTPS_PROXY|PACKET_LENGTH/, 'tls-plaintext', 'the caller does not use TLS'],
  [/NO_SUITABLE_SIGNATURE|NO_SHARED_CIPHER|NO_CERTIFICATE_SET/, 'tls-wrong-key', NO_KEY],
  [/BINDER|DECRYPT|BAD_PSK/, 'tls-wrong-key', 'the caller names a key that it does not have'],
  [/UNSUPPORTED_PROTOCOL|VERSION_TOO_LOW|ALERT_PROTOCOL_VERSION/, 'tls-version', 'the caller does not support TLS 1.3'],
  [/ALERT_(UNKNOWN_CA|BAD_CERT|CERT)/, 'tls-distrusted', 'the caller does not accept this node’s certificate'],
]

/** Matches the codes of all certificate verification errors. */
const CERTIFICATE_ERROR = /ISSUER|VERIFY|SELF_SIGNED|CERT_|CRL|CA$/

/** Errors on the caller's side. */
const CALLER_ERRORS: readonly Explanation[] = [
  [
    /WRONG_VERSION_NUMBER|PACKET_LENGTH/,
    'tls-plaintext',
    'the peer does not use TLS: it has neither keys nor certificates',
  ],
  [/ALERT_HANDSHAKE_FAILURE|ALERT_ILLEGAL_PARAMETER|ALERT_DECRYPT/, 'tls-wrong-key', NO_KEY],
  [/PROTOCOL_VERSION|UNSUPPORTED_PROTOCOL/, 'tls-version', 'the peer does not support TLS 1.3'],
  [/CERT_HAS_EXPIRED|CERT_NOT_YET_VALID/, 'tls-expired', 'its certificate is not valid at this time'],
  [CERTIFICATE_ERROR, 'tls-untrusted', 'its certificate is not accepted by this node’s ca'],
  [/ALERT/, 'tls-refused', 'the peer refused the TLS handshake'],
  [
    /ECONNRESET|EPIPE/,
    'tls-broken-off',
    'the peer aborted the TLS handshake: it may accept only plaintext, or have run out of file descriptors',
  ],
]

/** Errors on the side of a caller that uses the cluster keys, and therefore accepts no certificate. */
const KEY_CALLER_ERRORS: readonly Explanation[] = [
  [CERTIFICATE_ERROR, 'tls-wrong-key', 'the peer uses certificates, but this node uses the cluster keys'],
  ...CALLER_ERRORS,
]

/** Explains a failed handshake on the callee, which counts and reports it. */
export function calleeHandshakeFault(code: string | undefined): Refusal {
  return (
    explain(CALLEE_ERRORS, code) ?? {
      reason: 'tls-failed',
      message: `the TLS handshake failed: ${code ?? 'no reason'}`,
    }
  )
}

/** Explains a failed handshake on the caller. Returns `undefined` for an error that is not related to TLS. */
export function callerHandshakeFault(
  code: string | undefined,
  kind: ChannelSecurity['kind'],
): Refusal<string> | undefined {
  return explain(kind === 'keys' ? KEY_CALLER_ERRORS : CALLER_ERRORS, code)
}

function explain<Reason extends string>(table: readonly Explanation<Reason>[], code = ''): Refusal<Reason> | undefined {
  const found = table.find(([pattern]) => pattern.test(code))
  if (found === undefined) return undefined
  const [, reason, message] = found
  return { reason, message: `${message} (${code})` }
}
