/** Keeps test/paper/memberlist-parity.md current: every behaviour has a marker comment on the test that covers it. */
import { expect, it } from 'vitest'
import { linesOf, marksOf } from '../support/docs/doc-markers.js'

const BEHAVIOURS = 53

const lines = linesOf('test/paper/memberlist-parity.md').flatMap((line) => {
  const [, number, text = ''] = /^(\d+)\. (.+)$/.exec(line) ?? []
  return number === undefined ? [] : [{ number: Number(number), text }]
})
const covered = new Set(marksOf('memberlist-parity ').map((mark) => Number.parseInt(mark, 10)))

it('the page lists every behaviour, and each has a test unless it is left out on purpose', () => {
  expect(lines.map(({ number }) => number)).toEqual(Array.from({ length: BEHAVIOURS }, (_, index) => index + 1))
  const uncovered = lines.filter(({ number, text }) => !covered.has(number) && !text.startsWith('*Left out: '))
  expect(uncovered).toEqual([])
})

it('every marker comment names a number that is on the page', () => {
  expect([...covered].filter((number) => !(number >= 1 && number <= BEHAVIOURS))).toEqual([])
})
