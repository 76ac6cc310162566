import { isDeepStrictEqual } from 'node:util'
import { describe, expect, it } from 'vitest'
import { decodeMeta, encodeMeta } from '../../../src/registry/records/codec.ts'
import { copyPlainData, type PlainData } from '../../../src/registry/records/plain-data.ts'
import type { ServiceMeta } from '../../../src/registry/records/record.ts'
import { MsgpackCodec, PlainCodec } from '../../../src/rpc/codec/codec.ts'
import { BYTES_PER_RECORD_MAX, bytesPerRecord, listOf, RECORDS } from '../../support/observability/retained-heap.ts'
import { itInFullSuite } from '../../support/suite-size.ts'

describe.each([
  ['plain', new PlainCodec()],
  ['msgpack', new MsgpackCodec()],
])('objects with index-like keys, decoded by the %s codec', (_name, codec) => {
  const trip = (value: unknown): unknown => codec.decode(Uint8Array.from(codec.encode(value, 'args')))

  it.each<[string, readonly number[], boolean]>([
    ['9', [0xa1, 0x39], true],
    ['4294967294', [0xaa, ...Buffer.from('4294967294')], true],
    ['9 with a str8 header', [0xd9, 1, 0x39], true],
    ['eleven digits', [0xab, ...Buffer.from('12345678901')], false],
    ['an empty key before a value that looks like a digit', [0xd9, 0], false],
    ['a letter of three bytes', [0xa3, 0xe0, 0xa4, 0x85], false],
    ['9px', [0xa3, 0x39, 0x70, 0x78], false],
  ])('get the same memory estimate for every encoding of the key: %s', (_what, key, isIndex) => {
    const bytes = Uint8Array.of(0x81, ...key, 0x35)
    codec.decode(bytes)
    expect(codec.decodedBytes()).toBe(isIndex ? 248 : 88)
  })

  it.each<[string, object]>([
    ['a few numbers', { 42: { name: 'Ann' }, 7: 'x', 2020: 1 }],
    ['numbers among names', { name: 'x', 404: 1n, 200: new Uint8Array([1]) }],
    ['every number', Object.fromEntries(listOf(300, (i) => [i, i]))],
    ['the highest indexes', { 4294967293: 1, 4294967294: 2, 4294967295: 3, 4294967296: 4n }],
    ['keys that are not canonical indexes', { '007': 1, '1e3': 2, '0x10': 3, '12 ': 4, '1.5': 5n }],
    ['a zero byte', { '\0': 1, '\0\0': 2, '\x001': 3, 1: 4n }],
  ])('survive a round trip with their key order: %s', (_what, record) => {
    expect(trip(record)).toStrictEqual(record)
    expect(Object.keys(trip(record) as object)).toEqual(Object.keys(record))
    const deeper = [new Map([[record, new Set([record])]]), new Uint8Array(1)]
    expect(trip(deeper)).toStrictEqual(deeper)
  })

  // The memory estimate would not recognize these keys as an index.
  it.each([
    ['two', [0xa2, 0xc0, 0xb9]],
    ['three', [0xa3, 0xe0, 0x80, 0xb9]],
    ['four', [0xa4, 0xf0, 0x80, 0x80, 0xb9]],
  ])('are rejected if a digit of a key is encoded in %s bytes', (_count, key) => {
    expect(() => codec.decode(Uint8Array.of(0x81, ...key, 0x35))).toThrow('a key of a record is not valid UTF-8')
  })

  it('are rejected if a key is encoded as a number', () => {
    expect(() => codec.decode(Uint8Array.of(0x81, 0xcd, 3, 255, 0))).toThrow(/a key of a record is not a string/)
  })
})

describe('objects with index-like keys', () => {
  itInFullSuite('take little memory when they are decoded', () => {
    const codec = new PlainCodec()
    const bytes = Uint8Array.from(
      codec.encode(
        listOf(RECORDS, () => ({ 1023: 0 })),
        'args',
      ),
    )
    expect(bytesPerRecord(() => codec.decode(bytes))).toBeLessThan(BYTES_PER_RECORD_MAX)
  })

  it.each<[string, PlainData]>([
    ['ports', { 8080: 'http', 443: 'https', 80: { open: true } }],
    ['keys that are not canonical indexes', { '007': 1, '1x': 2, '-1': 3, ' 1': 4 }],
    ['a zero byte', { '\0': 1, '\0\0': 2, '\x001': 3, 1: 4 }],
    ['keys that the msgpack library reserves', { constructor: 'lotus', prototype: 1, '\0prototype': 2, 1: 4 }],
  ])('survive a round trip in metadata, and encode to the same bytes on every node: %s', (_what, nested) => {
    const bytes = encodeMeta({ nested })
    const meta = decodeMeta(bytes)?.meta ?? {}
    expect(isDeepStrictEqual(meta, { nested })).toBe(true)
    const own = copyPlainData({ nested }, { depthMax: 8, weightMax: 1_000 })
    expect(encodeMeta(meta)).toEqual(own.ok && encodeMeta(own.value as ServiceMeta))
  })
})
