/** Reads the first cause from the service map and from the checks of `doctor`, on a simulated network. */

import { systemClock } from '../../../src/base/clock.ts'
import { NODE_MODULE } from '../../../src/base/names.ts'
import { diagnose } from '../../../src/cli/doctor/diagnosis.ts'
import { confirmFindings, type Finding, limitFindings } from '../../../src/cli/doctor/finding.ts'
import { tryParseReport } from '../../../src/cli/doctor/responses.ts'
import { type Probe, statsOf } from '../../../src/cli/doctor/snapshot.ts'
import { serviceMapOf } from '../../../src/cli/service-map/service-map.ts'
import { mapJson } from '../../../src/cli/service-map/service-map-table.ts'
import type { MapVertex, ServiceMapView } from '../../../src/cli/service-map/service-map-view.ts'
import { TRAFFIC_BYTES_MAX, TRAFFIC_SAMPLES, tryParseTraffic } from '../../../src/cli/service-map/traffic-samples.ts'
import { parseStats, StatsBoard } from '../../../src/cli/stats-board.ts'
import { tryParseUnfinished } from '../../../src/cli/unfinished-calls.ts'
import type { ClusterClient } from '../../../src/client/cluster-client.ts'
import type { ShoalNode } from '../../../src/index.ts'
import type { TestNetwork } from '../../../src/testing/index.ts'

export interface FirstCause {
  readonly name: string | undefined
  /** Whether the tool shows it as a failure, and not in a milder form. */
  readonly isFailing: boolean
  readonly text: string
}

/** These checks read the real process, which all simulated nodes share. */
const UNSIMULATED = ['clocks', 'memory', 'loops', 'descriptors']

const instancesOf = (node: ShoalNode) => node.getServices().seen.flatMap((service) => node.getInstances(service))

export async function askMap(net: TestNetwork, observer: ShoalNode): Promise<FirstCause | undefined> {
  return firstCauseOf(await watchMap(net, observer))
}

/** Reads the first row of `shoal top --by service`. */
export function firstCauseOf(map: ServiceMapView): FirstCause | undefined {
  const [first] = (mapJson(map, 'service') as { services: MapVertex[] }).services
  if (first?.verdict !== 'cause' && first?.verdict !== 'absent') return undefined
  return { name: first.name, isFailing: !first.isOnlySlow, text: `${first.name}: ${first.reason}` }
}

/** By default it watches for three seconds, as `shoal top --by service` does. */
export async function watchMap(net: TestNetwork, observer: ShoalNode, forMs = 3_200): Promise<ServiceMapView> {
  const client = {
    get members() {
      return observer.members()
    },
    get live() {
      return observer.members().filter(({ state }) => state === 'alive' || state === 'suspect')
    },
    rpc: async () => ({ calls: observer }),
  }
  const stop = new AbortController()
  const { monotonicMs } = systemClock
  Object.assign(systemClock, { monotonicMs: () => net.now() })
  try {
    const board = await StatsBoard.open(client as unknown as ClusterClient, stop.signal)
    for (let ms = 0; ms < forMs; ms += 200) await net.advance(200).then(() => board.rows())
    return serviceMapOf({ members: client.members, instances: instancesOf(observer), rows: board.rows() })
  } finally {
    stop.abort()
    Object.assign(systemClock, { monotonicMs })
  }
}

/** Reads the first of `names` in the first failure, or else in the first note on groups or causes. UDP is not probed. */
export async function askDoctor(
  net: TestNetwork,
  observer: ShoalNode,
  nodes: () => ShoalNode[],
  names: readonly string[],
): Promise<FirstCause | undefined> {
  const check = async (): Promise<Finding[]> => {
    const instances = instancesOf(observer)
    const probes = await net.run(Promise.all(nodes().map((node) => probe(net, observer, node).catch(() => []))))
    const all = probes.flat()
    const measured = all.some((each) => statsOf(each)?.inFlight)
      ? all
      : all.map((each) => ({ ...each, traffic: undefined }))
    return diagnose(measured, 'test', instances).filter(({ check }) => !UNSIMULATED.includes(check))
  }
  let findings = await check()
  if (findings.some(({ ok, recheckKey }) => !ok && recheckKey !== undefined))
    findings = confirmFindings(findings, await net.advance(1_000).then(check))
  const first =
    limitFindings(findings).find(({ ok }) => !ok) ??
    findings.find(({ check, remark }) => remark && (check === 'causes' || check === 'groups'))
  if (first === undefined) return undefined
  const name = new RegExp(`'(${names.join('|')})\\b`).exec(first.text.replace(/^.* cannot reach /, ''))?.[1]
  return { name, isFailing: !first.ok, text: `${first.check}: ${first.text}` }
}

export async function probe(net: TestNetwork, observer: ShoalNode, node: ShoalNode): Promise<Probe> {
  const options = { nodes: [node.name], timeout: 5_000 }
  const read = async (count: number, ...args: unknown[]): Promise<unknown[]> => {
    const items: unknown[] = []
    for await (const item of observer.streamCb(NODE_MODULE, 'figures', args, options))
      if (items.push(item) === count) break
    return items
  }
  const members = node.members()
  const own = members.find(({ name }) => name === node.name)
  // All simulated nodes share the real event loop, which a simulation keeps busy.
  const report = tryParseReport({ ...Object(await observer.call(NODE_MODULE, 'report', [], options)), loopBusy: 0 })
  const stats = parseStats({ ...Object((await read(1, 500))[0]), loopBusy: 0 })
  const statsAt = net.now()
  const samples = (await read(TRAFFIC_SAMPLES, 1_000, { traffic: true }).catch(() => []))
    .map(Object)
    .flatMap((each) => tryParseTraffic(each.traffic, TRAFFIC_BYTES_MAX, tryParseUnfinished(each.unfinished)) ?? [])
  const traffic = samples.length === 0 ? undefined : samples
  const reached = { seed: undefined, error: undefined, udp: true, udpSources: undefined, withoutUdp: [] }
  return { ...reached, address: node.address, listed: own, own, members, stats, statsAt, report, traffic }
}
