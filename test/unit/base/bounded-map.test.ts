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

it('keeps its bound when entries are added with getOrInsert or getOrInsertComputed', () => {
  const map = new BoundedMap<string, number>(2)
  const values = [map.getOrInsert('a', 1), map.getOrInsertComputed('bb', (key) => key.length), map.getOrInsert('a', 9)]
  expect([...values, map.getOrInsert('c', 3), map.getOrInsertComputed('d', () => 4)]).toEqual([1, 2, 1, 3, 4])
  expect([...map.keys()]).toEqual(['c', 'd'])
})
