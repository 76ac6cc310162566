/**
 * Compares membership systems on clusters of real processes, one system after another in each round. It measures how
 * long all nodes take to learn of a join, a leave, a kill and the loss of hosts, and counts false deaths.
 */
import { setTimeout as pause } from 'node:timers/promises'
import { SwitchedHosts } from '../../harness/switched-hosts.ts'
import { seededRandom } from '../../src/base/random.ts'
import type { PeerProcesses } from '../lib/line-process.ts'
import type { MemberPeer } from '../lib/member-peers.ts'
import { type MembershipSink, PeerCluster } from '../lib/peer-cluster.ts'

interface Rounds {
  readonly nodes: number
  readonly rounds: number
}

export interface PeerMembershipOptions extends Rounds {
  /** The number of joins and leaves per round. */
  readonly repeats: number
  readonly kills: number
}

export interface HostLossOptions extends Rounds {
  /** Seeds the choice of the lost hosts. */
  readonly seed: number
  /** How long the cluster is idle before each loss, so that the previous event no longer affects failure detection. */
  readonly idleMs: number
}

export async function runPeerMembership(
  peers: readonly MemberPeer[],
  processes: PeerProcesses,
  options: PeerMembershipOptions,
  sink: MembershipSink,
): Promise<void> {
  await takeTurns(peers, processes, options, sink, async (peer) => {
    const cluster = new PeerCluster(peer, processes, sink)
    await cluster.boot(options.nodes)
    for (let n = 0; n < options.repeats; n++) await cluster.leaveOne(await cluster.joinOne())
    for (let n = 0; n < options.kills; n++) await cluster.killOne()
    sink.falseDeaths(peer.name, cluster.falseDeaths())
  })
}

/**
 * Each cluster loses one host, and then a third of its hosts at once. It starts with one additional node, so that `nodes`
 * are left for the second loss. The hosts are network namespaces, which requires Linux and root.
 */
export async function runHostLoss(
  peers: readonly MemberPeer[],
  processes: PeerProcesses,
  options: HostLossOptions,
  sink: MembershipSink,
): Promise<void> {
  const { nodes, seed, idleMs } = options
  await takeTurns(peers, processes, options, sink, async (peer, round) => {
    const random = seededRandom(seed + round)
    const network = await SwitchedHosts.make(nodes + 1)
    try {
      network.pinArpEntries()
      const cluster = new PeerCluster(peer, processes, sink, network)
      await cluster.boot(nodes + 1)
      await pause(idleMs)
      await cluster.loseHosts('one-host', 1, random)
      await pause(idleMs)
      await cluster.loseHosts('third-of-hosts', Math.round(nodes / 3), random)
      sink.falseDeaths(peer.name, cluster.falseDeaths())
    } finally {
      await network.remove()
    }
  })
}

/** Calls `measure` for each peer in each round, and then stops the peer's processes. */
async function takeTurns(
  peers: readonly MemberPeer[],
  processes: PeerProcesses,
  { nodes, rounds }: Rounds,
  sink: MembershipSink,
  measure: (peer: MemberPeer, round: number) => Promise<void>,
): Promise<void> {
  for (let round = 0; round < rounds; round++) {
    for (let i = 0; i < peers.length; i++) {
      const peer = peers[(i + round) % peers.length] as MemberPeer
      sink.step(`round ${round + 1}: ${nodes} nodes of ${peer.name}`)
      try {
        await measure(peer, round)
      } catch (error) {
        sink.miss(`${peer.name}: ${error}`)
      } finally {
        await processes.endAll(false)
      }
    }
  }
}
