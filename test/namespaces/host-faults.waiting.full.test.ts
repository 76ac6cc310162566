/** Faults on a host: sends that the kernel refuses, ICMP errors instead of replies, and an interface that goes down. */
import { describe, expect, it } from 'vitest'
import { networkMissing } from '../../harness/switched-hosts.ts'
import { GOSSIP_PORT, NetworkedNodes, nameOf, QUICK_SUSPICION_MAX_MS } from '../support/network/networked-nodes.ts'
import { holdsFor, until } from '../support/until.ts'

/** A suspicion that is not refuted expires well within this time. */
const HOLD_MS = QUICK_SUSPICION_MAX_MS + 4_000
const LINK_DOWN_MS = 10_000
/** Only guards against hanging. In 300 simulations of this case, the slowest cluster converged after 12.9 s. */
const RETURN_LIMIT_MS = 60_000

describe.skipIf(networkMissing('ss') !== undefined).concurrent('six nodes', () => {
  it('treat refused sends and ICMP errors as packet loss', () =>
    NetworkedNodes.use({ hosts: 6 }, async (nodes) => {
      const since = Date.now()
      const { network } = nodes
      network.faultAt(1, 'output', `ip daddr ${network.address(2)} meta l4proto udp drop`)
      network.faultAt(3, 'output', `ip daddr ${network.address(4)} reject with icmp type host-unreachable`)
      network.faultAt(5, 'input', `ip saddr ${network.address(6)} reject with icmp type port-unreachable`)
      await until('the refused sends are counted', async () => {
        return (await sendErrors(nodes, 1)) > 0 && (await sendErrors(nodes, 3)) > 0
      })
      await holdsFor('nobody is dead', HOLD_MS, async () => (await nodes.deathsSince(since)).length === 0)
      network.faultAt(1, 'output')
      network.faultAt(3, 'output')
      network.faultAt(5, 'input')
      await nodes.untilAgreed('all agree after it')
      await nodes.untilCallable('each can call each after it')
      expect(await nodes.deathsSince(since)).toEqual([])
    }))

  // Uses the default timing, because half a second is a long outage with the shortened timing.
  it('do not declare a stalled node dead when its connections are reset and briefly refused', () =>
    NetworkedNodes.use({ hosts: 6, node: { tuning: {} } }, async (nodes) => {
      const since = Date.now()
      const others = [1, 2, 3, 4, 6]
      const isAlive = async (): Promise<boolean> => (await nodes.deathsSince(since, others)).length === 0
      // Waits out the first two seconds, in which two refused connections count as proof that the process has exited.
      await holdsFor('all live', 3_000, isAlive)
      nodes.at(5).pause()
      nodes.network.faultAt(5, 'input', `tcp dport ${GOSSIP_PORT} tcp flags & (syn|ack) == syn reject with tcp reset`)
      nodes.network.run(5, ['sh', '-c', `ss -K state established sport = :${GOSSIP_PORT} 2>/dev/null`])
      await holdsFor('nobody calls it dead', 500, isAlive)
      nodes.network.faultAt(5, 'input')
      await holdsFor('nor after it', 1_500, isAlive)
      nodes.at(5).resume()
      await nodes.untilAgreed('all agree after it')
      expect(await nodes.deathsSince(since)).toEqual([])
    }))

  it('declare a node dead while its interface is down, and readmit it when the interface is up', () =>
    NetworkedNodes.use({ hosts: 6 }, async (nodes) => {
      const unplugged = 5
      const others = nodes.hosts.filter((host) => host !== unplugged)
      const since = Date.now()
      nodes.network.setLink(unplugged, 'down')
      const declaredDeadMs = await nodes.untilViews('the others declare dead it', others, ({ members }) => {
        return members[nameOf(unplugged)] === 'dead'
      })
      await until('it has failed to send', async () => (await sendErrors(nodes, unplugged)) > 0)
      await holdsFor('it runs on', LINK_DOWN_MS - (Date.now() - since), () => nodes.at(unplugged).isRunning)
      nodes.network.setLink(unplugged, 'up')
      const convergedMs = await nodes.untilAgreed('all agree when it is up again', nodes.hosts, RETURN_LIMIT_MS)
      await nodes.untilCallable('each can call each')
      const deaths = await nodes.deathsSince(since, others)
      expect(new Set(deaths.map(({ name }) => name))).toEqual(new Set([nameOf(unplugged)]))
      process.stdout.write(
        `interface down: declared dead after ${declaredDeadMs} ms, equal ${convergedMs} ms after it is up\n`,
      )
    }))
})

async function sendErrors(nodes: NetworkedNodes, host: number): Promise<number> {
  return (await nodes.at(host).request('inspect')).membership.sendErrors
}
