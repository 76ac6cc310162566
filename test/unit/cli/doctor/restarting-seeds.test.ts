/** Tests when the `seeds` check accepts that a seed is away, as it is during a rolling restart. */
import { expect, it } from 'vitest'
import { diagnose } from '../../../../src/cli/doctor/diagnosis.ts'
import { confirmFindings, failAbsentSeeds } from '../../../../src/cli/doctor/finding.ts'
import type { Probe } from '../../../../src/cli/doctor/snapshot.ts'
import type { ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { checkProbes, lines, probeNodes } from '../../../support/cli/doctor-simulation.ts'

const NOTE = "^note seeds: \\S+ accepts no connection, and 'api' at that address left gracefully \\d+ s ago$"
const FAILURE = '^FAIL seeds: .*nothing is listening'

function failedSeed(address: string, reason = 'ECONNREFUSED', seed = address): Probe {
  const noAnswer = { listed: undefined, own: undefined, udp: undefined, udpSources: undefined, stats: undefined }
  return { ...noAnswer, address, seed, error: reason, reason, members: [], withoutUdp: [], statsAt: 0 }
}

async function checkSeeds(net: TestNetwork, nodes: ShoalNode[], ...seeds: Probe[]): Promise<string[]> {
  const probes = [...seeds, ...(await probeNodes(net, ...nodes))]
  return checkProbes(probes, ...nodes).filter((line) => line.includes(' seeds: '))
}

/** Starts two nodes, and lets 'api' leave. `address` is the address that 'api' had. */
async function startAndLeave(net: TestNetwork): Promise<{ web: ShoalNode; address: string }> {
  const [web, api] = [await net.node({ name: 'web' }), await net.node({ name: 'api' })]
  await net.settled()
  const { address } = api
  await net.run(api.leave())
  await net.run(api.close())
  return { web, address }
}

it.each(['ECONNREFUSED', 'connect-timeout'])('a seed that has left is a note for a minute (%s)', async (reason) => {
  await using net = createTestNetwork()
  const { web, address } = await startAndLeave(net)
  await net.advance(50_000)
  expect(await checkSeeds(net, [web], failedSeed(address, reason))).toEqual(lines(NOTE))
  // A node that joins later must not start the minute again.
  const newcomer = await net.node({ name: 'newcomer' })
  await net.advance(10_000)
  expect(await checkSeeds(net, [web, newcomer], failedSeed(address, reason))).toEqual(lines('^FAIL seeds: '))
})

it('a seed fails if it has left, restarted and then crashed', async () => {
  await using net = createTestNetwork()
  const { web, address } = await startAndLeave(net)
  const successor = await net.node({ name: 'api' })
  await net.settled()
  expect(successor.address).toBe(address)
  net.crash(successor)
  expect(await checkSeeds(net, [web], failedSeed(address))).toEqual(lines(FAILURE))
  await net.advance(20_000)
  expect(await checkSeeds(net, [web], failedSeed(address))).toEqual(lines(FAILURE))
})

it('a seed that has left fails if its successor has another cluster name', async () => {
  await using net = createTestNetwork()
  const { web, address } = await startAndLeave(net)
  expect(await checkSeeds(net, [web], failedSeed(address, 'closed-early'))).toEqual(
    lines("^FAIL seeds: .* is not in the cluster 'test'"),
  )
})

it('a seed that has left does not excuse another seed', async () => {
  await using net = createTestNetwork()
  const { web, address } = await startAndLeave(net)
  expect(await checkSeeds(net, [web], failedSeed(address), failedSeed('10.9.9.9:7946'))).toEqual(lines(NOTE, FAILURE))
})

it('the spare ports of a range do not fail if the only node of that range has just left', async () => {
  await using net = createTestNetwork()
  const { web, address } = await startAndLeave(net)
  const [host, port] = address.split(':')
  const sparePort = Number(port) + 1
  const range = [address, `${host}:${sparePort}`].map((at) => failedSeed(at, 'ECONNREFUSED', `${address}-${sparePort}`))
  expect(await checkSeeds(net, [web], ...range)).toEqual(lines(`^note seeds: ${address}-${sparePort}: .* 'api' `))
  await net.advance(60_000)
  expect(await checkSeeds(net, [web], ...range)).toEqual(lines(FAILURE, FAILURE))
})

async function seedFindings(net: TestNetwork, node: ShoalNode, address: string) {
  const probes = [failedSeed(address), ...(await probeNodes(net, node))]
  return diagnose(probes, 'shop', []).filter(({ check }) => check === 'seeds')
}

it('a seed for which doctor has waited fails, even if it has started and left again', async () => {
  await using net = createTestNetwork()
  const { web, address } = await startAndLeave(net)
  await net.advance(20_000)
  const awaited = (await seedFindings(net, web, address)).flatMap(({ absentSeed }) => absentSeed ?? [])
  expect(awaited).toMatchObject([{ address, waitMs: expect.closeTo(40_000, -4) }])
  const successor = await net.node({ name: 'api' })
  await net.settled()
  await net.run(successor.shutdown())
  await net.advance(45_000)
  const findings = await seedFindings(net, web, address)
  expect(findings).toMatchObject([{ ok: true, remark: true }])
  expect(failAbsentSeeds(findings, awaited)).toMatchObject([{ ok: false, remark: false }])
})

it('a seed whose minute ends between two checks fails, and is not taken for a temporary problem', async () => {
  await using net = createTestNetwork()
  const { web, address } = await startAndLeave(net)
  const first = await seedFindings(net, web, address)
  await net.advance(60_000)
  expect(confirmFindings(first, await seedFindings(net, web, address))).toMatchObject([{ ok: false }])
})
