/** High latency and a short latency spike must not get any node declared dead. */
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { networkMissing } from '../../harness/switched-hosts.ts'
import { DelayedNetwork } from '../support/network/delayed-network.ts'
import { NetworkedNodes, nameOf, SERVICE } from '../support/network/networked-nodes.ts'
import { holdsFor, until } from '../support/until.ts'

const HIGH_LATENCY = { delayMs: 50, jitterMs: 10 }
const SPIKE = { delayMs: 2_000, jitterMs: 10 }
const SPIKE_MS = 3_000
/** Longer than it would take for the suspicions raised by the spike to expire if they were not refuted. */
const AFTER_MS = 12_000

let delayed: DelayedNetwork
let nodes: NetworkedNodes

describe.skipIf(networkMissing('socat', 'setpriv') !== undefined)('six nodes 50 ms apart', () => {
  beforeAll(async () => {
    // Uses the default timing, because the shortened timing of the other tests would not cover the round trip.
    const options = { hosts: 6, node: { tuning: {} }, addressOf: DelayedNetwork.address }
    nodes = await NetworkedNodes.make(options, async (network) => {
      delayed = await DelayedNetwork.over(network)
      delayed.set(HIGH_LATENCY)
    })
  })
  afterAll(async () => {
    await delayed?.remove()
    await nodes?.remove()
  })

  it('measure their round-trip times, stay alive and can call each other', async () => {
    const since = Date.now()
    const rtts = await until('each has measured each', async () => {
      const measured = await Promise.all(nodes.hosts.map((host) => rttsAt(host)))
      return measured.every((list) => list.length === nodes.hosts.length - 1) && measured.flat()
    })
    // The link enforces this minimum, so a busy machine cannot break it.
    for (const rtt of rtts) expect(rtt).toBeGreaterThan(2 * (HIGH_LATENCY.delayMs - HIGH_LATENCY.jitterMs))
    const median = rtts.toSorted((a, b) => a - b)[Math.floor(rtts.length / 2)] as number

    const first = await callMs(1, 2)
    const calls: number[] = []
    for (let call = 0; call < 10; call++) calls.push(await callMs(1, 2))
    const typical = calls.toSorted((a, b) => a - b)[5] as number
    expect(await nodes.deathsSince(since)).toEqual([])
    const shown = [median, first, typical].map((ms) => Math.round(ms))
    process.stdout.write(`50 +- 10 ms each way: rtt ${shown[0]} ms, first call ${shown[1]} ms, later ${shown[2]} ms\n`)
  })

  it(`survive ${SPIKE_MS} ms in which each packet takes two seconds`, async () => {
    const since = Date.now()
    delayed.set(SPIKE)
    await holdsFor('nobody is dead', SPIKE_MS, async () => (await nodes.deathsSince(since)).length === 0)
    delayed.set(HIGH_LATENCY)
    await holdsFor('nobody is dead', AFTER_MS, async () => (await nodes.deathsSince(since)).length === 0)
    await nodes.untilAgreed('all agree after it')
    expect(await nodes.deathsSince(since)).toEqual([])
    await nodes.untilCallable('each can call each after it')
    process.stdout.write(`stuck: ${(await nodes.suspicionsSince(since)).length} suspicions, nobody died\n`)
    expect(nodes.ended()).toEqual([])
  })
})

async function rttsAt(host: number): Promise<readonly number[]> {
  const { members } = await nodes.at(host).request('inspect')
  return members.flatMap(({ rtt }) => (rtt === undefined ? [] : [rtt]))
}

async function callMs(from: number, to: number): Promise<number> {
  const result = await nodes.at(from).request('attempt', SERVICE, 'who', [], { timeout: 60_000, nodes: [nameOf(to)] })
  if (!result.ok) throw new Error(`${nameOf(from)} cannot call ${nameOf(to)}: ${result.message}`)
  return result.tookMs
}
