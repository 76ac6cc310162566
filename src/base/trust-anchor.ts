/** Lets an intermediate CA end a certificate chain, as it does for Go's TLS clients. */
import type { X509Certificate } from 'node:crypto'
import { runtimeName } from './platform.ts'

/** The DER trust settings that OpenSSL appends to a trusted certificate: serverAuth and clientAuth. */
const TRUST = Buffer.from('3016301406082b0601050507030106082b06010505070302', 'hex')

/**
 * Converts a certificate of the option `ca` into a trust anchor for OpenSSL. An intermediate CA counts as one only if
 * its PEM text marks it as trusted. The Node.js option `allowPartialTrustChain` has no effect on servers, and would
 * also trust node certificates. Deno and Bun do not use OpenSSL, and cannot read the marked form.
 */
export function toTrustAnchor(certificate: X509Certificate, pem: string): string {
  if (runtimeName() !== 'Node.js' || !certificate.ca) return pem
  const isRoot = certificate.checkIssued(certificate) && certificate.verify(certificate.publicKey)
  if (isRoot) return pem
  const lines = Buffer.concat([certificate.raw, TRUST]).toString('base64').replace(/.{64}/g, '$&\n')
  return `-----BEGIN TRUSTED CERTIFICATE-----\n${lines}\n-----END TRUSTED CERTIFICATE-----\n`
}
