/**
 * Links that fail in one direction or for one protocol. The failure detector must not trust the suspicions of a node
 * that cannot receive, and must not declare a node dead that some member can still reach.
 */
import { describe, expect, it } from 'vitest'
import { between, networkMissing } from '../../harness/switched-hosts.ts'
import { NetworkedNodes, nameOf, QUICK_SUSPICION_MAX_MS } from '../support/network/networked-nodes.ts'
import type { View } from '../support/nodes/node-protocol.ts'
import { holdsFor, until } from '../support/until.ts'

/** A suspicion that is not refuted expires well within this time. */
const HOLD_MS = QUICK_SUSPICION_MAX_MS + 4_000
const DEAF_MS = 20_000
const UDP_CUT_MS = 30_000
/** Only guards against hanging. */
const PATIENCE_MS = 90_000
const UDP = 'meta l4proto udp drop'

describe.skipIf(networkMissing() !== undefined).concurrent('six nodes', () => {
  it('stay alive when one link drops all packets in one direction, and another drops UDP', () =>
    NetworkedNodes.use({ hosts: 6 }, async (nodes) => {
      const since = Date.now()
      nodes.network.fault(between([2], [3], 'drop'), between([5], [6], UDP))
      await holdsFor('nobody is dead', HOLD_MS, async () => (await nodes.deathsSince(since)).length === 0)
      nodes.network.heal()
      await nodes.untilAgreed('all agree after the heal')
      expect(await nodes.deathsSince(since)).toEqual([])
    }))

  it('declare a node that receives nothing dead exactly once, and none of the nodes that it suspects', () =>
    NetworkedNodes.use({ hosts: 6 }, async (nodes) => {
      for (let round = 1; round <= 2; round++) await dropInbound(nodes, 4, round)
    }))

  // Uses the default timing, because the shortened timing leaves too little time for TCP on a loaded machine.
  it('keep a node whose UDP is blocked alive through TCP, and report the problem', () =>
    NetworkedNodes.use({ hosts: 6, node: { tuning: {} } }, async (nodes) => {
      const udpBlocked = 5
      const others = nodes.hosts.filter((host) => host !== udpBlocked)
      const since = Date.now()
      nodes.network.fault(between(others, [udpBlocked], UDP), between([udpBlocked], others, UDP))
      const isDiagnosed = async (): Promise<boolean> => {
        const faults = await Promise.all(
          others.map((host) => nodes.faultsAbout(host, udpBlocked, 'is reachable over TCP but not over UDP')),
        )
        return faults.every((about) => about.length > 0)
      }
      await until('each other node says that UDP to it is blocked', isDiagnosed, { within: PATIENCE_MS })
      await holdsFor('nobody is dead', UDP_CUT_MS - (Date.now() - since), async () => {
        return (await nodes.deathsSince(since)).length === 0
      })
      const suspicions = await nodes.suspicionsSince(since)
      await nodes.untilCallable('each can call each with the UDP of one cut')
      nodes.network.heal()
      await nodes.untilAgreed('all agree after the heal')
      expect(await nodes.deathsSince(since)).toEqual([])
      process.stdout.write(`UDP cut: ${suspicions.length} suspicions in ${UDP_CUT_MS} ms, nobody died\n`)
    }))
})

/**
 * Drops all packets to one node, while its own packets still arrive. The others declare it dead. Lifeguard first slows
 * down its probes, and then it suspects all others, who refute those suspicions in time.
 */
async function dropInbound(nodes: NetworkedNodes, deaf: number, round: number): Promise<void> {
  const others = nodes.hosts.filter((host) => host !== deaf)
  const since = Date.now()
  nodes.network.fault(between(others, [deaf], 'drop'))
  const [declaredDeadMs, suspectsMs] = await Promise.all([
    nodes.untilViews(
      'the others declare dead the deaf node',
      others,
      ({ members }) => members[nameOf(deaf)] === 'dead',
      PATIENCE_MS,
    ),
    nodes.untilViews('the deaf node suspects all others', [deaf], suspectsAll(others), PATIENCE_MS),
  ])
  await holdsFor('no healthy node is dead for a healthy one', DEAF_MS - (Date.now() - since), async () => {
    return (await nodes.deathsSince(since, others)).every(({ name }) => name === nameOf(deaf))
  })
  nodes.network.heal()
  const convergedMs = await nodes.untilAgreed('all agree after the heal', nodes.hosts, PATIENCE_MS)
  const deaths = (await nodes.deathsSince(since, others)).map(({ seenBy, name }) => `${name} at ${seenBy}`)
  expect(deaths.sort()).toEqual(others.map((host) => `${nameOf(deaf)} at ${nameOf(host)}`))
  await nodes.untilCallable('each can call each after the heal')
  const times = `declared dead after ${declaredDeadMs} ms, suspects all after ${suspectsMs} ms, equal ${convergedMs} ms after the heal`
  process.stdout.write(`deaf, round ${round}: ${times}\n`)
}

function suspectsAll(hosts: readonly number[]): (view: View) => boolean {
  return ({ members }) => hosts.every((host) => ['suspect', 'dead'].includes(members[nameOf(host)] ?? ''))
}
