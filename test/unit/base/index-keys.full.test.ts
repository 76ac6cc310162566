/** The memory that objects with index-like keys retain, on every path that builds them from network input. */
import { describe, expect, it } from 'vitest'
import { decodeMeta, encodeMeta } from '../../../src/registry/records/codec.ts'
import { MsgpackCodec, PlainCodec } from '../../../src/rpc/codec/codec.ts'
import { ValuePreparation } from '../../../src/rpc/codec/values.ts'
import { BYTES_PER_RECORD_MAX, bytesPerRecord, listOf, RECORDS } from '../../support/observability/retained-heap.ts'

describe.each([
  ['plain', new PlainCodec()],
  ['msgpack', new MsgpackCodec()],
])('objects with index-like keys, decoded by the %s codec', (_name, codec) => {
  it.each<[string, object]>([
    ['a sparse index', { 1023: 0 }],
    ['a sparse index next to a bigint', { 1023: 0, b: 1n }],
    ['increasing sparse indexes', { 100: 0, 300: 0, 700: 0 }],
    ['consecutive indexes', { 1: 'a', 2: 'b', 3: 'c' }],
    ['an index after other keys', { a: 0, b: 0, c: 0, 9: 0 }],
  ])('take little memory, and the codec estimates it correctly: %s', (_what, record) => {
    const values = listOf(RECORDS, () => record)
    const bytes = Uint8Array.from(codec.encode(values, 'args'))
    const taken = bytesPerRecord(() => codec.decode(bytes))
    const counted = codec.decodedBytes() / RECORDS
    expect(taken).toBeLessThan(BYTES_PER_RECORD_MAX)
    expect(counted).toBeGreaterThan(0.5 * taken)
    expect(counted).toBeLessThan(3 * taken)
  })

  it('take little memory inside a Set', () => {
    const bytes = Uint8Array.from(codec.encode(new Set(listOf(RECORDS, () => ({ 1023: 0 }))), 'args'))
    expect(bytesPerRecord(() => [...(codec.decode(bytes) as Set<object>)])).toBeLessThan(BYTES_PER_RECORD_MAX)
  })
})

describe('objects with index-like keys', () => {
  it('take little memory in service metadata', () => {
    const bytes = encodeMeta({ ports: listOf(RECORDS, () => ({ 1023: 0 })) })
    expect(bytesPerRecord(() => decodeMeta(bytes)?.meta['ports'])).toBeLessThan(BYTES_PER_RECORD_MAX)
  })

  it('take little memory when they are prepared for sending', () => {
    const preparation = new ValuePreparation(() => new Uint8Array(0), 1_000_000)
    const records = listOf(RECORDS, () => ({ 1023: 1n }))
    expect(bytesPerRecord(() => preparation.prepare(records, 'args'))).toBeLessThan(BYTES_PER_RECORD_MAX)
  })
})
