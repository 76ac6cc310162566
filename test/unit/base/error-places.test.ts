import { expect, it } from 'vitest'
import { ErrorPlaces } from '../../../src/base/error-places.js'

it('accepts new places again an hour after the set became full', () => {
  let now = 5_000_000
  const places = new ErrorPlaces(() => now)
  for (let line = 0; line < 100; line++) places.tryAdd(`users.js:${line}`)
  now += 3_599_999
  expect(places.tryAdd('orders.js:1')).toBe(false)
  now += 1
  expect(places.isFull).toBe(false)
  const added = ['users.js:1', 'orders.js:1', 'orders.js:1', 'orders.js:2'].map((place) => places.tryAdd(place))
  expect(added).toEqual([false, true, false, true])
})
