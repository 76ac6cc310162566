/** Runs the checks of `shoal doctor` on nodes of a simulated network. */

import { expect } from 'vitest'
import { NODE_MODULE } from '../../../src/base/names.ts'
import { diagnose } from '../../../src/cli/doctor/diagnosis.ts'
import { tryParseReport } from '../../../src/cli/doctor/responses.ts'
import type { Probe } from '../../../src/cli/doctor/snapshot.ts'
import type { ShoalNode } from '../../../src/index.ts'
import type { TestNetwork } from '../../../src/testing/index.ts'

export const USERS: { get: () => number } = { get: () => 1 }

/** Like `runAllChecks`, but without the notes that only repeat the faults of the nodes. */
export async function runChecks(net: TestNetwork, ...nodes: ShoalNode[]): Promise<string[]> {
  return (await runAllChecks(net, ...nodes)).filter((line) => !line.startsWith('note faults:'))
}

/** Runs the checks on the reports of these nodes, and returns the failures and notes, except those on their options. */
export async function runAllChecks(net: TestNetwork, ...nodes: ShoalNode[]): Promise<string[]> {
  return checkProbes(await probeNodes(net, ...nodes), ...nodes)
}

/** Returns a probe with the report and the member list of each node, but without stats. */
export async function probeNodes(net: TestNetwork, ...nodes: ShoalNode[]): Promise<Probe[]> {
  const probes: Probe[] = []
  for (const node of nodes) {
    const { name, address } = node
    const response = await net.run(node.call(NODE_MODULE, 'report', [], { nodes: [name] }))
    // All simulated nodes share the real event loop, which a simulation keeps busy.
    const report = tryParseReport({ ...Object(response), loopBusy: 0 })
    expect(report).toBeDefined()
    const members = node.members()
    const own = members.find((member) => member.name === name)
    const nothing = { seed: undefined, error: undefined, udpSources: undefined, stats: undefined, statsAt: 0 }
    probes.push({ ...nothing, address, listed: own, own, members, udp: true, withoutUdp: [], report })
  }
  return probes
}

/** Like `runAllChecks`, for probes that a test has changed. The instances are those of `nodes`. */
export function checkProbes(probes: readonly Probe[], ...nodes: ShoalNode[]): string[] {
  const instances = nodes.flatMap((node) =>
    Object.entries(node.health().services).map(([service, { status, reason }]) => ({
      node: node.name,
      service,
      status,
      reason,
      version: node.getInstances(service).find(({ local }) => local)?.version ?? '',
      statusAt: 0,
    })),
  )
  return diagnose(probes, 'test', instances as unknown as Parameters<typeof diagnose>[2]).flatMap(
    ({ check, ok, remark, text }) => (ok && !remark ? [] : [`${ok ? 'note' : 'FAIL'} ${check}: ${text}`]),
  )
}

export async function provider(net: TestNetwork, name: string, methods: object = USERS): Promise<ShoalNode> {
  const node = await net.node({ name })
  await net.run(node.provide('users', methods))
  await net.settled()
  return node
}

export const lines = (...patterns: string[]): unknown[] => patterns.map((pattern) => expect.stringMatching(pattern))
