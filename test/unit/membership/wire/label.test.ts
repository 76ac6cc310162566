import { describe, expect, test } from 'vitest'
import { concatBytes } from '../../../../src/base/bytes.ts'
import { isShoalError } from '../../../../src/base/errors.ts'
import { Envelope } from '../../../../src/membership/net/envelope.ts'
import { assertLabel, LabelStripper, labelHeader, stripLabel } from '../../../../src/membership/wire/label.ts'
import { hex, toHex } from '../../../support/membership/wire.ts'

const labels = ['shop', 'é', '\u{feff}x', 'x'.repeat(255)]

test('the header is f4, the byte length and the text, and the empty label has no header', () => {
  expect(toHex(labelHeader('shop'))).toBe('f40473686f70')
  expect(toHex(labelHeader('é'))).toBe('f402c3a9')
  expect(labelHeader('')).toHaveLength(0)
  for (const label of ['', ...labels]) expect(new Envelope(label).overhead).toBe(labelHeader(label).length)
})

test('a label that is too long or not valid Unicode is an invalid option', () => {
  for (const label of ['', ...labels]) expect(() => assertLabel(label)).not.toThrow()
  for (const label of ['x'.repeat(256), 'é'.repeat(128), 'a\ud800']) {
    let thrown: unknown
    try {
      assertLabel(label)
    } catch (error) {
      thrown = error
    }
    expect(isShoalError(thrown, 'INVALID_OPTION')).toBe(true)
  }
})

describe.each(labels)('the label %s', (label) => {
  const packet = concatBytes([labelHeader(label), hex('0080')])

  test('is stripped if it is the expected one', () => {
    expect(stripLabel(packet, label)).toEqual({ ok: true, rest: hex('0080') })
  })

  test('is dropped if another label or none is expected, and a packet without it is dropped too', () => {
    for (const other of ['', 'other', `${label.slice(0, -1)}?`])
      expect(stripLabel(packet, other)).toEqual({ ok: false, drop: 'wrong-label' })
    expect(stripLabel(hex('0080'), label)).toEqual({ ok: false, drop: 'wrong-label' })
    expect(stripLabel(hex(''), label)).toEqual({ ok: false, drop: 'wrong-label' })
  })

  test('is dropped as bad-label if it is truncated', () => {
    for (let length = 1; length < packet.length - 2; length++)
      expect(stripLabel(packet.subarray(0, length), label)).toEqual({ ok: false, drop: 'bad-label' })
  })

  test('is stripped from a stream that is split at any offset', () => {
    for (let split = 0; split <= packet.length; split++) {
      const stripper = new LabelStripper(label)
      const first = stripper.push(packet.subarray(0, split))
      const second = first ?? stripper.push(packet.subarray(split))
      const rest = split >= packet.length - 2 ? packet.subarray(packet.length - 2, split) : hex('0080')
      expect(second).toEqual({ ok: true, rest })
      expect(first === undefined).toBe(split < packet.length - 2)
    }
  })

  test('is checked on a stream as soon as enough bytes have arrived', () => {
    expect(new LabelStripper('').push(packet)).toEqual({ ok: false, drop: 'wrong-label' })
    expect(new LabelStripper(label).push(hex('06'))).toEqual({ ok: false, drop: 'wrong-label' })
  })
})

test('data without a label is accepted if none is expected', () => {
  expect(stripLabel(hex('0080'), '')).toEqual({ ok: true, rest: hex('0080') })
  expect(stripLabel(hex(''), '')).toEqual({ ok: true, rest: hex('') })
  expect(new LabelStripper('').push(hex(''))).toBeUndefined()
  expect(new LabelStripper('').push(hex('06'))).toEqual({ ok: true, rest: hex('06') })
})

test('a label header with length 0 is dropped as bad-label', () => {
  expect(stripLabel(hex('f400 0080'), '')).toEqual({ ok: false, drop: 'bad-label' })
  expect(new LabelStripper('shop').push(hex('f400'))).toEqual({ ok: false, drop: 'bad-label' })
})
