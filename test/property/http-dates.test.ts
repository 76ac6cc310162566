/** Compares the gateway's parser of dates with that of `Date`. */
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { parseJsonScalar } from '../../src/http/values.ts'

/** The numbers go a little beyond their valid range. */
const digits = (max: number, length = 2) => fc.nat(max).map((value) => String(value).padStart(length, '0'))
const joined = (...parts: (string | fc.Arbitrary<string>)[]) =>
  fc.tuple(...parts.map((part) => (typeof part === 'string' ? fc.constant(part) : part))).map((all) => all.join(''))
const optional = (part: fc.Arbitrary<string>) => fc.option(part, { nil: '' })

const fraction = joined('.', fc.stringMatching(/^0{0,4}\d{1,9}$/))
const zone = fc.oneof(fc.constantFrom('Z', 'z'), joined(fc.constantFrom('+', '-'), digits(25), ':', digits(61)))
const seconds = joined(':', digits(61), optional(fraction))
const time = joined(fc.constantFrom('T', 't'), digits(25), ':', digits(61), optional(seconds), zone)
const dates = joined(digits(9_999, 4), '-', digits(13), '-', digits(32), optional(time))

it('a text gives the same time as with Date, unless its day is not in its month', async () => {
  const counts = { valid: 0, invalid: 0 }
  await fc.assert(
    fc.property(dates, (text) => {
      const day = Number(text.slice(8, 10))
      const isValid = !Number.isNaN(Date.parse(text)) && (day <= 28 || new Date(text.slice(0, 10)).getUTCDate() === day)
      counts[isValid ? 'valid' : 'invalid']++
      expect(parseJsonScalar('date', text)).toEqual(isValid ? new Date(text) : undefined)
    }),
    { numRuns: 5_000 },
  )
  expect(Math.min(counts.valid, counts.invalid)).toBeGreaterThan(500)
})
