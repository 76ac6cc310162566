/**
 * Property tests which check that the default codec encodes, decodes and refuses exactly like the reference codec.
 * `scale` multiplies the number of random cases.
 */

import * as fc from 'fast-check'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type Random, randomInt, seededRandom } from '../../../src/base/random.ts'
import { isBundled } from '../../../src/rpc/codec/bundle.ts'
import { MsgpackCodec, type PayloadCodec, PlainCodec } from '../../../src/rpc/codec/codec.ts'
import type { PayloadForm } from '../../../src/rpc/codec/writer.ts'
import { TEST_SEED } from '../suite-size.ts'
import { temporalValue } from './temporal-values.ts'

const seed = TEST_SEED
const limits = { payloadBytesMax: 100_000, decodedBytesMax: 20_000 }
const reference = new MsgpackCodec(limits)

const leaf = fc.oneof(
  fc.string({ unit: 'binary', maxLength: 80 }),
  fc.string({ unit: 'grapheme', minLength: 40, maxLength: 300 }),
  fc.string({ maxLength: 40 }),
  fc.integer(),
  fc.maxSafeInteger(),
  fc.double(),
  fc.boolean(),
  fc.constantFrom(null, undefined, -0, 0, '', 127, 128, 255, 256, 65_535, 65_536, 2 ** 32 - 1, 2 ** 32, -32, -33, -128),
  fc.constantFrom(-129, -32_768, -32_769, -(2 ** 31), -(2 ** 31) - 1, '\ufeffx', '\ud800', `${'é'.repeat(60)}\udc00`),
  fc.date({ noInvalidDate: false }),
  fc.uint8Array({ maxLength: 300 }),
  fc.uint8Array({ maxLength: 300 }).map((bytes) => Buffer.from(bytes)),
)
const rareLeaf = fc.oneof(
  fc.bigInt(),
  fc.tuple(fc.bigInt(-2n, 2n), fc.bigInt(0n, 66n), fc.bigInt(-1n, 1n)).map(([sign, bits, off]) => (sign << bits) + off),
  fc.constantFrom(`\ufeff${'b'.repeat(60)}`, `${'é'.repeat(20)}\ud800`, `${'r'.repeat(40)}\ufffd`, new URL('a:b')),
  temporalValue,
  fc.float64Array({ maxLength: 4 }),
  fc.constantFrom<unknown>(() => 1, Symbol('s'), new Error('e'), new (class Account {})(), Object.create(null)),
)
const key = fc.oneof(
  fc.string({ maxLength: 40 }),
  fc.string({ unit: 'binary', maxLength: 12 }),
  fc.nat({ max: 3_000 }).map(String),
  fc.constantFrom('\0', '\x001', '007', '4294967294', '4294967295', `${'k'.repeat(60)}\ud800`),
  fc.constantFrom('prototype', '\0constructor', 'k\ud800'),
)
/** Generates objects that often have the same keys, or the same first keys. */
const similarObjects = (value: fc.Arbitrary<unknown>): fc.Arbitrary<unknown> =>
  fc
    .uniqueArray(fc.constantFrom('id', 'name', 'n', 'tags', 'is', 'nick', 'a b', 'constructor'), { maxLength: 4 })
    .chain((keys) => fc.record(Object.fromEntries(keys.map((each) => [each, value]))))
/** Keys of every length up to just beyond the limit for the keys of a record. Each pair differs in one character. */
const SIMILAR_KEYS = Array.from({ length: 64 }, (_, i) => [
  'k'.repeat(i + 1),
  `${'k'.repeat(i >> 1)}x`.padEnd(i + 1, 'k'),
]).flat()
/** Generates arrays of equal wide objects, whose keys a codec learns over the course of several values. */
const wideObjects = fc
  .tuple(fc.oneof(fc.subarray(SIMILAR_KEYS, { maxLength: 50 }), fc.subarray(SIMILAR_KEYS.slice(0, 16))), leaf)
  .map(([keys, first]) => new Array(3).fill(Object.fromEntries(keys.map((each, i) => [each, i === 0 ? first : i]))))
class Entity {
  readonly id: unknown
  constructor(id: unknown) {
    this.id = id
  }
  toJSON(): unknown {
    return this.id
  }
}
/** Each function wraps a value in an object that is not sent by its own keys. */
const wrappers = fc.constantFrom<(inner: unknown) => unknown>(
  (inner) => new Entity(inner),
  (inner) => ({ id: 1, toJSON: () => inner }),
  (inner) => Object.defineProperty({ id: 1 }, 'toJSON', { value: () => inner }),
  (inner) => Object.assign(new Set([inner]), { toJSON: () => 1 }),
  (inner) => Object.assign(new RangeError('e', { cause: inner }), { code: 'E', data: inner }),
)
const { value } = fc.letrec<{ value: unknown }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 5, depthSize: 'small' },
    { weight: 8, arbitrary: leaf },
    { weight: 2, arbitrary: rareLeaf },
    { weight: 4, arbitrary: fc.array(tie('value'), { maxLength: 20 }) },
    { weight: 1, arbitrary: wideObjects },
    { weight: 6, arbitrary: similarObjects(tie('value')) },
    { weight: 2, arbitrary: fc.dictionary(key, tie('value'), { maxKeys: 20, noNullPrototype: true }) },
    {
      weight: 1,
      arbitrary: fc.array(fc.tuple(tie('value'), tie('value')), { maxLength: 4 }).map((entries) => new Map(entries)),
    },
    { weight: 1, arbitrary: fc.array(tie('value'), { maxLength: 4 }).map((items) => new Set(items)) },
    { weight: 2, arbitrary: fc.tuple(wrappers, tie('value')).map(([wrap, inner]) => wrap(inner)) },
  ),
}))

/** Captures the result of a codec operation, or its error. */
function outcome(use: () => unknown): { value?: unknown; refused?: string } {
  try {
    return { value: use() }
  } catch (error) {
    return { refused: String(error) }
  }
}

/** Encodes to a string, because strings are compared much faster than byte arrays. */
const encoded = (by: PayloadCodec, each: unknown): { value?: unknown; refused?: string } =>
  outcome(() => Buffer.from(by.encode(each, 'args')).toString('latin1'))

const encodedAs = (form: PayloadForm, by: PlainCodec, each: unknown): { value?: unknown; refused?: string } =>
  outcome(() => by.encodeAs(form, each, 'args').slice())

/** Puts the value behind a string that is long enough to start a bundle, in Latin-1 or in UTF-16. */
function bundledSample(each: unknown, index: number): { value?: unknown } {
  const first = index % 2 === 0 ? 'é'.repeat(90) : 'я'.repeat(90)
  return encodedAs('records', new PlainCodec(limits), [
    first,
    new Uint8Array(85),
    each,
    { id: 'short', name: 'more than a slice' },
  ])
}

/** Adds records that define and reuse a shape. The codec sends a shape as a record from its second object on. */
function recordSample(each: unknown): { value?: unknown } {
  const records = [1, 2, 3].map((id) => ({ id, tags: [] }))
  return encodedAs('records', new PlainCodec(limits, 2), [...records, each, each, each])
}

const SAMPLERS: Record<PayloadForm | 'bundled', (each: unknown, index: number) => { value?: unknown }> = {
  plain: (each) => outcome(() => reference.encode(each, 'v').slice()),
  bundled: bundledSample,
  records: recordSample,
}

function encodeAlike(one: unknown, other: unknown): boolean {
  const [a, b] = [encoded(reference, one), encoded(reference, other)]
  return a.value === b.value && a.refused === b.refused
}

export function codecsAgree(scale: number): void {
  // Half of the corrupted payloads cause an error, and capturing their stack traces would take most of the time.
  const limit = Error.stackTraceLimit
  beforeAll(() => {
    Error.stackTraceLimit = 0
  })
  afterAll(() => {
    Error.stackTraceLimit = limit
  })

  describe.each([
    ['as users have it', undefined],
    ['with code for every shape', 1],
    ['with records for most shapes', 3],
  ])(`the default codec, %s (SEED=${seed})`, (_name, learnEvery) => {
    it('produces the same bytes and errors as the reference codec, and decodes its own output', async () => {
      const codec = new PlainCodec(limits, learnEvery)
      let padding = 0
      const check = (sent: unknown): void => {
        // Reset the codec's buffer to its initial 4 KiB, so that the padded value crosses the end of it.
        codec.giveAway(codec.encode(1, 'v'))
        const late = [new Uint8Array(3_300 + (padding++ % 790)), sent, 'after it']
        expect(encoded(codec, late)).toStrictEqual(encoded(reference, late))
        const ours = encoded(codec, sent)
        expect(ours).toStrictEqual(encoded(reference, sent))
        if (ours.value === undefined) return
        // The decoded value may differ from the sent one: the results of toJSON in a set can be duplicates.
        const bytes = Buffer.from(ours.value as string, 'latin1')
        expect(encoded(codec, codec.decode(bytes))).toStrictEqual(encoded(reference, reference.decode(bytes)))
      }
      await fc.assert(fc.property(value, check), { numRuns: 600 * scale, seed })
    })

    it('preserves and refuses the same values with bundled strings and records', async () => {
      const codec = new PlainCodec(limits, learnEvery)
      let padding = 0
      let bundledCount = 0
      const check = (sent: unknown): void => {
        codec.giveAway(codec.encode(1, 'v'))
        for (const each of [sent, [new Uint8Array(3_300 + (padding++ % 790)), sent, 'after it']]) {
          const theirs = encoded(reference, each)
          const ours = encodedAs('records', codec, each)
          if (theirs.refused !== undefined) expect(ours).toStrictEqual(theirs)
          else if (isBundled(ours.value as Uint8Array, 0)) bundledCount++
          if (theirs.value === undefined) continue
          const expected = reference.decode(Buffer.from(theirs.value as string, 'latin1'))
          for (const decoder of [codec, reference])
            expect(encoded(reference, decoder.decode(ours.value as Uint8Array))).toEqual(encoded(reference, expected))
        }
      }
      await fc.assert(fc.property(value, check), { numRuns: 300 * scale, seed })
      expect(bundledCount).toBeGreaterThan(100 * scale)
    })

    it.each(['plain', 'bundled', 'records'] as const)(
      'decodes and refuses corrupted %s payloads like the reference codec',
      async (form) => {
        const random = seededRandom(seed)
        const samples = (await fc.sample(value, { numRuns: Math.min(600, 600 * scale), seed }))
          .map(SAMPLERS[form])
          .map((sample) => sample.value)
          .filter((bytes) => bytes instanceof Uint8Array)
        const tally = { read: 0, refused: 0 }
        let codec = new PlainCodec(limits, learnEvery)
        for (let i = 0; i < 12_000 * scale; i++) {
          if (i % 500 === 0) codec = new PlainCodec(limits, learnEvery)
          const bytes = corrupt(samples[randomInt(random, samples.length)] ?? Buffer.alloc(0), random)
          const ours = outcome(
            i % 2 === 0 ? () => codec.decode(bytes) : () => codec.decodePart(withPadding(bytes), 3, 3 + bytes.length),
          )
          const theirs = outcome(() => reference.decode(bytes))
          if (theirs.refused === undefined) tally.read++
          else tally.refused++
          // `expect` and deep comparisons would take most of the time, so they run only to report a difference.
          if (theirs.refused?.startsWith('PayloadError') === false) expect.fail(theirs.refused)
          if (ours.refused === theirs.refused && (ours.refused !== undefined || encodeAlike(ours.value, theirs.value)))
            continue
          const hex = Buffer.from(bytes).toString('hex')
          expect({ ...ours, hex }).toStrictEqual({ ...theirs, hex })
        }
        expect(tally.read).toBeGreaterThan(300 * scale)
        expect(tally.refused).toBeGreaterThan(300 * scale)
      },
    )
  })
}

/** Surrounds the bytes with UTF-8 continuation bytes, which a decoder that reads out of bounds would pick up. */
function withPadding(bytes: Uint8Array): Uint8Array {
  const whole = new Uint8Array(bytes.length + 6).fill(0xbf)
  whole.set(bytes, 3)
  return whole
}

/**
 * Randomly deletes, inserts and overwrites bytes. The result has no surrogate in UTF-8, which the codecs read differently
 * on purpose: the default codec keeps it in a short string, and the library of the reference replaces it.
 */
function corrupt(sample: Uint8Array, random: Random): Uint8Array {
  const bytes = [...sample.subarray(0, 600)]
  for (let edits = randomInt(random, 5); edits > 0; edits--) {
    const at = randomInt(random, bytes.length + 1)
    const kind = randomInt(random, 4)
    if (kind === 0) bytes.splice(at, 1 + randomInt(random, 4))
    else if (kind === 1) bytes.splice(at, 0, randomInt(random, 256))
    else if (kind === 2) bytes[at] = 0x80 + randomInt(random, 128)
    else if (at < bytes.length) bytes[at] = randomInt(random, 256)
  }
  return Uint8Array.from(bytes, (byte, at) => (byte === 0xed && ((bytes[at + 1] ?? 0) & 0xe0) === 0xa0 ? 0xec : byte))
}
