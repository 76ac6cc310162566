/**
 * RPC packets are silently dropped while gossip passes, as by a firewall that has lost a connection's state. No node is
 * dead and no connection is reset, so only timeouts end the calls, and their errors must say correctly whether a call
 * may have run.
 */
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { between, networkMissing } from '../../harness/switched-hosts.ts'
import { NetworkedNodes, nameOf, SERVICE } from '../support/network/networked-nodes.ts'
import type { AttemptResult } from '../support/nodes/node-protocol.ts'
import { until } from '../support/until.ts'

/** The timeout of calls that are expected to fail. */
const TIMEOUT_MS = 1_000
/** The timeout of calls that must not reach their deadline. It only guards against hanging. */
const PATIENCE_MS = 60_000

type Call = readonly [method: string, args: readonly unknown[]]
const WHO: Call = ['who', []]
const WORK: Call = ['work', [60_000]]

let nodes: NetworkedNodes

describe.skipIf(networkMissing() !== undefined)('with RPC packets between two nodes dropped', () => {
  beforeAll(async () => {
    nodes = await NetworkedNodes.make({ hosts: 6, spare: 2 })
  })
  afterAll(() => nodes?.remove())

  it('calls on an open connection fail at their deadline with executed: maybe, and succeed after the network heals', async () => {
    const since = Date.now()
    await nodes.untilCallable('each has a connection to each')
    await dropRpcPackets(1, 2)

    // The calls are a slow one, a quick one, and one that has a second instance to fail over to but no time left for
    // it.
    const results = await Promise.all([attempt(1, [2], WORK), attempt(1, [2]), attempt(1, [2, 3])])
    for (const result of results) {
      expect(result).toMatchObject({ ok: false, code: 'DEADLINE_EXCEEDED', executed: 'maybe', node: nameOf(2) })
    }
    expect(await attempt(1, [3], WHO, PATIENCE_MS)).toMatchObject({ ok: true })
    expect(await nodes.deathsSince(since)).toEqual([])

    nodes.network.heal()
    const healedAt = performance.now()
    await until('calls are answered again', async () => (await attempt(1, [2])).ok)
    process.stdout.write(`calls are answered again ${Math.round(performance.now() - healedAt)} ms after the heal\n`)
  })

  it('the circuit opens, and the connection is closed before the deadline of a long call', async () => {
    const since = Date.now()
    await nodes.untilCallable('each has a connection to each')
    const ejections = await ejectionsAt(1)
    await dropRpcPackets(1, 2)
    const long = attempt(1, [2], WORK, PATIENCE_MS)
    await until('the circuit has opened', async () => (await ejectionsAt(1)) > ejections, { within: PATIENCE_MS })
    expect(await attempt(1, [3], WHO, PATIENCE_MS)).toMatchObject({ ok: true })
    const ended = await long
    expect(ended).toMatchObject({ ok: false, code: 'CONNECTION_LOST', executed: 'maybe', node: nameOf(2) })
    process.stdout.write(`the long call ended after ${Math.round(ended.tookMs)} ms\n`)
    expect(await attempt(1, [2], WHO, 10_000)).toMatchObject({ ok: false, executed: 'no' })
    expect(await nodes.deathsSince(since)).toEqual([])
    nodes.network.heal()
    await until('calls are answered again', async () => (await attempt(1, [2])).ok)
  })

  it('a call that cannot connect is not executed, and fails over to another instance', async () => {
    const newcomer = 7
    await nodes.start(newcomer)
    await nodes.untilAgreed('all know the newcomer')
    await dropRpcPackets(newcomer, 2)
    const alone = await attempt(newcomer, [2])
    expect(alone).toMatchObject({ ok: false, executed: 'no', node: nameOf(2) })
    // The connect timeout must be shorter than the call's deadline, or there would be no time to fail over.
    const shared = await attempt(newcomer, [2, 3], WHO, PATIENCE_MS)
    expect(shared).toMatchObject({ ok: true, value: { node: nameOf(3) } })
    nodes.network.heal()
    await until('calls are answered again', async () => (await attempt(newcomer, [2])).ok)
    expect(nodes.ended()).toEqual([])
  })

  it('a call whose first SYN is lost succeeds after the retransmission', async () => {
    const newcomer = 8
    await nodes.start(newcomer)
    await nodes.untilAgreed('all know the newcomer')
    await dropRpcPackets(newcomer, 2)
    const call = attempt(newcomer, [2], WHO, PATIENCE_MS)
    await until('the first SYN is sent', async () => {
      return (await nodes.at(newcomer).request('inspect')).rpc.peers.connections > 0
    })
    nodes.network.heal()
    expect(await call).toMatchObject({ ok: true, value: { node: nameOf(2) } })
  })
})

/** Drops the packets, in both directions, of all present and future connections from `from` to the RPC port of `to`. */
async function dropRpcPackets(from: number, to: number): Promise<void> {
  const { rpcAddress } = await nodes.at(to).request('inspect')
  const port = rpcAddress.slice(rpcAddress.lastIndexOf(':') + 1)
  nodes.network.fault(between([from], [to], `tcp dport ${port} drop`), between([to], [from], `tcp sport ${port} drop`))
}

async function ejectionsAt(host: number): Promise<number> {
  return (await nodes.at(host).request('inspect')).rpc.circuits.ejections
}

/** Calls the nodes in `to`, in that order of preference. */
function attempt(from: number, to: readonly number[], call = WHO, timeout = TIMEOUT_MS): Promise<AttemptResult> {
  return nodes.at(from).request('attempt', SERVICE, ...call, { timeout, nodes: to.map(nameOf) })
}
