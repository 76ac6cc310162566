import { expect, it } from 'vitest'
import { markOwned, takeOwned } from '../../../src/base/owned-bytes.ts'

it('a marked chunk can be taken only once, also through another view of all its bytes', () => {
  const chunk = Buffer.alloc(8)
  expect(takeOwned(chunk)).toBe(false)
  markOwned(chunk)
  expect([takeOwned(chunk.subarray()), takeOwned(chunk)]).toEqual([true, false])
})

it('a part of a marked chunk cannot be taken', () => {
  const chunk = Buffer.alloc(8)
  markOwned(chunk)
  expect(takeOwned(chunk.subarray(1))).toBe(false)
})
