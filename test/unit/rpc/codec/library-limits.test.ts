/** Keys and strings that `@msgpack/msgpack` would refuse or change. */
import { isDeepStrictEqual } from 'node:util'
import { encode } from '@msgpack/msgpack'
import { describe, expect, it } from 'vitest'
import { MsgpackCodec, PlainCodec } from '../../../../src/rpc/codec/codec.ts'

const CODECS = {
  plain: new PlainCodec(),
  'plain with generated code': new PlainCodec({}, 1),
  records: new PlainCodec({}, 2).withForm('records'),
  msgpack: new MsgpackCodec(),
}
const reserved = { constructor: 'x', prototype: { constructor: 1 }, '\0constructor': 2 }
const cut = (length: number): string => `${'a'.repeat(length - 1)}\ud83d`

describe.each(Object.entries(CODECS))('a payload of the codec %s', (_name, sender) => {
  it.each<[string, unknown]>([
    ['the keys constructor and prototype', [reserved, new Map([[reserved, reserved]])]],
    ['lone surrogates in short strings', [1, 2, 3, 4, 8, 9, 31, 50, 51].map((length) => ({ text: cut(length) }))],
    ['lone surrogates in short keys', { [cut(1)]: 1, [cut(50)]: 2, ['\udc00'.repeat(50)]: 3 }],
    ['a byte order mark in keys', { '\ufeff': 1, ['\ufeff'.padEnd(198, 'k')]: 2 }],
  ])('keeps %s for both decoders', (_what, value) => {
    const repeated = [value, value, value]
    const bytes = Uint8Array.from(sender.encode(repeated, 'value'))
    // `toStrictEqual` takes the key `constructor` for the class.
    for (const receiver of [CODECS.plain, CODECS.msgpack])
      expect(isDeepStrictEqual(receiver.decode(bytes), repeated)).toBe(true)
  })
})

it('the default codec keeps a lone surrogate that a sender has written as UTF-8', () => {
  const texts = [cut(1), cut(50)]
  expect(CODECS.plain.decode(encode(texts))).toEqual(texts)
})

it.each([5, 200, 201])('both decoders treat a malformed key of %i bytes alike', (size) => {
  const bytes = Uint8Array.of(0x81, 0xd9, size, ...Buffer.alloc(size, 0xff), 1)
  for (const codec of [CODECS.plain, CODECS.msgpack]) {
    if (size <= 200) expect(() => codec.decode(bytes)).toThrow('a key of a record is not valid UTF-8')
    else expect(codec.decode(bytes)).toEqual({ ['\ufffd'.repeat(size)]: 1 })
  }
})
