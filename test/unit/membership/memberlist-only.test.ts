/** The extensions that are disabled in the model of memberlist which the benchmark uses. */
import { expect, it } from 'vitest'
import { suspicionLimits } from '../../../src/membership/state/suspicion.ts'
import type { PacketMessage } from '../../../src/membership/wire/messages.ts'
import { encodeTags } from '../../../src/membership/wire/tags.ts'
import { SwimHarness } from '../../support/membership/swim-harness.ts'

const QUIET = { pushPullIntervalMs: 1e9, burstPacketsPerSecond: 0, probeIntervalMs: 1_000 }

/** Whether this node is the accuser. Suspicions from other nodes also reach the suspect, but through gossip. */
function isOwnSuspicion(message: PacketMessage | undefined): boolean {
  return message?.type === 'suspect' && message.from === 'me'
}

it.each([false, true])(
  'a suspect is notified with each ping, and also before its timeout unless memberlistOnly is set: %s',
  (memberlistOnly) => {
    const h = new SwimHarness({ config: QUIET, memberlistOnly })
    h.settleWith('a', 'b') // The cluster is too small for confirmations, so the gossiped suspicion keeps its original accuser.
    h.answering.delete('b')
    h.receive('a', h.suspect('b', 1, 'a'))
    h.advanceUntil(() => h.state('b') === 'dead', 100_000)
    const packetsToSuspect = h.packets.filter(({ to }) => to === h.at('b')).map(({ messages }) => messages)
    expect(packetsToSuspect.some(([first, second]) => first?.type === 'ping' && isOwnSuspicion(second))).toBe(true)
    expect(packetsToSuspect.some((messages) => messages.length === 1 && isOwnSuspicion(messages[0]))).toBe(
      !memberlistOnly,
    )
  },
)

it.each([false, true])(
  'a suspect that answers only over TCP is notified over TCP, unless memberlistOnly is set: %s',
  (memberlistOnly) => {
    const h = new SwimHarness({ config: QUIET, memberlistOnly })
    h.settleWith('a', 'b', 'c')
    h.answering.delete('b')
    h.receive('a', h.suspect('b', 1, 'a'))
    const probe = h.untilProbeOf('b')
    h.advance(500)
    h.answer(h.exchanges[0]!, { type: 'ack', seqNo: probe.message.seqNo, payload: new Uint8Array(0) })
    expect(h.exchanges.length).toBe(memberlistOnly ? 1 : 2)
  },
)

it('the memberlist model sends no correction for a stale suspicion', () => {
  const h = new SwimHarness({ config: QUIET, memberlistOnly: true })
  h.receive('a', h.alive('a', 1), h.alive('b', 7))
  h.settle('a', 'b')
  h.receive('a', { type: 'suspect', node: 'b', incarnation: 5, from: 'a' })
  expect(h.sent('alive')).toEqual([])
})

it.each(['probe', 'gossip'] as const)('a model can disable only the %s loop', (loop) => {
  const h = new SwimHarness({ config: QUIET, mayRun: (other) => other !== loop })
  h.receive('a', h.alive('a'), h.alive('b'))
  h.advance(5_000)
  const begins = (type: PacketMessage['type']): boolean => h.packets.some(({ messages }) => messages[0]?.type === type)
  expect({ pings: begins('ping'), updates: begins('alive') }).toEqual({
    pings: loop === 'gossip',
    updates: loop === 'probe',
  })
})

it('a suspicion needs no confirmations if its maximum timeout equals its minimum', () => {
  const config = { suspicionMult: 5, suspicionMaxTimeoutMult: 1, probeIntervalMs: 1_000 }
  const { confirmations, minMs, maxMs } = suspicionLimits(config, 128)
  expect({ confirmations, isFixed: minMs === maxMs }).toEqual({ confirmations: 0, isFixed: true })
})

it('the memberlist model opens no monitoring connections', () => {
  const h = new SwimHarness({ config: QUIET, memberlistOnly: true })
  for (const name of ['a', 'b']) h.receive(name, h.alive(name, 1, { meta: encodeTags({ _b: '0'.repeat(20) }) }))
  h.settle('a', 'b')
  h.advance(10_000)
  expect(h.watches).toEqual([])
})
