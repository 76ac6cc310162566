/** The long seed sweeps, which run in child processes. */
import { spawn } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { itInReleaseSuite, longerForRelease } from '../../support/suite-size.ts'

const CHAOS_SEEDS = 20
/** With fewer than 100 seeds, some required transitions never occur. */
const SWARM_SEEDS = longerForRelease(100, 1_000)
const SPLIT_SEEDS = 5

/** Runs the simulator's command line, and returns the end of its output for use in a failure message. */
function run(...options: string[]): Promise<{ code: number | null; tail: string }> {
  return new Promise((resolve) => {
    const script = fileURLToPath(new URL('run.ts', import.meta.url))
    const child = spawn(process.execPath, [script, ...options])
    let output = ''
    const collect = (chunk: Buffer): void => {
      output = (output + chunk.toString()).slice(-6_000)
    }
    child.stdout.on('data', collect)
    child.stderr.on('data', collect)
    child.on('exit', (code) => resolve({ code, tail: output }))
  })
}

itInReleaseSuite(
  `100 nodes converge after random crashes, restarts and packet loss (seeds 1 to ${CHAOS_SEEDS})`,
  async () => {
    const { code, tail } = await run(
      '--scenario',
      'chaos',
      '--nodes',
      '100',
      '--seeds',
      `${CHAOS_SEEDS}`,
      '--jobs',
      '2',
    )
    expect(code, tail).toBe(0)
  },
  2_400_000,
)

it(`8 nodes keep every invariant under any mixture of faults and converge afterwards (seeds 1 to ${SWARM_SEEDS})`, async () => {
  const { code, tail } = await run('--seeds', `${SWARM_SEEDS}`)
  console.log(tail)
  expect(code, tail).toBe(0)
}, 1_800_000)

itInReleaseSuite(
  `two halves of 100 nodes that were partitioned for five minutes converge within 10 s (seeds 1 to ${SPLIT_SEEDS})`,
  async () => {
    const { code, tail } = await run('--scenario', 'split', '--nodes', '100', '--seeds', `${SPLIT_SEEDS}`)
    console.log(tail)
    expect(code, tail).toBe(0)
  },
  2_400_000,
)

it('the command fails, with a reason, for a scenario that does not exist', async () => {
  const { code, tail } = await run('--scenario', 'none')
  expect(code).toBe(2)
  expect(tail).toContain("no scenario 'none'")
})
