/** Validation of event names and patterns, and pattern matching. */
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { eventNameProblem, patternProblem } from '../../../src/events/event-name.ts'
import { PatternTree } from '../../../src/events/subscriptions/pattern-tree.ts'

/** A reference implementation of pattern matching, as a regular expression. */
function matches(pattern: string, name: string): boolean {
  const parts = pattern.split('.').map((part) => (part === '**' ? '.+' : part === '*' ? '[^.]+' : part))
  return new RegExp(`^${parts.join('\\.')}$`).test(name)
}

describe('a pattern', () => {
  it.each([
    ['order.placed', 'order.placed', true],
    ['order.*', 'order.placed', true],
    ['order.*', 'order.placed.late', false],
    ['order.**', 'order.placed.late', true],
    ['order.**', 'order', false],
    ['**', 'order.placed', true],
    ['**.failed', 'mail.send.failed', true],
    ['*.placed', 'order.placed', true],
    ['*', 'order.placed', false],
  ])('%s matches %s: %s', (pattern, name, isMatch) => {
    const tree = new PatternTree()
    tree.add({ pattern, group: '' })
    expect(tree.find(name).size === 1).toBe(isMatch)
  })

  it('is found in the tree exactly if it matches the event and has not been removed', async () => {
    const part = fc.constantFrom('a', 'b', '*')
    const pattern = fc
      .tuple(fc.array(part, { maxLength: 3 }), fc.boolean(), fc.array(part, { maxLength: 3 }))
      .map(([before, hasMany, after]) => [...before, ...(hasMany ? ['**'] : []), ...after].join('.'))
      .filter((each) => each !== '')
    const name = fc.array(fc.constantFrom('a', 'b'), { minLength: 1, maxLength: 5 }).map((parts) => parts.join('.'))
    await fc.assert(
      fc.property(fc.array(pattern, { maxLength: 12 }), name, fc.nat(12), (patterns, event, removed) => {
        const tree = new PatternTree()
        const members = patterns.map((each, index) => ({ pattern: each, group: `${index}` }))
        for (const member of members) tree.add(member)
        for (const member of members.slice(0, removed)) tree.remove(member)
        const expected = members.slice(removed).filter((member) => matches(member.pattern, event))
        expect(
          [...tree.find(event).values()]
            .flat()
            .map(({ group }) => group)
            .sort(),
        ).toEqual(expected.map(({ group }) => group).sort())
      }),
    )
  })

  it.each([
    ['', 'must not be empty'],
    ['order.', 'must have a word on each side of a dot'],
    ['order.>', 'must use the wildcard ** instead of >'],
    ['order.pl*', 'can use * and ** only as whole segments'],
    ['**.a.**', 'can use ** only once'],
    [/order/, 'must be a string'],
  ])('%s is rejected: %s', (pattern, why) => {
    expect(patternProblem(pattern)).toContain(why)
  })

  it('is not valid as an event name', () => {
    expect(eventNameProblem('order.placed')).toBeUndefined()
    expect(eventNameProblem('order.*')).toContain('only subscribers can use *')
  })
})
