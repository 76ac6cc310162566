/** Runs `npm run bench -- regressions` with real processes. */
import { expect, it, onTestFinished } from 'vitest'
import { ProcessOwner } from '../../harness/process.ts'
import { isInHistory, LATEST_RELEASE } from '../../harness/releases.ts'
import { runRegressions } from '../regressions/command.ts'
import type { Ratios } from '../regressions/ratios.ts'

const NAMES = ['production', 'keyed', 'narrow-rows', 'event', 'local-commonjs', 'join']

it.skipIf(!isInHistory(LATEST_RELEASE))('measures the working tree against the latest release', async () => {
  const owner = new ProcessOwner()
  onTestFinished(() => owner.stop())
  const args = ['--against', LATEST_RELEASE, '--only', NAMES.join(), '--quick', '--rounds', '1', '--unpinned', '--json']
  const { text, code } = await runRegressions(args, owner)

  const { results, failures } = JSON.parse(text) as { results: Ratios[]; failures: string[] }
  expect({ code, failures }).toEqual({ code: 0, failures: [] })
  expect(results.filter(({ treeUs, releaseUs }) => treeUs > 0 && releaseUs > 0).map(({ name }) => name)).toEqual(NAMES)
})
