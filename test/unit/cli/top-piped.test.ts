/** Tests how long `top` waits for the stats of a slow node when its output is piped. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { top } from '../../../src/cli/commands/top.ts'
import type { ClusterClient } from '../../../src/client/cluster-client.ts'
import { STATS as BASE_STATS, memberNamed } from '../../support/cli/cli-fixtures.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'

const STATS = { ...BASE_STATS, callsPerSecond: 7 }

/** Runs `top --json` in virtual time, against a node that sends its first stats after `delayMs`. */
async function runTop(delayMs: number, timeoutMs?: number) {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  async function* streamCb() {
    await new Promise((resolve) => setTimeout(resolve, delayMs))
    yield STATS
    await new Promise(() => {})
  }
  const members = [memberNamed('web-1', 'alive')]
  const rpc = { callCb: async () => [], streamCb }
  let polls = 0
  const client = {
    members,
    /** Fake timers cannot drive the command's polling loop, so each poll after the subscription advances the time. */
    get live() {
      if (polls++ > 0) vi.advanceTimersByTime(500)
      return members
    },
    source: { name: 'seed' },
    rpc: async () => ({ calls: rpc }),
  } as unknown as ClusterClient
  const screen = recordingScreen()
  const startedAt = Date.now()
  await top(client, screen, true, { timeoutMs })
  const waitedMs = Date.now() - startedAt
  return { waitedMs, stats: JSON.parse(screen.printed.join('')).nodes[0].figures, notes: screen.notes }
}

it('a piped top prints the stats of a slow node as soon as they arrive within --timeout', async () => {
  expect(await runTop(5_000, 20_000)).toMatchObject({ waitedMs: 5_500, stats: { callsPerSecond: 7 }, notes: [] })
})

it.each([
  [undefined, 2_500],
  [1_000, 2_500],
  [6_000, 6_000],
])('a piped top with the timeout %s names an unresponsive node after %i ms', async (timeoutMs, waitedMs) => {
  const notes = [expect.stringMatching(/web-1.*raise --timeout/)]
  expect(await runTop(60_000, timeoutMs)).toEqual({ waitedMs, stats: null, notes })
})
