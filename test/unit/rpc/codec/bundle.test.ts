import { describe, expect, it } from 'vitest'
import { DECODED_BYTES_MAX } from '../../../../src/base/msgpack-scan.ts'
import { isBundled } from '../../../../src/rpc/codec/bundle.ts'
import { MsgpackCodec, PayloadError, PlainCodec } from '../../../../src/rpc/codec/codec.ts'
import { NOT_PLAIN, PlainReader } from '../../../../src/rpc/codec/reader.ts'

/** This string is long enough to start a bundle. */
const FIRST = 'x'.repeat(96)

const u32 = (value: number): number[] => [value >>> 24, (value >>> 16) & 0xff, (value >>> 8) & 0xff, value & 0xff]
const reference = (length: number): number[] => [0xd4, 8, length]
const latin1 = (text: string): number[] => [1, ...u32(text.length), ...Buffer.from(text, 'latin1')]
const payload = (value: readonly number[], segments: readonly number[]): Uint8Array =>
  Uint8Array.from([0xc1, ...u32(value.length), ...value, ...segments])

function encodeBundled(value: unknown): Uint8Array {
  return new PlainCodec().encodeAs('records', value, 'v')
}

describe('a payload with bundled strings', () => {
  it('has the documented layout', () => {
    const long = 'é'.repeat(1_024)
    const value = [0x93, 0xd5, 8, 4, 0, 0x81, 0xa1, 0x6b, ...reference(1), 0xa0]
    const segments = [...latin1(long), 2, ...u32(1), 0x4f, 0x04]
    expect(encodeBundled([long, { k: 'я' }, ''])).toEqual(payload(value, segments))
  })

  it('is not used for a small value', () => {
    expect(encodeBundled([42, 'Zoë'])).toEqual(new MsgpackCodec().encode([42, 'Zoë'], 'v'))
  })

  it.each<[string, readonly unknown[]]>([
    ['lone surrogates', ['\ud83d', '\ude00', `${'a'.repeat(300)}\udc00`, '\ud83d']],
    ['byte order marks', ['\ufeff', `\ufeff${'a'.repeat(2_000)}`, `\ufffe${'a'.repeat(2_000)}`]],
    ['every Latin-1 character', Array.from({ length: 257 }, (_, code) => String.fromCharCode(code).repeat(5))],
    ['every boundary length', [1, 12, 13, 255, 256, 1_024, 1_025, 65_535, 65_536].map((size) => 'я'.repeat(size))],
    ['strings inside rare values', ['before', new Map([['key', new Set(['member'])]]), new Error('message'), 'after']],
    ['more characters than a bundle takes', Array.from({ length: 30_000 }, (_, i) => `${'ü'.repeat(40)}${i}`)],
  ])('preserves %s in both decoders', (_what, strings) => {
    const value = [FIRST, ...strings]
    const bytes = encodeBundled(value)
    expect(isBundled(bytes, 0)).toBe(true)
    expect(new PlainReader(DECODED_BYTES_MAX).read(bytes, 0, bytes.length)).toEqual(value)
    expect(new MsgpackCodec().decode(bytes)).toEqual(value)
  })

  it('has none of the strings of a refused payload before it', () => {
    const codec = new PlainCodec()
    expect(() => codec.encodeAs('records', [FIRST, 'secret', () => {}], 'v')).toThrow('v[2] is a function')
    expect(codec.encodeAs('records', [FIRST], 'v')).toEqual(encodeBundled([FIRST]))
  })

  it('is not used for a value that fits into 16 MiB only without it', () => {
    const strings = Array.from({ length: 1_000 }, () => `${'a'.repeat(999)}я`)
    const bytes = encodeBundled([strings, new Uint8Array(15 * 1_048_576)])
    expect(isBundled(bytes, 0)).toBe(false)
    expect(bytes.length).toBeLessThan(16 * 1_048_576)
  })

  it('is refused by the sender if the value would take too much memory', () => {
    const value = [FIRST, Array.from({ length: 1_000 }, () => ({}))]
    expect(() => new PlainCodec({ decodedBytesMax: 10_000 }).encodeAs('records', value, 'v')).toThrow('MiB of memory')
  })

  it('is not multiplied without limit by shared references', () => {
    let value: unknown = 'x'.repeat(60_000)
    for (let i = 0; i < 50; i++) value = [value, value]
    expect(() => new PlainCodec({ payloadBytesMax: 262_144 }).encodeAs('records', value, 'v')).toThrow(
      'more than 262144',
    )
  })
})

describe.each([
  ['plain', new PlainCodec({ decodedBytesMax: 10_000 })],
  ['msgpack', new MsgpackCodec({ decodedBytesMax: 10_000 })],
])('the codec %s', (_name, codec) => {
  it('accepts a bundle that was written by hand', () => {
    expect(codec.decode(payload([0x92, ...reference(1), ...reference(2)], latin1('abc')))).toEqual(['a', 'bc'])
  })

  it.each<[string, Uint8Array]>([
    ['a reference without a bundle', Uint8Array.from(reference(1))],
    ['an empty reference', payload([0x92, ...reference(0), ...reference(1)], latin1('a'))],
    ['a reference with a length of four bytes', payload([0xd6, 8, ...u32(1)], latin1('a'))],
    ['a reference beyond the last character', payload(reference(3), latin1('ab'))],
    ['a reference across two segments', payload(reference(2), [...latin1('a'), ...latin1('b')])],
    ['unused characters', payload(reference(1), latin1('ab'))],
    ['skipped characters', payload([0x92, ...reference(1), ...reference(2)], [...latin1('ab'), ...latin1('cd')])],
    ['an unused segment', payload(reference(1), [...latin1('a'), ...latin1('b')])],
    ['an unknown character width', payload(reference(1), [3, ...u32(1), 1, 2, 3])],
    ['a segment that is longer than the payload', payload(reference(1), [2, ...u32(0xffff_ffff), 1, 2])],
    ['a value that is longer than the payload', Uint8Array.of(0xc1, ...u32(2), 1)],
    ['a bundle inside a bundle', payload([...payload(reference(1), latin1('a'))], [])],
    ['the key __proto__ in a bundle', payload([0x81, ...reference(9), 0x80], latin1('__proto__'))],
    ['too much nesting', payload([...new Array<number>(65).fill(0x91), ...reference(1)], latin1('a'))],
  ])('refuses %s', (_what, bytes) => {
    expect(() => codec.decode(bytes)).toThrow(PayloadError)
  })

  it('refuses every prefix of a payload with a bundle', () => {
    const bytes = encodeBundled([FIRST, 'я'])
    for (let end = 0; end < bytes.length; end++)
      expect(() => codec.decode(bytes.subarray(0, end))).toThrow(PayloadError)
  })

  it('counts the memory of index keys that come from a bundle', () => {
    const objects = Array.from({ length: 200 }, () => [0x81, ...reference(1), 0])
    const bytes = payload([0xdc, 0, 200, ...objects.flat()], latin1('7'.repeat(200)))
    expect(() => codec.decode(bytes)).toThrow(expect.objectContaining({ tooLarge: true }))
  })
})

it('the fast path does not take characters from beyond the end of its payload', () => {
  const bytes = payload(reference(2), latin1('ab'))
  expect(new PlainReader(DECODED_BYTES_MAX).read(bytes, 0, bytes.length - 1)).toBe(NOT_PLAIN)
})
