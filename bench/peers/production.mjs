/**
 * The production profile, which is the headline of the `peers` suite. Each call sends an order of 2 KB with a request
 * ID and a trace header over an encrypted connection. The server validates the order, reads both headers and returns
 * the order. Both sides record metrics. This file holds the parts that all peers share.
 */
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'

/** The deadline of each call, for peers that support one. It is the default of a shoal stub. */
export const TIMEOUT_MS = 15_000

const Address = z.object({
  name: z.string(),
  street: z.string(),
  city: z.string(),
  postalCode: z.string(),
  country: z.string().length(2),
})

export const Order = z.object({
  id: z.string().min(1),
  status: z.enum(['draft', 'placed', 'paid', 'shipped']),
  createdAt: z.string(),
  customer: z.object({ id: z.number().int(), name: z.string(), email: z.string(), isVerified: z.boolean() }),
  shipping: Address,
  billing: Address,
  items: z
    .array(
      z.object({
        sku: z.string(),
        title: z.string(),
        quantity: z.number().int().positive(),
        price: z.number().nonnegative(),
        tags: z.array(z.string()),
      }),
    )
    .min(1),
  currency: z.string().length(3),
  total: z.number().nonnegative(),
  note: z.string().optional(),
})

const PRODUCTS = ['Espresso cup, porcelain', 'Coffee grinder with steel burrs', 'Paper filters, pack of 100']

export function newOrder() {
  const address = { name: 'Alice Example', street: '12 Harbour Street', city: 'Lisbon', postalCode: '1100-148' }
  return {
    id: '0b9f6c1e-5d0a-4c57-9a3e-7f2d8b41c6aa',
    status: 'placed',
    createdAt: '2026-03-14T09:26:53.589Z',
    customer: { id: 48_213, name: 'Alice Example', email: 'alice@example.com', isVerified: true },
    shipping: { ...address, country: 'PT' },
    billing: { ...address, country: 'PT' },
    items: Array.from({ length: 13 }, (_, i) => ({
      sku: `SKU-${104_200 + i * 37}`,
      title: PRODUCTS[i % PRODUCTS.length],
      quantity: 1 + (i % 4),
      price: (499 + i * 125) / 100,
      tags: ['kitchen', i % 2 === 0 ? 'sale' : 'new'],
    })),
    currency: 'EUR',
    total: 394.69,
    note: 'Please ring twice, and leave the parcel with a neighbour if nobody is at home.',
  }
}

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
