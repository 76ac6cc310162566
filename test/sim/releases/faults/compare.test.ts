/** Tests how the comparison under faults distinguishes a regression from chance. */
import { describe, expect, it } from 'vitest'
import { type Difference, findDifference, type Runs } from './compare.ts'

const RELEASE = [10, 12, 8, 10, 11]
const WORSE = [30, 25, 40, 30, 28]

function runsWith(failures: readonly number[]): Runs {
  return async (index) => ({ calls: Array.from({ length: failures[index] ?? 0 }), violations: new Set() })
}

function compare(candidate: readonly number[], control = RELEASE): Promise<Difference | undefined> {
  return findDifference(
    { candidate: runsWith(candidate), release: runsWith(RELEASE), control: runsWith(control) },
    () => true,
  )
}

describe('the comparison under faults', () => {
  it('reports a candidate that is worse in every run', async () => {
    expect(await compare(WORSE)).toEqual({ release: RELEASE, candidate: WORSE })
  })

  it('ignores a difference that one run does not repeat', async () => {
    expect(await compare([30, 25, 40, 30, 13])).toBeUndefined()
  })

  it('ignores a difference that the control shows too', async () => {
    expect(await compare(WORSE, [10, 40])).toBeUndefined()
  })
})
