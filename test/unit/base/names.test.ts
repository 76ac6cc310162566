import { expect, it } from 'vitest'
import { clip } from '../../../src/base/names.ts'

it('clips only a text above the limit, and does not count the ellipsis', () => {
  expect(clip('abc', 3)).toBe('abc')
  expect(clip('abcd', 3)).toBe('abc…')
})
