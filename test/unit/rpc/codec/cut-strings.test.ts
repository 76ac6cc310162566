/** Tests strings that were cut inside a surrogate pair, often enough for V8 to optimize the codec. */
import { expect, it } from 'vitest'
import { MsgpackCodec, PlainCodec } from '../../../../src/rpc/codec/codec.ts'

const TEXT = '😀'.repeat(200)

it.each([
  ['plain', new PlainCodec()],
  ['bundling', new PlainCodec().withForm('records')],
  ['msgpack', new MsgpackCodec()],
])('the %s codec preserves slices that begin or end inside a surrogate pair', (_name, codec) => {
  let changed = 0
  for (let i = 0; i < 20_000; i++) {
    const text = TEXT.slice(i % 2, i % 121)
    if (codec.decode(codec.encode(text, 'value')) !== text) changed++
  }
  expect(changed).toBe(0)
})
