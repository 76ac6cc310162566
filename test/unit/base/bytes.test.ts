import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { tryShortUtf8, tryUtf8Decode } from '../../../src/base/bytes.ts'
import { TEST_SEED } from '../../support/suite-size.ts'

/** The limits of each range of bytes in UTF-8. 0xed is left out, because it starts the surrogates. */
const byte = fc.constantFrom(
  0,
  0x7f,
  0x80,
  0x8f,
  0x90,
  0x9f,
  0xa0,
  0xbf,
  0xc1,
  0xc2,
  0xdf,
  0xe0,
  0xef,
  0xf0,
  0xf4,
  0xf8,
)

it(`tryShortUtf8 accepts the same bytes as the strict decoder, and ignores those after its end (SEED=${TEST_SEED})`, async () => {
  const valid = fc.string({ unit: 'binary', maxLength: 4 }).map((text) => [...Buffer.from(text)])
  const agrees = (bytes: number[]): void => {
    const padded = Uint8Array.of(0xbf, ...bytes, 0xbf, 0xbf, 0xbf)
    expect(tryShortUtf8(padded, 1, 1 + bytes.length)).toBe(tryUtf8Decode(Uint8Array.from(bytes)))
  }
  const examples: [number[]][] = [[[0xe0, 0x9f, 0xbf]], [[0xf4, 0x90, 0x80, 0x80]], [[0xf8, 0x90, 0x80, 0x80]]]
  const bytes = fc.oneof(valid, fc.array(byte, { maxLength: 4 }))
  await fc.assert(fc.property(bytes, agrees), { seed: TEST_SEED, numRuns: 1_000, examples })
})

it('tryShortUtf8 keeps lone surrogates', () => {
  expect(tryShortUtf8(Uint8Array.of(0xed, 0xbf, 0xbf, 0xed, 0xa0, 0x80), 0, 6)).toBe('\udfff\ud800')
})
