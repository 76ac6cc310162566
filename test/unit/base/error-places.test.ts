import { expect, it } from 'vitest'
import { ErrorPlaces } from '../../../src/base/error-places.ts'

it('accepts new places again an hour after the set became full', () => {
  let now = 5_000_000
  const places = new ErrorPlaces(() => now)
  for (let line = 0; line < 100; line++) places.tryAdd(`users.js:${line}`)
  now += 3_599_999
  expect(places.tryAdd('orders.js:1')).toBe(false)
  now += 1
  expect(places.isFull).toBe(false)
  const added = ['users.js:1', 'orders.js:1', 'orders.js:1', 'orders.js:2'].map((place) => places.tryAdd(place))
  expect(added).toEqual([true, true, false, true])
})

it('accepts eight codes for a place, and repeats a place hourly although other places were added later', () => {
  let now = 0
  const places = new ErrorPlaces(() => now)
  const added = Array.from({ length: 500 }, (_, code) => places.tryAdd('query.js:1', String(code)))
  expect(added.filter(Boolean)).toHaveLength(8)
  now = 3_599_999
  expect([places.tryAdd('query.js:1', '0'), places.tryAdd('mail.js:1')]).toEqual([false, true])
  now += 1
  expect([places.tryAdd('query.js:1', '0'), places.tryAdd('mail.js:1')]).toEqual([true, false])
})
