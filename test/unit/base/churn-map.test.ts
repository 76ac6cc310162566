import { expect, it } from 'vitest'
import { ChurnMap } from '../../../src/base/churn-map.ts'

it('a churn map keeps its remaining entries in order after many deletions', () => {
  const map = new ChurnMap<number, string>()
  for (let key = 0; key < 300; key++) map.set(key, `value ${key}`)
  for (const [key] of map) if (key % 100 !== 0) map.delete(key)
  expect([...map]).toEqual([0, 100, 200].map((key) => [key, `value ${key}`]))
  expect([map.size, map.get(100), map.get(101)]).toEqual([3, 'value 100', undefined])
})
