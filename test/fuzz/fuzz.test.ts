import { rmSync } from 'node:fs'
import { expect, it } from 'vitest'
import { BATCH_INPUTS, type Failure, reduce, replay, runBatch } from './batch.ts'
import type { Step } from './fuzzed-member.ts'
import { explain, replayReproducer, writeReproducer } from './reproducer.ts'
import { Tally } from './tally.ts'

const SEED = Number(process.env['SEED'] ?? 1)
const INPUTS = BATCH_INPUTS

it(`a running member handles ${INPUTS} malformed inputs without throwing or exceeding its limits (SEED=${SEED})`, () => {
  const tally = new Tally()
  for (let batch = 0; batch < INPUTS / BATCH_INPUTS; batch++) {
    const failure = runBatch({ seed: SEED, batch, inputs: BATCH_INPUTS, tally, measureEvery: 1_000 })
    if (failure !== undefined) expect.fail(explain(failure))
  }
})

it('the same seed gives the same run, and another seed a different one', () => {
  const tallies = [1, 1, 2].map((seed) => {
    const tally = new Tally()
    runBatch({ seed, batch: 3, inputs: 500, tally, measureEvery: 1e9 })
    return JSON.stringify(tally)
  })
  expect(tallies[0]).toBe(tallies[1])
  expect(tallies[0]).not.toBe(tallies[2])
})

it('a failure is reduced to the steps that cause it, and replays from its file', () => {
  const quiet: Step = { do: 'silence', from: 'p1', afterMs: 5, silent: true }
  // A fractional `turn` throws, and so stands in for a bug among harmless steps.
  const fatal = { do: 'service', from: 'p1', afterMs: 5, turn: 0.5 } as const
  const steps = [quiet, quiet, { ...quiet, from: 'p2' }, fatal, quiet]
  const failure: Failure = { seed: 1, batch: 0, error: 'as found', steps }
  expect(replay({ ...failure, steps: [quiet, quiet] })).toBeUndefined()
  const reduced = reduce(failure)
  expect(reduced.steps).toEqual([fatal])
  expect(reduced.error).toContain('a service name must be')
  const path = writeReproducer(failure)
  try {
    expect(replayReproducer(path).now).toContain('a service name must be')
  } finally {
    rmSync(path)
  }
})
