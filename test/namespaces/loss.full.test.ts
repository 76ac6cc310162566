/** With 20 % packet loss for a minute, no live node may be declared dead, and updates must still spread. */
import { describe, expect, it } from 'vitest'
import { networkMissing } from '../../harness/switched-hosts.ts'
import { NetworkedNodes, nameOf } from '../support/network/networked-nodes.ts'

const LOSS_MS = 60_000
/** Only guards against hanging. A lost broadcast may have to wait for several push/pulls. */
const PATIENCE_MS = 120_000
const SPARE = 7

interface SpreadTimes {
  readonly join: number[]
  readonly service: number[]
  readonly leave: number[]
}

describe.skipIf(networkMissing() !== undefined).concurrent('for a minute of random loss, six nodes', () => {
  it('declare no node dead and receive all updates with 20 % of UDP packets lost', () =>
    NetworkedNodes.use({ hosts: 6, spare: 1 }, async (nodes) => {
      const since = Date.now()
      nodes.network.fault('meta l4proto udp numgen random mod 100 < 20 drop')
      await spreadUpdatesUntil(nodes, since + LOSS_MS, '20 % of UDP lost')
      expect(await nodes.deathsSince(since)).toEqual([])
    }))

  it('receive all updates with 20 % of all packets lost, and converge afterwards', () =>
    NetworkedNodes.use({ hosts: 6, spare: 1 }, async (nodes) => {
      const since = Date.now()
      nodes.network.fault('numgen random mod 100 < 20 drop')
      await spreadUpdatesUntil(nodes, since + LOSS_MS, '20 % of all lost')
      const deaths = await nodes.deathsSince(since)
      process.stdout.write(`20 % of all lost: ${JSON.stringify(deaths)} declared dead\n`)
      nodes.network.heal()
      await nodes.untilAgreed('all agree after the loss', nodes.hosts, PATIENCE_MS)
      await nodes.untilCallable('each can call each after the loss')
    }))
})

/**
 * Repeatedly lets a node join, a service start and the node leave, and prints how long each update takes to reach all
 * nodes.
 */
async function spreadUpdatesUntil(nodes: NetworkedNodes, endAt: number, label: string): Promise<void> {
  const settled = nodes.hosts
  const spreadTimes: SpreadTimes = { join: [], service: [], leave: [] }
  while (Date.now() < endAt) {
    const newcomer = await nodes.start(SPARE)
    spreadTimes.join.push(await nodes.untilAgreed('all know the newcomer and its service', nodes.hosts, PATIENCE_MS))
    const service = `news-${spreadTimes.service.length}`
    const owner = settled[spreadTimes.service.length % settled.length] as number
    await nodes.at(owner).request('provide', service)
    spreadTimes.service.push(
      await nodes.untilViews(`all list ${service}`, nodes.hosts, listsOnly(service, owner), PATIENCE_MS),
    )
    await newcomer.request('leave')
    nodes.forget(SPARE)
    const left = await nodes.untilViews('all know that it left', settled, hasLeft, PATIENCE_MS)
    spreadTimes.leave.push(left)
    await newcomer.kill()
  }
  const suspicions = await nodes.suspicionsSince(endAt - LOSS_MS)
  process.stdout.write(`${label}: ${show(spreadTimes)}; ${suspicions.length} suspicions\n`)
}

type Holds = Parameters<NetworkedNodes['untilViews']>[2]

function listsOnly(service: string, owner: number): Holds {
  return ({ services }) => services[service]?.join() === nameOf(owner)
}

const hasLeft: Holds = ({ members }) => members[nameOf(SPARE)] === 'left'

function show(spreadTimes: SpreadTimes): string {
  const all = Object.entries(spreadTimes).map(([kind, times]: [string, number[]]) => {
    const sorted = [...times].sort((a, b) => a - b)
    return `${kind} p50 ${sorted[Math.floor((sorted.length - 1) / 2)]} ms, max ${sorted.at(-1)} ms of ${sorted.length}`
  })
  return all.join('; ')
}
