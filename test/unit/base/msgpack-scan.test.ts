import { Encoder } from '@msgpack/msgpack'
import { describe, expect, it } from 'vitest'
import { MsgpackScan } from '../../../src/base/msgpack-scan.ts'

const scan = new MsgpackScan({ depthMax: 20, decodedBytesMax: 1_000_000 })
const faultOf = (bytes: readonly number[] | Uint8Array): unknown => scan.scan(Uint8Array.from(bytes)).fault
const nested = (depth: number): number[] => [...new Array(depth).fill(0x91), 0xc0]

describe('the MessagePack scan', () => {
  it('rejects a container whose declared length exceeds the input', () => {
    const array30M = [0xdd, 0x01, 0xc9, 0xc3, 0x80]
    expect(faultOf(array30M)).toBe('malformed')
    expect(faultOf(new Array(20).fill(array30M).flat())).toBe('malformed')
    expect(faultOf([0xde, 0x40, 0x00, ...new Array(0x4000).fill(0xc0)])).toBe('malformed')
  })

  it('accepts nesting up to the depth limit and rejects deeper nesting', () => {
    expect(faultOf(nested(20))).toBeUndefined()
    expect(faultOf(nested(21))).toBe('too-deep')
    expect(faultOf(new Uint8Array(1 << 20).fill(0x91))).toBe('too-deep')
  })

  it('rejects many small objects that would exceed the memory budget', () => {
    const empties = (count: number): number[] => [0xdc, count >> 8, count & 0xff, ...new Array(count).fill(0x80)]
    expect(faultOf(empties(10_000))).toBeUndefined()
    expect(faultOf(empties(20_000))).toBe('too-many-values')
  })

  it('reports binary values and rejects unknown extension types', () => {
    expect(scan.scan(Uint8Array.of(0xc4, 1, 7))).toMatchObject({ fault: undefined, hasBinary: true })
    expect(scan.scan(Uint8Array.of(0xd4, 1, 7))).toMatchObject({ fault: 'malformed', hasBinary: false })
  })

  it("accepts the encoder's output for every header size, and rejects it when truncated", () => {
    const encoder = new Encoder()
    const list = (length: number): unknown[] => new Array(length).fill(1)
    const map = (size: number): unknown => Object.fromEntries(list(size).map((_, i) => [`k${i}`, i]))
    const texts = [0, 31, 32, 255, 256, 65_535, 65_536].map((length) => 'x'.repeat(length))
    const numbers = [0, 127, 128, 255, 256, 65_535, 65_536, 2 ** 32, -1, -32, -33, -129, -40_000, -(2 ** 40), 1.5]
    const containers = [0, 15, 16, 65_535, 65_536].flatMap((size) => [list(size), map(size)])
    const whole = new MsgpackScan({ depthMax: 4 })
    for (const value of [...texts, ...numbers, ...containers, null, true, false]) {
      const bytes = encoder.encode(value)
      expect(whole.scan(bytes).fault).toBeUndefined()
      expect(whole.scan(bytes.subarray(0, -1)).fault).toBe('malformed')
    }
  })
})
