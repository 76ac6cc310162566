/** Runs a few generated programs on the latest release and on the working tree. `npm run sim -- releases` runs more. */
import { beforeAll, describe, expect, it } from 'vitest'
import { isInHistory, LATEST_RELEASE } from '../../../harness/releases.ts'
import { IS_RELEASE_SUITE } from '../../support/suite-size.ts'
import { type Build, importBuild, importFaultyBuild, type PlantedFault } from './builds.ts'
import { describeRegression, Sweep } from './sweep.ts'

const START_HANDLER = 'startHandler(this.#parts.rpc, subscriber, run, this.#parts.clock.monotonicMs())'
/** Each fault shows that one kind of comparison can fail. */
const REGRESSIONS: readonly (PlantedFault & { readonly title: string; readonly seed: number })[] = [
  {
    title: 'failed (batch call)',
    seed: 12,
    file: 'rpc/calls/call.ts',
    from: 'isLowPriority: isLowPriority(options, served),',
    to: "isLowPriority: isLowPriority(options, served) && (() => { throw invalidArgument('planted') })(),",
  },
  { title: 'header (handled event)', seed: 74, file: 'events/handler-call.ts', from: 'run.from.headers', to: '{}' },
  {
    title: 'context (event)',
    seed: 26,
    file: 'base/async-context.ts',
    from: 'withoutStores.runInAsyncScope(captureContext)(work)',
    to: 'work()',
  },
  { title: 'lost (event)', seed: 26, file: 'events/subscribers.ts', from: START_HANDLER, to: 'true' },
  {
    title: 'slower (event)',
    seed: 26,
    file: 'events/subscribers.ts',
    from: START_HANDLER,
    to: `this.#parts.clock.setTimeout(() => ${START_HANDLER}, 1_000)`,
  },
  {
    title: 'schema work',
    seed: 74,
    file: 'rpc/api/schemas.ts',
    from: 'run(input, given[0])',
    to: 'Array.from({ length: 10 }, () => run(input, given[0]))[0]',
  },
]
/** Choose new seeds if the generator changes. */
const SEEDS = [12, 26, 74]

describe.skipIf(!isInHistory(LATEST_RELEASE))('generated programs', () => {
  let release: Build

  beforeAll(async () => {
    release = await importBuild(LATEST_RELEASE)
  }, 600_000)

  it('work at least as well on the working tree as on the latest release', async () => {
    const sweep = new Sweep(release, await importBuild())
    for (const seed of SEEDS) await sweep.runSeed(seed)

    expect(sweep.rejected().map(describeRegression)).toEqual([])
    expect([...sweep.features.keys()]).toEqual(
      expect.arrayContaining(['operations from: client', 'operations: batch call', 'refused arguments']),
    )
  })

  // The other tests check the comparison itself, and not the working tree.
  if (!IS_RELEASE_SUITE) return

  it.each(REGRESSIONS)('reveal $title in a faulty build', async ({ title, seed, ...fault }) => {
    const sweep = new Sweep(release, await importFaultyBuild(fault))
    await sweep.runSeed(seed)

    expect(sweep.rejected().map(({ title }) => title)).toContain(title)
  })
})
