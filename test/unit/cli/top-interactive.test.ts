/** Tests `top` on a terminal when the cluster stops responding. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { top } from '../../../src/cli/commands/top.ts'
import type { ClusterClient } from '../../../src/client/cluster-client.ts'
import { EMPTY_REPORT, memberNamed } from '../../support/cli/cli-fixtures.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'

it('top keeps drawing its filtered rows with a warning while a poll hangs, and restores the screen on Ctrl-C', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const never = (): Promise<never> => new Promise(() => {})
  const members = [memberNamed('web-1', 'alive', { role: 'web' }), memberNamed('db-1', 'alive', { role: 'db' })]
  const rpc = { callCb: never, streamCb: () => ({ [Symbol.asyncIterator]: () => ({ next: never }) }) }
  const client = {
    members,
    live: members,
    source: { name: 'seed' },
    refresh: never,
    rpc: async () => ({ calls: rpc }),
    instances: () => [],
    serviceEvents: () => [],
  } as unknown as ClusterClient
  const screen = { ...recordingScreen(80), isTerminal: true }
  const running = top(client, screen, false, { tags: ['role=web'] })
  try {
    await vi.advanceTimersByTimeAsync(4_000)
    const drawn = screen.printed.at(-1)
    expect(drawn).toContain('seed does not answer')
    expect(drawn).toMatch(/0 alive, 1 unknown.*web-1 +unknown/s)
    expect(drawn).not.toContain('db-1')
  } finally {
    screen.interrupt()
    await running
  }
  expect(screen.printed.at(-1)).toContain('[?1049l')
})

it.each([
  [200, /no stats from 1 node; 1 died: database-1 \d+s ago\n/],
  [44, /no stats from 1 node \(and 1 more warning\)\n/],
])(
  'top shows a current problem before a past death, and counts what does not fit into %i columns',
  async (columns, line) => {
    vi.useFakeTimers()
    onTestFinished(() => void vi.useRealTimers())
    const members = [memberNamed('web-1'), memberNamed('database-1', 'dead')]
    const deaths = [{ node: 'database-1', bootId: '', agoMs: 5_000, before: 2, wasReached: true }]
    const refuse = () => Promise.reject(new Error('refused'))
    const rpc = {
      callCb: async () => ({ ...EMPTY_REPORT, deaths }),
      streamCb: () => ({ [Symbol.asyncIterator]: () => ({ next: refuse }) }),
    }
    const client = {
      members,
      live: members.slice(0, 1),
      source: { name: 'web-1' },
      refresh: () => new Promise(() => {}),
      rpc: async () => ({ calls: rpc }),
      instances: () => [],
    } as unknown as ClusterClient
    const screen = { ...recordingScreen(columns), isTerminal: true }
    const running = top(client, screen, false, { by: 'service' })
    await vi.advanceTimersByTimeAsync(1_500)
    const drawn = screen.printed.at(-1)
    screen.interrupt()
    await running
    expect(drawn).toMatch(line)
  },
)
