import { expect, it } from 'vitest'
import { BoundedMap } from '../../../src/base/bounded-map.ts'

it('a full map evicts the entry that was written longest ago, and reports only evictions', () => {
  const evicted: number[] = []
  const map = new BoundedMap<string, number>(2, (value) => evicted.push(value))
  map.set('a', 1).set('b', 2).set('a', 3).set('c', 4)
  expect([...map]).toEqual([
    ['a', 3],
    ['c', 4],
  ])
  map.delete('a')
  expect(evicted).toEqual([2])
})
