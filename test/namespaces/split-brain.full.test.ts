/**
 * Two halves of a cluster that declare each other dead during a partition must merge again, with all their services.
 */
import { describe, it } from 'vitest'
import { networkMissing } from '../../harness/switched-hosts.ts'
import { NetworkedNodes, nameOf, QUICK } from '../support/network/networked-nodes.ts'
import type { View } from '../support/nodes/node-protocol.ts'
import { holdsFor } from '../support/until.ts'

const LEFT = [1, 2, 3]
const RIGHT = [4, 5, 6]
const REPEATS = 4
/** Only guards against hanging. */
const PATIENCE_MS = 60_000
/**
 * Gossip to dead members (30 s by default) would heal a short partition. It is shortened so that only reconnection can.
 */
const SHORT_GOSSIP_TO_DEAD = { ...QUICK, gossipToTheDeadMs: 500 }

describe.skipIf(networkMissing() !== undefined).concurrent('six nodes partitioned into halves', () => {
  it.each([
    { how: 'with a permanent seed in one of them', permanentSeeds: true, tuning: QUICK },
    { how: 'for longer than the dead are told, without seeds', permanentSeeds: false, tuning: SHORT_GOSSIP_TO_DEAD },
  ])('converge after each heal and can call each other again, $how', ({ how, permanentSeeds, tuning }) =>
    NetworkedNodes.use({ hosts: 6, permanentSeeds, node: { tuning } }, async (nodes) => {
      const partitionMs: number[] = []
      const healMs: number[] = []
      for (let repeat = 0; repeat < REPEATS; repeat++) {
        nodes.network.partition(LEFT, RIGHT)
        const declaredDeadMs = await Promise.all([
          nodes.untilViews('the left declares dead the right', LEFT, isPartitioned(LEFT, RIGHT), PATIENCE_MS),
          nodes.untilViews('the right declares dead the left', RIGHT, isPartitioned(RIGHT, LEFT), PATIENCE_MS),
        ])
        partitionMs.push(Math.max(...declaredDeadMs))
        await holdsFor('the halves are apart', 2 * SHORT_GOSSIP_TO_DEAD.gossipToTheDeadMs, async () => {
          const { members } = await nodes.at(1).request('view')
          return RIGHT.every((host) => members[nameOf(host)] !== 'alive')
        })
        nodes.network.heal()
        healMs.push(await nodes.untilAgreed('all agree after the heal', nodes.hosts, PATIENCE_MS))
        await nodes.untilCallable('each can call each after the heal')
      }
      process.stdout.write(`halves ${how}: declared dead after ${show(partitionMs)}; equal after ${show(healMs)}\n`)
    }),
  )
})

/** Returns a check that a half sees itself as alive and the other half as dead, and lists only its own instances. */
function isPartitioned(own: readonly number[], other: readonly number[]): (view: View) => boolean {
  return ({ members, services }) =>
    own.every((host) => members[nameOf(host)] === 'alive') &&
    other.every((host) => members[nameOf(host)] === 'dead') &&
    services['everywhere']?.join() === own.map(nameOf).join()
}

function show(times: readonly number[]): string {
  const sorted = [...times].sort((a, b) => a - b)
  return `p50 ${sorted[Math.floor((sorted.length - 1) / 2)]} ms, max ${sorted.at(-1)} ms (${times.join(', ')})`
}
