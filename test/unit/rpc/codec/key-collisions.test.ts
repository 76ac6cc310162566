import { describe, expect, it } from 'vitest'
import { MsgpackCodec, PlainCodec } from '../../../../src/rpc/codec/codec.ts'

/** Yields integers whose V8 hash has `low` as its lowest bits, by inverting the hash. */
function* collidingIntegers(low: number): Generator<number> {
  const unshifted = (hash: number, shift: number): number => {
    let value = hash
    for (let known = shift; known < 32; known += shift) value = hash ^ (value >>> shift)
    return value
  }
  for (let high = 0; ; high += 0x4000) {
    let value = Math.imul(unshifted(high | low, 16), inverseOf(2_057))
    value = Math.imul(unshifted(value, 4), inverseOf(5))
    yield Math.imul(unshifted(value, 12) + 1, inverseOf(0x7fff))
  }
}

/** The inverse of an odd factor modulo 2^32. */
function inverseOf(factor: number): number {
  let inverse = factor
  for (let i = 0; i < 5; i++) inverse = Math.imul(inverse, 2 - Math.imul(factor, inverse))
  return inverse
}

function take<T>(count: number, items: Iterable<T>): T[] {
  const taken: T[] = []
  for (const item of items) if (taken.push(item) === count) break
  return taken
}

const listOf = <T>(count: number, make: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => make(i))

describe.each([
  ['plain', new PlainCodec()],
  ['msgpack', new MsgpackCodec()],
])('numeric keys of maps and sets in the codec %s', (_name, codec) => {
  const roundTrip = (value: unknown): unknown => codec.decode(Uint8Array.from(codec.encode(value, 'args')))

  it.each<[string, unknown]>([
    ['a set of integers', new Set(take(6_000, collidingIntegers(5)))],
    ['the keys of a map', new Map(take(6_000, collidingIntegers(5)).map((key) => [key, 'x']))],
    ['a set of bigints', new Set(listOf(6_000, (i) => BigInt(i) << 64n))],
    ['many smaller sets', listOf(30, () => new Set(take(1_500, collidingIntegers(5))))],
  ])('are refused if they collide: %s', (_what, value) => {
    expect(() => roundTrip(value)).toThrow(
      expect.objectContaining({
        tooLarge: true,
        message: expect.stringContaining('numeric keys whose hashes collide'),
      }),
    )
  })

  it.each<[string, (i: number) => unknown]>([
    ['integers', (i) => i],
    ['multiples of 65,536', (i) => i * 65_536],
    ['times', (i) => 1_700_000_000_000 + i * 60_000],
    ['fractions', (i) => i / 100],
    ['bigints', (i) => BigInt(i) << 22n],
  ])('are accepted in a large set of ordinary ones: %s', (_what, make) => {
    const sent = listOf(20_000, make)
    expect([...(roundTrip(new Set(sent)) as Set<unknown>)]).toEqual(sent)
  })

  it('may collide if they are few', () => {
    const sent = take(1_500, collidingIntegers(5))
    expect([...(roundTrip(new Set(sent)) as Set<unknown>)]).toEqual(sent)
  })
})
