/** The rules of a client that need no cluster. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { systemClock } from '../../../src/base/clock.ts'
import { connectClient } from '../../../src/cli/connect-client.ts'
import { resolveSettings } from '../../../src/cli/settings.ts'
import { ClientCalls } from '../../../src/client/client-calls.ts'
import { readWelcome } from '../../../src/rpc/channel/caller/requests.ts'
import { FrameKind, OWN_FEATURES } from '../../../src/rpc/wire/frame.ts'
import { encodeWelcome, PROTOCOL_MAX } from '../../../src/rpc/wire/hello.ts'
import { bodyOf } from '../../support/rpc/scripted-callee.ts'

it('rejects an empty --via instead of using the seeds', async () => {
  const settings = resolveSettings({ via: [''] }, {})
  await expect(connectClient({ ...settings, seeds: [] })).rejects.toThrow('via must be a host and a port')
})

it('rejects a welcome without a node name, for which no certificate name was verified', () => {
  const answerOf = (node: string): unknown => {
    const target = { node, bootId: 'boot', address: '' }
    const bytes = bodyOf((writer) =>
      encodeWelcome(writer, { ...target, protocol: PROTOCOL_MAX, features: OWN_FEATURES, frameBytesMax: 65_536 }),
    )
    return readWelcome(FrameKind.welcome, { bytes, start: 0, end: bytes.length }, target)
  }
  expect(['a', ''].map(answerOf)).toMatchObject([{ node: 'a' }, { reason: 'bad-welcome' }])
})

it('treats a suspect node as busy only while the view can be refreshed', async () => {
  vi.useFakeTimers({ toFake: ['Date'] })
  onTestFinished(() => void vi.useRealTimers())
  const members = ['alive', 'suspect', 'dead'].map((state) => ({ name: state, state }))
  const refresh = vi.fn().mockRejectedValue(new Error('no answer'))
  const cluster = { members, refresh, largeMeta: {}, serviceEvents: () => [], close: vi.fn() }
  const rpc = { monitor: { listen: vi.fn() }, probe: vi.fn(), drainAll: vi.fn(), close: vi.fn() }
  const calls = new ClientCalls(cluster as never, rpc as never, systemClock, Date.now())
  expect(members.map(({ name }) => calls.isBusy(name))).toEqual([false, true, false])
  vi.setSystemTime(Date.now() + 1_000)
  await calls.run({ all: true, selection: {}, remaining: () => 1_000 } as never, async () => {})
  await calls.close()
  expect(calls.isBusy('suspect')).toBe(false)
})
