/** A few seeds of the simulation of receipts, and its controls. `npm run sim -- receipts 1 1000` runs more. */
import { expect, it } from 'vitest'
import {
  IS_FULL_SUITE,
  IS_RELEASE_SUITE,
  itInFullSuite,
  itInReleaseSuite,
  longerForRelease,
} from '../../support/suite-size.ts'
import { RECEIPT_BUGS, type ReceiptBugName } from './receipts-bugs.ts'
import { RECEIPTS } from './receipts-scenario.ts'
import { sweep } from './sweep.ts'

/** The first seed catches these bugs. The others need more seeds, or a build of their own. */
const QUICK_BUGS: readonly ReceiptBugName[] = ['short-mark', 'early-removal']

it('decides each ID once while three owners move its operations into receipts', async () => {
  const { problems, totals, missing } = await sweep(RECEIPTS, { to: IS_FULL_SUITE ? longerForRelease(8, 300) : 2 })
  expect(problems).toEqual([])
  for (const name of ['conflict', 'receipt', 'repeated answer']) expect(totals[name], name).toBeGreaterThan(0)
  if (IS_RELEASE_SUITE) expect(missing).toEqual([])
})

for (const bug of Object.keys(RECEIPT_BUGS) as ReceiptBugName[]) {
  const define = QUICK_BUGS.includes(bug) ? itInFullSuite : itInReleaseSuite
  define(`catches the planted bug ${bug}`, async () => {
    expect((await sweep(RECEIPTS, { to: 300, bug })).problems).toHaveLength(1)
  })
}
