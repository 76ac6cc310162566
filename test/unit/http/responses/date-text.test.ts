/** The gateway writes dates itself, and must give the text of `JSON.stringify`. */
import { expect, it } from 'vitest'
import { tryDateText } from '../../../../src/http/date-text.ts'
import { toJson } from '../../../../src/http/values.ts'

it('a date from the years 1 to 9999 has the text of toJSON', () => {
  const wrong: string[] = []
  const check = (time: number): void => {
    const date = new Date(time)
    if (tryDateText(date) !== date.toJSON()) wrong.push(date.toJSON())
  }
  for (let time = Date.parse('0001-01-01T00:00:00Z'); time < 253_402_300_800_000; time += 3_197_654_321) check(time)
  for (let time = Date.parse('1896-01-01T00:00:00Z'); time < 4_300_000_000_000; time += 86_399_999) check(time)
  expect(wrong).toEqual([])
})

it('unusual dates and own toJSON methods are written as by JSON.stringify, and the value stays unchanged', () => {
  const at = new Date(1.7e12)
  const withMethod = { at, toJSON: (): unknown => withMethod.at.getTime() }
  const dates = [
    at,
    new Date(Number.NaN),
    new Date(8e15),
    new Date(-7e13),
    Object.assign(new Date(0), { toJSON: () => 0 }),
  ]
  const value = { dates, nested: [{ at, ratio: Number.NaN }, [Number.NaN]], withMethod }
  expect(toJson(value)).toBe(JSON.stringify(value))
  expect([value.dates[0], value.nested[0]]).toEqual([at, { at, ratio: Number.NaN }])
})
