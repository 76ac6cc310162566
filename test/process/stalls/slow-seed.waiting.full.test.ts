/** Suspends the only seed while many processes start, which simulates a seed that gets no CPU time. */
import { expect, it } from 'vitest'
import { NodeProcesses } from '../../support/nodes/node-process.ts'
import { pause } from '../../support/until.ts'

const PROCESSES = 30
const STOPPED_MS = 10_000
/** A short timeout, so that each join times out several times while the seed is suspended. */
const TUNING = { streamTimeoutMs: 2_000 }

it('processes join a suspended seed once it resumes, and report no failed join', async ({ onTestFinished }) => {
  const processes = await NodeProcesses.prepare()
  onTestFinished(() => processes.stop())
  const { process: seed, address } = await processes.start('seed')
  seed.pause()
  const names = Array.from({ length: PROCESSES }, (_, i) => `n${i}`)
  const options = { seeds: [address], tuning: TUNING }
  const started = await Promise.all(names.map((name) => processes.start(name, options)))
  await pause(STOPPED_MS)
  seed.resume()
  const all = [seed, ...started.map(({ process }) => process)]
  await processes.untilAll(
    'all see all',
    all,
    ({ members }) => Object.values(members).filter((state) => state === 'alive').length === all.length,
    30_000,
  )
  const heard = await Promise.all(all.map((each) => each.request('heard')))
  const failed = heard.flatMap(({ faults }) => faults).filter((fault) => fault.includes('could not join'))
  expect(failed).toEqual([])
})
