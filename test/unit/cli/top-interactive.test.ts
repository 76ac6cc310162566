/** Tests `top` on a terminal when the cluster stops responding. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { top } from '../../../src/cli/commands/top.js'
import type { ClusterClient } from '../../../src/client/cluster-client.js'
import { memberNamed } from '../../support/cli/cli-fixtures.js'
import { recordingScreen } from '../../support/cli/recording-screen.js'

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
    expect(drawn).toMatch(/web-1 +silent/)
    expect(drawn).not.toContain('db-1')
  } finally {
    screen.interrupt()
    await running
  }
  expect(screen.printed.at(-1)).toContain('[?1049l')
})
