import { expect, it } from 'vitest'
import type { MemberState } from '../../../../src/membership/core/member.ts'
import { mayMove, supersedes } from '../../../../src/membership/state/precedence.ts'

const STATES: readonly MemberState[] = ['alive', 'suspect', 'dead', 'left']

/** Whether an update wins if its incarnation is lower than, equal to or higher than the known incarnation. */
const TABLE: Readonly<Record<`${MemberState} over ${MemberState}`, readonly [boolean, boolean, boolean]>> = {
  'alive over alive': [false, false, true],
  'alive over suspect': [false, false, true],
  'alive over dead': [false, false, true],
  'alive over left': [false, false, true],
  'suspect over alive': [false, true, true],
  'suspect over suspect': [false, true, true],
  'suspect over dead': [false, false, false],
  'suspect over left': [false, false, false],
  'dead over alive': [false, true, true],
  'dead over suspect': [false, true, true],
  'dead over dead': [false, false, false],
  'dead over left': [false, false, false],
  'left over alive': [false, true, true],
  'left over suspect': [false, true, true],
  'left over dead': [false, true, true],
  'left over left': [false, false, false],
}

for (const received of STATES) {
  for (const known of STATES) {
    it(`the update ${received} overrides the state ${known} only as the precedence table says`, () => {
      const judged = [4, 5, 6].map((incarnation) =>
        supersedes({ state: received, incarnation }, { state: known, incarnation: 5 }),
      )
      expect(judged).toEqual(TABLE[`${received} over ${known}`])
    })
  }
}

it('with a reclaim time of 0, a dead member cannot change its address, but a member that left can', () => {
  expect(mayMove({ state: 'dead', stateChangedAt: 0 }, 0, 1e9)).toBe(false)
  expect(mayMove({ state: 'left', stateChangedAt: 0 }, 0, 0)).toBe(true)
})
