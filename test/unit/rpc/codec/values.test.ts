import { runInNewContext } from 'node:vm'
import { Encoder, ExtData, encode } from '@msgpack/msgpack'
import { describe, expect, it } from 'vitest'
import { PayloadError, PlainCodec } from '../../../../src/rpc/codec/codec.ts'
import { DEPTH_MAX, ValueError } from '../../../../src/rpc/codec/values.ts'

const codec = new PlainCodec()

function roundTrip(value: unknown): unknown {
  return codec.decode(Uint8Array.from(codec.encode(value, 'args')))
}

function nested(levels: number): unknown {
  let value: unknown = 'core'
  for (let i = 0; i < levels; i++) value = i % 2 === 0 ? [value] : { inner: value }
  return value
}

describe('values survive a round trip', () => {
  it.each([
    ['null', null],
    ['undefined', undefined],
    ['undefined inside', { a: undefined, b: [undefined, 1] }],
    ['minus zero', [-0, 0]],
    ['not a number', Number.NaN],
    ['infinities', [Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY]],
    ['integers at the edges', [2 ** 53, -(2 ** 53), 2 ** 31, -(2 ** 31), 2 ** 32, 1e300, 5e-324]],
    ['a date', new Date(1_700_000_000_123)],
    ['dates at the edges', [new Date(8.64e15), new Date(-8.64e15), new Date(-1), new Date(0)]],
    ['an invalid date', new Date(Number.NaN)],
    ['bigints', [0n, -1n, 2n ** 63n, 2n ** 64n - 1n, -(2n ** 64n), 2n ** 70n, -(2n ** 4000n) + 17n]],
    [
      'a map',
      new Map<unknown, unknown>([
        ['a', 1],
        [{ k: 1 }, new Map([[1, undefined]])],
      ]),
    ],
    ['a set', new Set<unknown>([1, 'x', new Set([-0])])],
    ['text in every script', ['', 'é', '日本', '😀', '\0', 'x'.repeat(70_000), '日'.repeat(3_000)]],
    ['long text with one letter beyond ASCII', [`${'x'.repeat(3_000)}é`, `Ā${'x'.repeat(3_000)}`, 'é'.repeat(3_000)]],
    ['a byte order mark', [`\ufeff${'a'.repeat(300)}`, '\ufeffa']],
    ['lone surrogates', ['\ud83d', `${'b'.repeat(300)}\udc00`]],
    ['keys like methods', { constructor: 1, toString: 'x', hasOwnProperty: null }],
    ['binary', new Uint8Array([1, 2, 3])],
    ['Buffers of every length', [0, 1, 2, 3, 4, 8, 15, 16, 17, 255, 256].map((size) => Buffer.alloc(size, 7))],
    [
      'binary in everything',
      { a: [new Uint8Array([1]), Buffer.of(1)], m: new Map([[Buffer.of(3), new Uint8Array([2])]]) },
    ],
    ['typed arrays', [new Int8Array([-1]), new Uint8ClampedArray([300]), new Int16Array([-2]), new Uint16Array([3])]],
    [
      'wide typed arrays',
      [new Int32Array([-4]), new Uint32Array([5]), new Float32Array([1.5]), new Float64Array([-0])],
    ],
    ['big typed arrays', [new BigInt64Array([-6n]), new BigUint64Array([7n])]],
    ['a data view', new DataView(Uint8Array.of(1, 2, 3).buffer, 1)],
    ['URLs', [new URL('http://a.example/b?c=ä#d'), { home: new URL('a:') }]],
    ['an array buffer', Uint8Array.of(4, 5).buffer],
  ])('%s', (_name, value) => {
    expect(roundTrip(value)).toStrictEqual(value instanceof DataView ? new DataView(Uint8Array.of(2, 3).buffer) : value)
  })

  it('an object without a prototype becomes a plain object, and an array hole becomes undefined', () => {
    expect(roundTrip(Object.assign(Object.create(null), { a: 1 }))).toStrictEqual({ a: 1 })
    // biome-ignore lint/suspicious/noSparseArray: the hole is the case
    expect(roundTrip([1, , 2])).toStrictEqual([1, undefined, 2])
  })

  it('errors with name, message, code, data and one level of cause', () => {
    const root = new Error('root')
    const middle = new TypeError('middle', { cause: root })
    const error = Object.assign(new RangeError('top', { cause: middle }), { code: 'E_TOP', data: { n: 1n }, extra: 1 })
    const read = roundTrip(error) as RangeError & { code: string; data: unknown; extra?: unknown }
    expect(read).toBeInstanceOf(RangeError)
    expect([read.name, read.message, read.code, read.data, read.extra]).toEqual([
      'RangeError',
      'top',
      'E_TOP',
      { n: 1n },
      undefined,
    ])
    const cause = read.cause as Error
    expect(cause).toBeInstanceOf(TypeError)
    expect([cause.message, cause.cause]).toEqual(['middle', undefined])
    expect(read.stack).toBe('RangeError: top')
    class OrderError extends Error {
      override name = 'OrderError'
    }
    expect((roundTrip(new OrderError('no stock')) as Error).name).toBe('OrderError')
    expect((roundTrip(new Error('x', { cause: { why: 1 } })) as Error).cause).toEqual({ why: 1 })
  })

  it('values from another realm', () => {
    const code = `({
      map: new Map([[1, new Set([2])]]), date: new Date(5), never: new Date(NaN), error: new TypeError('m'),
      bytes: new Uint8Array([1, 2]), none: new Uint8Array(0), floats: new Float64Array([1.5]), buffer: Uint8Array.of(3).buffer,
      view: new DataView(Uint8Array.of(4).buffer),
    })`
    expect(roundTrip(runInNewContext(code))).toStrictEqual({
      map: new Map([[1, new Set([2])]]),
      date: new Date(5),
      never: new Date(Number.NaN),
      error: new TypeError('m'),
      bytes: Uint8Array.of(1, 2),
      none: new Uint8Array(0),
      floats: Float64Array.of(1.5),
      buffer: Uint8Array.of(3).buffer,
      view: new DataView(Uint8Array.of(4).buffer),
    })
  })

  it('long keys that begin with a byte order mark, like the first column name of a CSV file', () => {
    const row = { [`\ufeff${'How satisfied are you? '.repeat(4)}`]: 5 }
    expect(roundTrip(row)).toEqual(row)
  })

  it('without modifying the original value', () => {
    const value = { list: [1, undefined, -0], when: new Date(0) }
    codec.encode(value, 'args')
    expect(value).toStrictEqual({ list: [1, undefined, -0], when: new Date(0) })
  })

  it('nested as deep as the limit, and no deeper', () => {
    expect(roundTrip(nested(DEPTH_MAX))).toEqual(nested(DEPTH_MAX))
    expect(() => codec.encode(nested(DEPTH_MAX + 1), 'args')).toThrow(ValueError)
    let maps: unknown = 1
    for (let i = 0; i < DEPTH_MAX; i++) maps = new Map([['k', maps]])
    expect(roundTrip(maps)).toEqual(maps)
  })
})

describe('an object with toJSON is sent as the result of toJSON', () => {
  class Entity {
    readonly #row: object
    readonly connection = (): void => {}
    constructor(row: object) {
      this.#row = row
    }
    toJSON(): unknown {
      return this.#row
    }
  }
  const at = new Date(5)

  it.each<[string, unknown, unknown]>([
    ['an entity, with dates as dates', new Entity({ id: 1n, at }), { id: 1n, at }],
    ['entities in each other', [new Entity({ tags: [new Entity({ name: 'a' })] })], [{ tags: [{ name: 'a' }] }]],
    ['a plain object', { id: 1, toJSON: () => ({ id: 2 }) }, { id: 2 }],
    ['nothing', { a: new Entity(undefined as never) }, { a: undefined }],
    ['but not one that is no function', { a: 1, toJSON: 5 }, { a: 1, toJSON: 5 }],
    ['but not that of a date or of bytes', [at, Buffer.from([1])], [at, Buffer.from([1])]],
  ])('%s', (_what, value, expected) => {
    expect(roundTrip(value)).toStrictEqual(expected)
  })

  it('and arrives as in JSON if toJSON copies itself into its result', () => {
    class Account {
      pin = 1234
      toJSON = (): object => ({ ...this, pin: null, roles: ['owner'] })
    }
    const counter = {
      count: 0,
      toJSON(): object {
        return { ...this, count: this.count + 1 }
      },
    }
    expect(roundTrip([new Account(), counter])).toStrictEqual([{ pin: null, roles: ['owner'] }, { count: 1 }])
  })

  it('and a finite chain of copies is followed to its end', () => {
    const countdown = {
      left: 500,
      toJSON(): unknown {
        return this.left === 0 ? 'done' : { ...this, left: this.left - 1 }
      },
    }
    expect(roundTrip([countdown, new Entity(new Entity(new Entity(new Entity([1]))))])).toStrictEqual(['done', [1]])
  })

  it('and is refused with its path if that result is not serializable or recurses forever', () => {
    class Same {
      toJSON(): unknown {
        return this
      }
    }
    class Endless {
      toJSON(): unknown {
        return new Endless()
      }
    }
    const inner = new Entity({ save: () => {} })
    expect(() => codec.encode([{ user: inner }], 'args')).toThrow('args[0].user.save is a function')
    expect(() => codec.encode([new Same()], 'args')).toThrow('args[0] is an instance of Same')
    expect(() => codec.encode([new Endless()], 'args')).toThrow(ValueError)
    expect(() => codec.encode([new Endless()], 'args')).toThrow('always returns another instance of its class')
  })
})

describe('a value that cannot be serialized is refused with its path', () => {
  class User {
    save(): void {}
  }
  const cyclic: Record<string, unknown> = {}
  cyclic['self'] = cyclic
  const author: Record<string, unknown> = { posts: [] }
  author['posts'] = [{ id: 1 }, { author }, { author }]
  const group = new Set<unknown>()
  group.add(new Map([['members', group]]))
  const failure = Object.assign(new Error('x'), { data: [0] as unknown[] })
  failure.data.push({ failure })
  it.each([
    ['args[0].user.save is a function', [{ user: { save: () => {} } }]],
    ['args[1] is a symbol', [1, Symbol('x')]],
    ['args[0]["a b"][2] is an instance of User', [{ 'a b': [0, 0, new User()] }]],
    ['args[0] is an instance of Promise and cannot be sent: await it first', [Promise.resolve()]],
    ['args[0] is an instance of RegExp', [/x/]],
    ['args[0].data.f is a function', [Object.assign(new Error('x'), { data: { f() {} } })]],
    ['args[0].key.f is a function', [new Map([['key', { f() {} }]])]],
    ['args[0].__proto__ is a key', [JSON.parse('{"__proto__":{"x":1}}')]],
    ['args[0].self refers back to args[0]: circular references cannot be sent, so refer to it by an ID', [cyclic]],
    ['args[0].user.posts[1].author refers back to args[0].user: ', [{ user: author }]],
    ['args[0][0].members refers back to args[0]: ', [group]],
    ['args[0].data[1].failure refers back to args[0]: ', [failure]],
    ['args[0].cause.data[1].failure refers back to args[0].cause: ', [new Error('y', { cause: failure })]],
    ['… is nested deeper than 64 levels', nested(DEPTH_MAX + 1)],
    ['is a key that UTF-8 would change', [{ [`${'k'.repeat(60)}\ud800`]: 1 }]],
    ['is a key that UTF-8 would change', [{ [`\ufeff${'k'.repeat(200)}`]: 1 }]],
    ['args[0] is an instance of ExtData', [new ExtData(99, new Uint8Array(1))]],
  ])('%s', (message, value) => {
    expect(() => codec.encode(value, 'args')).toThrow(ValueError)
    expect(() => codec.encode(value, 'args')).toThrow(message)
  })

  it('a getter that throws', () => {
    const trap = {
      get x(): never {
        throw new TypeError('boom')
      },
    }
    expect(() => codec.encode([trap], 'args')).toThrow('args[0].x could not be read: boom')
    class Unreadable extends Error {
      override get message(): string {
        throw this
      }
    }
    const worse = {
      get x(): never {
        throw new Unreadable()
      },
    }
    expect(() => codec.encode([worse], 'args')).toThrow('args[0].x could not be read: a getter threw')
  })

  it('a detached buffer or revoked proxy, with the right path after deeper values', () => {
    const detached = new Uint8Array(8)
    structuredClone(detached.buffer, { transfer: [detached.buffer] })
    const { proxy, revoke } = Proxy.revocable({}, {})
    revoke()
    const before = { deep: { deeper: [1, { x: 2 }] } }
    expect(() => codec.encode([before, { file: detached }], 'args')).toThrow('args[1].file could not be read: ')
    expect(() => codec.encode([before, [before, proxy]], 'args')).toThrow('args[1][1] could not be read: ')
    expect(() => codec.encode({ m: new Map([[before, proxy]]) }, 'result')).toThrow('result.m[0] could not be read: ')
    const cause = Object.assign(new Error('x'), { data: () => {} })
    expect(() => codec.encode(new Error('y', { cause }), 'v')).toThrow('v.cause.data is a function')
  })

  it.each<[string, (shared: unknown) => unknown]>([
    ['records', (shared) => ({ a: shared, b: shared })],
    ['lists', (shared) => [shared, shared]],
    ['maps', (shared) => new Map([1, 2].map((key) => [key, shared]))],
    ['errors', (shared) => Object.assign(new Error('x', { cause: shared }), { data: shared })],
    ['records that only the reference codec writes', (shared) => ({ a: shared, b: shared, c: 1n })],
  ])('%s that expand exponentially through shared references are refused as too large', (_what, share) => {
    let value: unknown = { leaf: 1 }
    for (let i = 0; i < 50; i++) value = share(value)
    const plain = new PlainCodec({ payloadBytesMax: 262_144 })
    expect(() => plain.encode(value, 'args')).toThrow(/more than 262144 values.* a stream of small chunks$/)
  })

  it('a shared object in a large message is sent for each reference, and refused where it is nested too deeply', () => {
    const shared = { id: 1n, list: [new Date(5), undefined] }
    const many = Array.from({ length: 70_000 }, (_, n) => n)
    const value = [many, shared, { deeper: [shared, shared] }]
    expect(roundTrip(value)).toEqual(value)
    const deep = nested(DEPTH_MAX - 2)
    expect(() => codec.encode([many, 1n, deep, [[[deep]]]], 'args')).toThrow('is nested deeper than 64 levels')
  })
})

describe('payloads from the network', () => {
  it('decode to binary data that shares no memory with the input', () => {
    const bytes = Uint8Array.from(
      codec.encode([new Uint8Array([1, 2]), { b: new Uint8Array([3]) }, new Float64Array([4])], 'args'),
    )
    const before = codec.decode(bytes)
    const copy = structuredClone(before)
    bytes.fill(0xff)
    expect(before).toStrictEqual(copy)
    const [first] = before as [Uint8Array]
    expect(first.buffer.byteLength).toBe(2)
    expect(Object.getPrototypeOf(first)).toBe(Uint8Array.prototype)
  })

  it('are refused if they have a __proto__ key in any encoding', () => {
    const key = new TextEncoder().encode('__proto__')
    expect(() => codec.decode(Uint8Array.of(0x81, 0xa9, ...key, 0x81, 0xa1, 120, 1))).toThrow(PayloadError)
    // '_' as an overlong two-byte sequence
    expect(() => codec.decode(Uint8Array.of(0x81, 0xaa, 0xc1, 0x9f, ...key.subarray(1), 1))).toThrow(PayloadError)
    expect(({} as Record<string, unknown>)['x']).toBeUndefined()
  })

  it.each([
    ['an array of 30 million in five bytes', [0xdd, 0x01, 0xc9, 0xc3, 0x80]],
    ['twenty of those nested', Array(20).fill([0xdd, 0x01, 0xc9, 0xc3, 0x80]).flat()],
    ['a map that owes its values', [0xdf, 0, 0, 1, 0, 1]],
    ['an unknown extension', [0xd4, 42, 0]],
    ['the byte that means nothing', [0xc1]],
    ['two values', [1, 2]],
    ['nothing', []],
    ['a map extension whose array ends early', [0xc7, 2, 3, 0x92, 1]],
    ['a map extension with a key too many', [0xc7, 2, 3, 0x91, 1]],
    ['a set extension that is no array', [0xc7, 1, 4, 1]],
    ['an error without a message', [0xc7, 3, 5, 0x91, 0xa1, 120]],
    ['a typed array of half an element', [0xc7, 2, 6, 5, 1]],
  ])('are refused when they hold %s', (_name, bytes) => {
    expect(() => codec.decode(Uint8Array.from(bytes as number[]))).toThrow(PayloadError)
  })

  it('are refused when they are nested too deeply, even inside extensions', () => {
    const deep = new Uint8Array(100_000).fill(0x91)
    expect(() => codec.decode(deep)).toThrow(/too-deep/)
    let maps = encode([1, 1])
    for (let i = 0; i < 70; i++) maps = new Encoder().encode([1, new ExtData(3, maps)])
    expect(() => codec.decode(maps)).toThrow(/too-deep/)
  })

  it('are refused when a few bytes would become many objects', () => {
    const count = 4_000_000
    const empties = new Uint8Array(5 + count).fill(0x80)
    empties.set([0xdd, count >>> 24, (count >>> 16) & 255, (count >>> 8) & 255, count & 255])
    expect(() => codec.decode(empties)).toThrow(/would take more than 189 MiB of memory/)
  })

  it('are decoded when a standard MessagePack encoder wrote them', () => {
    const value = { a: [1, -1, 'x', null, true, 1.5], when: new Date(1_000), bin: new Uint8Array([7]) }
    expect(codec.decode(encode(value))).toStrictEqual(value)
  })
})
