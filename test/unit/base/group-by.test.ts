import { expect, it } from 'vitest'
import { splitBy } from '../../../src/base/group-by.ts'

it('keeps groups and items in their order of appearance, even if the keys look like integers', () => {
  const items = ['xa', '2b', '1a', '2a']
  const keyOf = (item: string): string => item.charAt(0)
  expect(splitBy(items, keyOf)).toEqual([['xa'], ['2b', '2a'], ['1a']])
})
