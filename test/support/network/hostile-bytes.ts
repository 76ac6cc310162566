/** Generates malformed input for fuzz tests: random bytes, and mutations of valid messages. */
import { concatBytes } from '../../../src/base/bytes.ts'
import { type Random, randomInt } from '../../../src/base/random.ts'

/** Bytes with a special meaning in MessagePack or in memberlist's protocol. */
const SPECIAL_BYTES = Uint8Array.from([
  ...[0x00, 0x07, 0x08, 0x09, 0x0a, 0x0c, 0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc0, 0xc1, 0xc4, 0xc6, 0xc7, 0xc9],
  ...[0xca, 0xcf, 0xd3, 0xd8, 0xd9, 0xdb, 0xdc, 0xdd, 0xde, 0xdf, 0xe0, 0xf4, 0xff],
])

type Damage = (sample: Uint8Array, random: Random, samples: readonly Uint8Array[]) => Uint8Array

export function randomBytes(random: Random, bytesMax: number): Uint8Array {
  return Uint8Array.from({ length: 1 + randomInt(random, bytesMax) }, () => randomInt(random, 256))
}

/** Returns random bytes with a high proportion of special ones. */
export function specialBytes(random: Random, length: number): Uint8Array {
  const bytes = new Uint8Array(length)
  for (let i = 0; i < length; i++) bytes[i] = random() < 0.3 ? specialByte(random) : randomInt(random, 256)
  return bytes
}

/** Returns a random sample with one random mutation. */
export function damaged(samples: readonly Uint8Array[], random: Random): Uint8Array {
  return damagedOne(pick(samples, random), random, samples)
}

/** Applies one random mutation to the sample. `others` supplies the second half for a splice. */
export function damagedOne(sample: Uint8Array, random: Random, others: readonly Uint8Array[]): Uint8Array {
  return pick(DAMAGES, random)(sample, random, others)
}

export function pick<T>(items: readonly T[], random: Random): T {
  return items[randomInt(random, items.length)] as T
}

/** Returns the headers of `depth` nested MessagePack arrays or maps, without the innermost value. */
export function nested(depth: number, opening: number): Uint8Array {
  const isMap = opening >= 0x80 && opening <= 0x8f
  const bytes = new Uint8Array(isMap ? 2 * depth : depth).fill(opening)
  // A map entry needs a key before its value, so the empty string is inserted.
  if (isMap) for (let at = 1; at < bytes.length; at += 2) bytes[at] = 0xa0
  return bytes
}

function specialByte(random: Random): number {
  return SPECIAL_BYTES[randomInt(random, SPECIAL_BYTES.length)] as number
}

function flipped(sample: Uint8Array, random: Random): Uint8Array {
  const bytes = sample.slice()
  for (let flips = 1 + randomInt(random, 4); flips > 0; flips--) {
    const at = randomInt(random, bytes.length)
    bytes[at] = (bytes[at] as number) ^ (1 << randomInt(random, 8))
  }
  return bytes
}

function truncated(sample: Uint8Array, random: Random): Uint8Array {
  return sample.slice(0, randomInt(random, sample.length))
}

/** Joins the start of this sample to the end of another. */
function spliced(sample: Uint8Array, random: Random, samples: readonly Uint8Array[]): Uint8Array {
  const other = pick(samples, random)
  const head = sample.subarray(0, randomInt(random, sample.length + 1))
  return concatBytes([head, other.subarray(randomInt(random, other.length + 1))])
}

/** Sets four bytes to 0xff, which turns a length or count into its maximum. */
function overwritten(sample: Uint8Array, random: Random): Uint8Array {
  const at = randomInt(random, sample.length)
  return sample.slice().fill(0xff, at, at + 4)
}

/** Repeats a part of the sample. */
function doubled(sample: Uint8Array, random: Random): Uint8Array {
  const end = randomInt(random, sample.length + 1)
  return concatBytes([sample.subarray(0, end), sample.subarray(randomInt(random, end + 1))])
}

/** Replaces one byte with a special one. */
function retyped(sample: Uint8Array, random: Random): Uint8Array {
  const bytes = sample.slice()
  bytes[randomInt(random, bytes.length)] = specialByte(random)
  return bytes
}

/** Inserts a few bytes. */
function stuffed(sample: Uint8Array, random: Random): Uint8Array {
  const at = randomInt(random, sample.length + 1)
  return concatBytes([sample.subarray(0, at), specialBytes(random, randomInt(random, 6)), sample.subarray(at)])
}

/** MessagePack headers and numbers with extreme values. */
const EXTREMES: readonly Uint8Array[] = [
  [0xa0],
  [0xbf],
  [0x80],
  [0x8f],
  [0x90],
  [0x9f],
  [0xda, 0xff, 0xff],
  [0xdb, 0xff, 0xff, 0xff, 0xff],
  [0xdb, 0x7f, 0xff, 0xff, 0xff],
  [0xc6, 0xff, 0xff, 0xff, 0xff],
  [0xc9, 0xff, 0xff, 0xff, 0xff, 1],
  [0xdd, 0xff, 0xff, 0xff, 0xff],
  [0xdf, 0xff, 0xff, 0xff, 0xff],
  [0xde, 0xff, 0xff],
  [0xdc, 0xff, 0xff],
  [0xcd, 0xff, 0xff],
  [0xce, 0xff, 0xff, 0xff, 0xff],
  [0xce, 0xf0, 0, 0, 0],
  [0xcf, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
  [0xd1, 0x80, 0],
  [0xd2, 0x80, 0, 0, 0],
  [0xd3, 0x80, 0, 0, 0, 0, 0, 0, 0],
  [0xcb, 0x7f, 0xf8, 0, 0, 0, 0, 0, 0],
].map((bytes) => Uint8Array.from(bytes))

function stretched(sample: Uint8Array, random: Random): Uint8Array {
  let at = randomInt(random, sample.length)
  // Advances to the next byte that may be the header of a value.
  for (let looked = 0; looked < 16 && at + 1 < sample.length && (sample[at] as number) < 0x80; looked++) at++
  return concatBytes([sample.subarray(0, at), pick(EXTREMES, random), sample.subarray(at + 1)])
}

/** Inserts up to 400 levels of nesting. */
function deepened(sample: Uint8Array, random: Random): Uint8Array {
  const at = randomInt(random, sample.length)
  const depth = 1 + randomInt(random, 400)
  return concatBytes([sample.subarray(0, at), nested(depth, pick([0x91, 0x81], random)), sample.subarray(at)])
}

const DAMAGES: readonly Damage[] = [
  flipped,
  flipped,
  truncated,
  spliced,
  overwritten,
  doubled,
  retyped,
  retyped,
  stuffed,
  stretched,
  stretched,
  deepened,
]
