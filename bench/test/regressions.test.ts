/** Tests the verdicts and the usage errors of `npm run bench -- regressions`. */
import { expect, it } from 'vitest'
import { ProcessOwner } from '../../harness/process.ts'
import { runRegressions } from '../regressions/command.ts'
import { missedTargets, ratiosOf } from '../regressions/ratios.ts'

/** The machine's speed differs between the rounds, and one turn of the control is disturbed. */
function roundsWith(ratio: number) {
  return [1, 0.98, 1.05, 3].map((control, i) => {
    const release = 10 * (i + 1)
    return { release, tree: ratio * release, control: control * release }
  })
}

it.each([
  [1.1, 'slower'],
  [1.04, 'within spread'],
  [0.96, 'within spread'],
  [0.9, 'faster'],
])('a ratio of %s is judged as %s if the control mostly stays within 5 percent', (ratio, verdict) => {
  expect(ratiosOf('a', roundsWith(ratio))).toMatchObject({
    ratio: { median: expect.closeTo(ratio) },
    control: { min: expect.closeTo(0.98), max: 3 },
    spread: expect.closeTo(1.05),
    verdict,
  })
})

it('names the measurements that miss their target', () => {
  const all = ['production', 'local', 'event'].map((name) => ratiosOf(name, roundsWith(0.9)))
  expect(missedTargets(all)).toEqual(['local: the ratio is 0.90 (target: at most 0.5)'])
})

it.each([
  ['--check --quick', /--check has targets only against 2.0.0/],
  ['--against no-such-commit', /no version or commit 'no-such-commit'.*git fetch --unshallow/],
  ['--only minimal,rows', /--only 'rows' must be one of production, production-commonjs, minimal/],
  ['--rounds 19', /--rounds 19 must be an integer of at least 20/],
])('%s is a usage error', async (args, message) => {
  await expect(runRegressions(args.split(' '), new ProcessOwner())).rejects.toThrow(message)
})
