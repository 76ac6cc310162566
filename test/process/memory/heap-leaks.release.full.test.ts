/**
 * Compares heap snapshots while members, connections, calls, streams and subscriptions come and go.
 *
 * The test does not see native memory, real sockets, TLS, or objects that only a pending timeout holds. It skips
 * compiled code and the bounded collections that `churn-program.ts` lists. The soak test measures whole
 * processes.
 */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { ProcessOwner } from '../../../harness/process.ts'
import type { PhaseResult } from '../../support/observability/churn-program.ts'

const BYTES_PER_ROUND_MAX = 50
const TIMEOUT_MS = 600_000

const owner = new ProcessOwner()
let warmUp: PhaseResult
let clean: PhaseResult
let leaking: PhaseResult

beforeAll(async () => {
  const program = await owner.bundle('test/support/observability/churn-program.ts')
  const { stdout } = await promisify(execFile)(process.execPath, [program], { timeout: TIMEOUT_MS })
  const lines = stdout.trim().split('\n')
  ;[warmUp, clean, leaking] = lines.map((line) => JSON.parse(line))
}, TIMEOUT_MS)
afterAll(() => owner.stop())

/** Returns the bytes per round of each holder that grew, largest first. A holder that shrank cannot hide a leak. */
function growthBetween(before: PhaseResult, after: PhaseResult): { holder: string; bytes: number }[] {
  return Object.entries(after.holders)
    .map(([holder, bytes]) => ({ holder, bytes: (bytes - (before.holders[holder] ?? 0)) / after.rounds }))
    .filter(({ bytes }) => bytes > 0)
    .sort((a, b) => b.bytes - a.bytes)
}

it('long-lived nodes release the memory of former members, connections, calls, streams and subscriptions', () => {
  const growth = growthBetween(warmUp, clean)
  const total = growth.reduce((sum, { bytes }) => sum + bytes, 0)
  const largest = growth.slice(0, 5).map(({ holder, bytes }) => `${holder} ${bytes.toFixed(1)}`)
  expect(total, `bytes left by each round, mostly in ${largest.join(', ')}`).toBeLessThanOrEqual(BYTES_PER_ROUND_MAX)
})

it('the snapshots include the internal state of the nodes', () => {
  expect(Object.keys(clean.holders)).toContain('SubscriptionIndex.#nodes')
})

it.each(['member', 'connection', 'call'])('the comparison names the holder of 96 leaked bytes per %s', (cause) => {
  const leaks = growthBetween(clean, leaking).filter(({ bytes }) => bytes > BYTES_PER_ROUND_MAX)
  expect(leaks.map(({ holder }) => holder)).toContain(`InjectedLeak.#${cause}s`)
})
