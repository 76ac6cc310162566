/**
 * The production profile, which is the headline of the `peers` suite. Each call sends one of the orders in
 * `harness/orders.mjs` with a request ID and a trace header over an encrypted connection. The server validates the
 * order, reads both headers and returns the order. Both sides record metrics. This file holds the headers and keys that
 * all peers share.
 */
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'

/** The deadline of each call, for peers that support one. It is the default of a shoal stub. */
export const TIMEOUT_MS = 15_000

let calls = 0

/** Returns headers that differ for each call, as real ones do, so that no peer can cache or compress them away. */
export function newHeaders() {
  const serial = (++calls).toString(16).padStart(12, '0')
  return {
    'x-request-id': `3f2b8c1e-9d4a-4e7b-8a55-${serial}`,
    traceparent: `00-4bf92f3577b34da6a3ce${serial}-00f0${serial}-01`,
  }
}

/** Throws unless a handler has received both headers, so that a peer cannot gain time by dropping them. */
export function requireHeaders(requestId, traceparent) {
  if (requestId?.length !== 36 || traceparent?.length !== 55) throw new Error('a header is missing')
}

/** The benchmark sets this variable for the production profile. It holds a CA and a certificate for `localhost`. */
const { BENCH_CERTIFICATES: folder } = process.env

export const isProduction = folder !== undefined

/** Returns the path of `ca`, `cert` or `key`. */
export function pemPath(name) {
  return join(folder, `${name}.pem`)
}

export function readPem(name) {
  return readFileSync(pemPath(name))
}

/** Returns 32 bytes that both programs of a peer share, for peers that encrypt with a shared key. */
export function sharedKey() {
  return createHash('sha256').update(readPem('key')).digest()
}
