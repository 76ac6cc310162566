import { Temporal } from 'temporal-polyfill'
import { Temporal as Polyfill } from 'temporal-polyfill/implementation'
import { expect, it } from 'vitest'
import { isCopyable, isSameValue } from '../../../src/base/plain-value.ts'

const day = (number: number) => new Temporal.PlainDate(2030, 1, number)

it('isCopyable accepts a Temporal value only if its copy has the same class', () => {
  expect(isCopyable({ days: [day(1), new Date(0)] })).toBe(true)
  const others = [new Polyfill.PlainDate(2030, 1, 1), new (class extends Temporal.PlainDate {})(2030, 1, 1), new Map()]
  expect(others.map(isCopyable)).toEqual([false, false, false])
})

it.each<[string, (inner: unknown) => unknown]>([
  ['alone', (inner) => inner],
  ['in an object', (inner) => ({ days: [day(9), inner] })],
  ['as the key of a Map', (inner) => new Map([[inner, 1]])],
  ['in a Set', (inner) => new Set([inner])],
  ['beside a circular reference', (inner) => ((list: unknown[]) => Object.assign(list, { list }))([inner])],
])('isSameValue compares a Temporal value %s', (_where, wrap) => {
  expect(isSameValue(wrap(day(1)), wrap(day(1)))).toBe(true)
  expect(isSameValue(wrap(day(1)), wrap(day(2)))).toBe(false)
  expect(isSameValue(wrap(day(1)), wrap('2030-01-01'))).toBe(false)
})
