/**
 * Protects against hash flooding in decoded maps and sets. V8 hashes strings with a secret seed but numbers without
 * one, so a peer can send numbers that all land in one bucket. Inserting them takes quadratic time: 325 KB of such
 * integers block the process for seconds, and a message of the maximum size for more than an hour.
 *
 * This file reimplements V8's hash to count the collisions before anything is inserted. If an engine changes its hash,
 * ordinary numbers are still accepted.
 */

/** The hash collisions allowed in all maps and sets of one payload: about 50 ms of work, or 3,700 colliding numbers. */
export const COLLISIONS_MAX = 2_097_152
/** Ordinary data puts fewer than this many numbers into one bucket. */
const ORDINARY_PER_BUCKET = 64
/** V8's hash for numbers that are not 32-bit integers, as the factor, addend and shift of each round. */
const HASH64_ROUNDS = [
  [0x3_ffff, -1, 31],
  [21, 0, 11],
  [65, 0, 22],
] as const

const float = new Float64Array(1)
const floatBits = new DataView(float.buffer)

/** Estimates how many excess comparisons it would take to insert every `stride`th item as a key. */
export function countCollisions(items: readonly unknown[], stride: 1 | 2): number {
  if (items.length <= ORDINARY_PER_BUCKET * stride) return 0
  const bucketSizes = new Uint32Array(items.length)
  let buckets = ORDINARY_PER_BUCKET
  let count = 0
  let comparisons = 0
  for (let i = 0; i < items.length; i += stride) {
    const item = items[i]
    if (typeof item !== 'number' && typeof item !== 'bigint') continue
    // V8 doubles the number of buckets at this point, which separates some of the numbers.
    if (++count > 2 * buckets) {
      bucketSizes.fill(0, 0, buckets)
      buckets *= 2
    }
    const bucket = hashOf(item) & (buckets - 1)
    const before = bucketSizes[bucket] as number
    if (before >= ORDINARY_PER_BUCKET) comparisons += before
    bucketSizes[bucket] = before + 1
  }
  return comparisons
}

function hashOf(value: number | bigint): number {
  if (typeof value === 'bigint') {
    // V8 hashes the lowest 64 bits of the magnitude.
    const bits = BigInt.asUintN(64, value < 0n ? -value : value)
    return hash64(Number(bits >> 32n), Number(bits & 0xffff_ffffn))
  }
  if ((value | 0) === value) return hash32(value)
  float[0] = value
  return hash64(floatBits.getUint32(4, true), floatBits.getUint32(0, true))
}

function hash32(value: number): number {
  let hash = Math.imul(value, 0x7fff) - 1
  hash = Math.imul(hash ^ (hash >>> 12), 5)
  hash = Math.imul(hash ^ (hash >>> 4), 2_057)
  return hash ^ (hash >>> 16)
}

function hash64(upper: number, lower: number): number {
  let high = upper
  let low = lower
  for (const [factor, addend, shift] of HASH64_ROUNDS) {
    const product = low * factor + addend
    high = (high * factor + Math.floor(product / 0x1_0000_0000)) >>> 0
    low = (product ^ ((product >>> shift) | (high << (32 - shift)))) >>> 0
    high = (high ^ (high >>> shift)) >>> 0
  }
  return low
}
