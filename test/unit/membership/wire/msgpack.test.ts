import { describe, expect, test } from 'vitest'
import { decodePacket } from '../../../../src/membership/wire/decode.ts'
import { MsgpackReader, structSchema } from '../../../../src/membership/wire/msgpack-reader.ts'
import { hex, onlyMessage } from '../../../support/membership/wire.ts'

const SEQ = 'a55365714e6f'
const NODE = 'a44e6f6465'
const PAYLOAD = 'a75061796c6f6164'

function decode(...parts: string[]) {
  return decodePacket(hex(...parts))
}

describe('integers may be signed or unsigned', () => {
  const accepted: readonly [string, number][] = [
    ['05', 5],
    ['cc 05', 5],
    ['cd 0005', 5],
    ['ce 00000005', 5],
    ['cf 0000000000000005', 5],
    ['d0 05', 5],
    ['d1 0100', 256],
    ['d2 00010000', 65_536],
    ['d3 00000000ffffffff', 0xffff_ffff],
    ['c0', 0],
  ]
  test.each(accepted)('%s is %i', (value, seqNo) => {
    expect(onlyMessage(decode('0b 81', SEQ, value))).toEqual({ type: 'nack', seqNo })
  })

  test.each(['ff', 'd0 ff', 'd1 8000', 'd2 ffffffff', 'd3 ffffffffffffffff', 'cf 0000000100000000'])(
    '%s is out of range for a uint32 field',
    (value) => {
      expect(decode('0b 81', SEQ, value)).toEqual({ messages: [], drops: ['bad-record'] })
    },
  )

  test.each(['ca 40200000', 'cb 4004000000000000', 'c3', 'a131', '9101', '8101a161', 'd40102', 'c7 02 01 0000'])(
    '%s is not an integer',
    (value) => {
      expect(decode('0b 81', SEQ, value)).toEqual({ messages: [], drops: ['malformed'] })
    },
  )
})

describe('text and bytes may use any MessagePack format', () => {
  test.each(['a161', 'd90161', 'da000161', 'db0000000161', 'c40161', 'c5000161', 'c60000000161'])('text %s', (text) => {
    expect(onlyMessage(decode('00 82', NODE, text, SEQ, '01'))).toMatchObject({ node: 'a' })
  })

  test.each(['a2ff61', 'd902ff61', 'da0002ff61', 'c402ff61', '92ccff61', 'dc0002ccffd061', 'dd00000002cd00ff61'])(
    'bytes %s',
    (bytes) => {
      expect(onlyMessage(decode('02 82', PAYLOAD, bytes, SEQ, '01'))).toMatchObject({ payload: hex('ff61') })
    },
  )

  test.each(['93 01 cd0100 02', '92 a161 01', 'c3', '80'])('bytes may not be %s', (bytes) => {
    expect(decode('02 82', PAYLOAD, bytes, SEQ, '01').drops).toHaveLength(1)
  })
})

describe('structs', () => {
  test('missing keys, nil values and a nil struct decode to zero values', () => {
    const zero = { type: 'ping', seqNo: 0, node: '', source: undefined }
    expect(onlyMessage(decode('00 80'))).toEqual(zero)
    expect(onlyMessage(decode('00 c0'))).toEqual(zero)
    expect(onlyMessage(decode('00 82', NODE, 'c0', SEQ, 'c0'))).toEqual(zero)
  })

  test('keys may come in any order, and the last duplicate wins', () => {
    expect(onlyMessage(decode('00 83', SEQ, '01', NODE, 'a161', SEQ, '02'))).toMatchObject({ seqNo: 2, node: 'a' })
  })

  test('a map may have a 16-bit or 32-bit header', () => {
    expect(onlyMessage(decode('0b de0001', SEQ, '07'))).toEqual({ type: 'nack', seqNo: 7 })
    expect(onlyMessage(decode('0b df00000001', SEQ, '07'))).toEqual({ type: 'nack', seqNo: 7 })
  })

  test('an array is read in declaration order, and extra values are skipped', () => {
    expect(onlyMessage(decode('00 92 07 a161'))).toMatchObject({ seqNo: 7, node: 'a' })
    expect(onlyMessage(decode('00 95 07 a161 a40a000001 cd1f0a a16d'))).toEqual({
      type: 'ping',
      seqNo: 7,
      node: 'a',
      source: { addr: hex('0a000001'), port: 7946, node: 'm' },
    })
    expect(onlyMessage(decode('0b dc0003 07 81a16101 c0'))).toEqual({ type: 'nack', seqNo: 7 })
  })

  const unknown = ['c0', 'c2', '7f', 'a3616263', 'c4020102', 'ca00000000', 'cb0000000000000000', 'd6ff00000000']
  const nested = [
    'c80001ff00',
    'd8ff00000000000000000000000000000000',
    '93010203',
    '82a16101a16202',
    '9192939101 02 03 80',
  ]
  test.each([...unknown, ...nested])('an unknown key with the value %s is skipped', (value) => {
    expect(onlyMessage(decode('0b 82 a178', value, SEQ, '07'))).toEqual({ type: 'nack', seqNo: 7 })
  })

  test('keys with the wrong case and keys that are not text are skipped', () => {
    expect(onlyMessage(decode('0b 83 a5 7365716e6f 05 01 06', SEQ, '07'))).toEqual({ type: 'nack', seqNo: 7 })
  })

  test('a value that is not a map, an array or nil is malformed', () => {
    for (const head of ['a0', '01', 'c3', 'c1', 'ff']) expect(decode('0b', head).drops).toEqual(['malformed'])
    expect(decode('0b 81 a178 c1').drops).toEqual(['malformed'])
  })
})

describe('announced sizes', () => {
  test.each(['0b dfffffffff', '0b ddffffffff', '0b 81 a178 ddffffffff', '0b 81 a178 dfffffffff', '02 9201ddffffffff'])(
    '%s is dropped as too large before anything is allocated',
    (start) => {
      expect(decode(start).drops).toEqual(['too-large'])
    },
  )

  test.each(['00 81 dbffffffff', '02 81 a75061796c6f6164 c6ffffffff', '0b 81 a178 c9ffffffff'])(
    '%s is dropped as truncated',
    (start) => {
      expect(decode(start).drops).toEqual(['truncated'])
    },
  )

  test('a struct may have 32 levels, and a deeper one is dropped before it is decoded', () => {
    const withLevels = (levels: number) => decode('0b 82 a178', '91'.repeat(levels - 1), '00', SEQ, '07')
    expect(onlyMessage(withLevels(32))).toEqual({ type: 'nack', seqNo: 7 })
    expect(withLevels(33).drops).toEqual(['too-large'])
  })

  test('100,000 nested arrays are dropped without overflowing the stack', () => {
    expect(decode('0b 81 a178', '91'.repeat(100_000), '00').drops).toEqual(['too-large'])
  })
})

test('the reader reports its position, and for truncated input how many bytes it needs', () => {
  const schema = structSchema('B', 'A')
  const reader = new MsgpackReader()
  const bytes = hex('c1', '82 a141 07 a142 a3616263', 'c1')
  reader.open(bytes, 1)
  const fields = reader.openStruct(schema)
  expect(reader.uint(fields.A, 255)).toBe(7)
  expect(reader.text(fields.B, 255)).toBe('abc')
  expect(reader.error()).toBeUndefined()
  expect(reader.position()).toBe(bytes.length - 1)

  reader.open(hex('81 a142 da0100 61'), 0)
  expect(reader.text(reader.openStruct(schema).B, 255)).toBe('')
  expect(reader.failure()).toBe('truncated')
  expect(reader.position()).toBe(6 + 256)
})
