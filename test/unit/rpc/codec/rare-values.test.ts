import { ExtData, encode } from '@msgpack/msgpack'
import { describe, expect, it } from 'vitest'
import { DECODED_BYTES_MAX } from '../../../../src/base/msgpack-scan.ts'
import { MsgpackCodec, PlainCodec } from '../../../../src/rpc/codec/codec.ts'
import { Extension } from '../../../../src/rpc/codec/extensions.ts'
import { JsonResults } from '../../../../src/rpc/codec/json-results.ts'
import { NOT_PLAIN, PlainReader } from '../../../../src/rpc/codec/reader.ts'
import { DEPTH_MAX } from '../../../../src/rpc/codec/values.ts'
import { PlainWriter } from '../../../../src/rpc/codec/writer.ts'

const reference = new MsgpackCodec()

class Decimal {
  calls = 0
  toJSON(): string {
    this.calls++
    return '19.99'
  }
}

function inArrays(levels: number, core: unknown): unknown {
  return levels === 0 ? core : [inArrays(levels - 1, core)]
}

function read(bytes: Uint8Array): unknown {
  return new PlainReader(DECODED_BYTES_MAX).read(bytes, 0, bytes.length)
}

describe('a value of a rare type', () => {
  it.each<[string, unknown]>([
    ['bigints', [0n, -1n, 255n, 256n, 2n ** 56n, 2n ** 64n - 1n, -(2n ** 64n)]],
    ['a set', new Set(Array.from({ length: 200 }, (_, i) => i))],
    ['a map', new Map([['a', new Set([1n])]])],
    ['an error', Object.assign(new TypeError('top', { cause: new Error('root') }), { data: { n: 1 } })],
    ['a class with toJSON', new Decimal()],
    ['a plain object with toJSON', { toJSON: () => ({ id: 1 }) }],
    ['dates', [new Date('1961-04-12T06:07:00.001Z'), new Date(-8.64e15), new Date(8.64e15), new Date(Number.NaN)]],
    ['negative zero', -0],
    ['a URL', new URL('https://shop.example/')],
    ['a typed array', Float64Array.of(1.5)],
    ['lone surrogates', [`${'a'.repeat(40)}\ud800`, `${'a'.repeat(60)}\ud800`]],
    ['a replacement character', `${'a'.repeat(40)}\ufffd`],
    ['a byte order mark', { [`\ufeff${'k'.repeat(60)}`]: `\ufeff${'a'.repeat(300)}` }],
  ])('does not take its payload off the fast path: %s', (_what, rare) => {
    const value = [{ id: 1, rare }, 'after it']
    const bytes = Uint8Array.from(reference.encode(value, 'v'))
    expect(new PlainWriter(reference).tryWrite(value, new JsonResults(), 'plain', 100_000)).toEqual(bytes)
    expect(read(bytes)).toStrictEqual(reference.decode(bytes))
  })

  it.each([new PlainCodec({}, 1), reference])('is refused if JSON.rawJSON has made it, unlike its fields', (codec) => {
    const raw: object = Reflect.get(JSON, 'rawJSON')('12345678901234567890')
    for (const id of [{ ...raw }, Object.assign(Object.create(null), raw), { ...raw }])
      expect(codec.decode(codec.encode({ id }, 'v'))).toEqual({ id: { rawJSON: '12345678901234567890' } })
    expect(() => codec.encode({ id: raw }, 'v')).toThrow(/v\.id is a result of JSON\.rawJSON .* pass a bigint/)
  })

  it('shares the depth limit of its payload', () => {
    const codec = new PlainCodec()
    const deepest = inArrays(40, new Set([inArrays(DEPTH_MAX - 41, 1)]))
    const bytes = Uint8Array.from(codec.encode(deepest, 'v'))
    expect(read(bytes)).toEqual(deepest)
    expect(() => codec.encode([deepest], 'v')).toThrow('is nested deeper than 64 levels')
    expect(() => codec.decode(Uint8Array.of(0x91, ...bytes))).toThrow('too-deep')
  })

  it('is not decoded from an extension that holds another extension instead of an array', () => {
    const inner = encode(new ExtData(Extension.set, encode([1])))
    expect(read(encode(new ExtData(Extension.set, inner)))).toBe(NOT_PLAIN)
  })
})

describe('toJSON', () => {
  it('runs once for each object, and again for the next payload', () => {
    const codec = new PlainCodec()
    const price = new Decimal()
    codec.encode([price, new Set([price]), 1n], 'v')
    expect(price.calls).toBe(1)
    codec.encode([price], 'v')
    expect(price.calls).toBe(2)
  })

  it('runs once if a later value is refused', () => {
    const [price, inSet] = [new Decimal(), new Decimal()]
    expect(() => new PlainCodec().encode([price, new Set([inSet]), () => {}], 'v')).toThrow('v[2] is a function')
    expect([price.calls, inSet.calls]).toEqual([1, 1])
  })

  it('runs once if it throws', () => {
    let calls = 0
    const toJSON = (): never => {
      throw new Error(`call ${++calls}`)
    }
    expect(() => new PlainCodec().encode([{ toJSON }], 'v')).toThrow('v[0] could not be read: call 1')
  })

  it('may use the same codec for another payload', () => {
    const codec = new PlainCodec()
    const calling = (): unknown => ({ toJSON: () => codec.decode(codec.encode([new Decimal(), 2n], 'v')) })
    const bytes = codec.encode(['a', calling(), new Set([calling()]), 'z'], 'v')
    expect(codec.decode(bytes)).toEqual(['a', ['19.99', 2n], new Set([['19.99', 2n]]), 'z'])
  })
})

describe('a getter', () => {
  it('runs once beside a rare value', () => {
    let reads = 0
    const row = Object.defineProperty({}, 'id', { enumerable: true, get: () => ++reads })
    new PlainCodec().encode([row, new Set([1]), row], 'v')
    expect(reads).toBe(2)
  })

  it('does not run on an object with toJSON whose keys match a cached shape', () => {
    const codec = new PlainCodec({}, 1)
    let reads = 0
    const entity = Object.defineProperty(new Decimal(), 'id', { enumerable: true, get: () => ++reads })
    codec.encode([{ calls: 0, id: 1 }, { calls: 0, id: 1 }, entity], 'v')
    expect(reads).toBe(0)
  })
})
