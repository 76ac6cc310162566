/**
 * Runs a generated graph of services on real nodes in virtual time, injects one fault, and only then opens the stats
 * board that `ui` and `top` use.
 */
import { onTestFinished, vi } from 'vitest'
import { systemClock } from '../../../src/base/clock.ts'
import { randomInt, seededRandom } from '../../../src/base/random.ts'
import { serviceMapOf } from '../../../src/cli/service-map/service-map.ts'
import type { ServiceMapView } from '../../../src/cli/service-map/service-map-view.ts'
import { StatsBoard } from '../../../src/cli/stats-board.ts'
import type { ClusterClient } from '../../../src/client/cluster-client.ts'
import { currentCall, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'

export const FAULTS = [
  'none',
  'slow',
  'slow behind limits',
  'failing',
  'hanging',
  'absent',
  'frozen',
  'overloaded',
  'slow canary',
  'failing canary',
  'no member',
] as const
export type Fault = (typeof FAULTS)[number]

export interface Outcome {
  /** One map for each second, from when the fault must be visible. */
  readonly maps: readonly ServiceMapView[]
  /** The ID of the vertex with the fault, and the node if only one instance has it. */
  readonly culprit: string | undefined
  readonly canary: string | undefined
  /** The IDs of the vertices from which calls lead to the culprit. */
  readonly upstream: ReadonlySet<string>
}

const SILENT = { debug() {}, info() {}, warn() {}, error() {} }
const SERVICES = 5
const REQUEST_MS = 125
/** Each call passes on how deep it may go, so that calls in a cycle end. */
const DEPTH = 4

export async function simulate(seed: number, fault: Fault): Promise<Outcome> {
  const random = seededRandom(seed)
  const net = createTestNetwork({ seed })
  const stop = new AbortController()
  const clock = vi.spyOn(systemClock, 'monotonicMs').mockImplementation(() => net.now())
  onTestFinished(() => clock.mockRestore())
  const start = async (name: string): Promise<ShoalNode> =>
    (await net.node({ name, logger: SILENT })).on('fault', () => {})

  // Each service is called by an earlier one, and one further edge may form a diamond or a cycle.
  const callees = Array.from({ length: SERVICES }, (): number[] => [])
  for (let index = 1; index < SERVICES; index++) callees[randomInt(random, index)]?.push(index)
  const [from, to] = [1 + randomInt(random, SERVICES - 1), randomInt(random, SERVICES)]
  if (from !== to && !callees[from]?.includes(to)) callees[from]?.push(to)
  const target = 1 + randomInt(random, SERVICES - 1)
  const isCanary = fault.endsWith('canary')
  let isInjected = false

  const nodes: ShoalNode[][] = []
  for (const [index, next] of callees.entries()) {
    const [workMs, isParallel] = [1 + randomInt(random, 15), random() < 0.5]
    const replicas = index === target && isCanary ? 2 : 1
    nodes[index] = []
    for (let replica = 1; replica <= replicas; replica++) {
      const node = await start(`s${index}.${replica}`)
      const has = (...faults: Fault[]): boolean =>
        isInjected && index === target && replica === replicas && faults.includes(fault)
      const work = async (depth: number): Promise<void> => {
        await net.sleep(workMs * (0.5 + random()))
        if (has('slow', 'slow behind limits', 'slow canary')) await net.sleep(700)
        if (has('overloaded')) await net.sleep(180)
        if (has('hanging')) await new Promise((resolve) => currentCall()?.signal.addEventListener('abort', resolve))
        if (has('failing', 'failing canary')) throw new Error('the database is down')
        const call = (callee: number) => node.callCb(`s${callee}`, 'work', [depth - 1])
        if (depth > 0 && isParallel) await Promise.all(next.map(call))
        else if (depth > 0) for (const callee of next) await call(callee)
        if (index === 0) await node.publish('work.done', null)
      }
      const isLimited = fault === 'overloaded' ? index === target : fault === 'slow behind limits' && index !== target
      await node.provide(`s${index}`, { work }, isLimited ? { maxInFlight: fault === 'overloaded' ? 1 : 4 } : {})
      nodes[index]?.push(node)
    }
  }
  const [web, worker, observer] = [await start('web-1'), await start('worker-1'), await start('observer')]
  const member = await worker.subscribe('work.*', () => net.sleep(20), { group: 'mailer', retries: 3 })
  await net.settled()
  void (async () => {
    for (; !stop.signal.aborted; await net.sleep(REQUEST_MS))
      web.callCb('s0', 'work', [DEPTH], { timeout: 4_000 }).catch(() => {})
  })()

  await net.advance(1_000)
  isInjected = true
  const victim = nodes[target]?.at(-1) as ShoalNode
  if (fault === 'absent') net.crash(victim)
  if (fault === 'no member') await net.run(member.stop())
  await net.advance(isCanary ? 16_000 : 4_000)

  const members = () => observer.members()
  const client = {
    get members() {
      return members()
    },
    get live() {
      return members().filter(({ state }) => state === 'alive' || state === 'suspect')
    },
    rpc: async () => ({ calls: observer }),
  }
  const board = await StatsBoard.open(client as unknown as ClusterClient, stop.signal)
  if (fault === 'frozen') await net.advance(1_500).then(() => net.freeze(victim))
  const maps: ServiceMapView[] = []
  const [firstSecond, lastSecond] = isCanary ? [18, 32] : [6, 11]
  for (let second = 1; second <= lastSecond; second++) {
    await net.advance(1_000)
    const instances = observer.getServices().seen.flatMap((service) => observer.getInstances(service))
    if (second >= firstSecond) maps.push(serviceMapOf({ members: members(), instances, rows: board.rows() }))
  }
  stop.abort()
  await net.close()

  const upstream = new Set([target])
  for (const callee of upstream)
    for (const [caller, next] of callees.entries()) if (next.includes(callee)) upstream.add(caller)
  const isService = fault !== 'none' && fault !== 'no member'
  return {
    maps,
    culprit: isService ? `service:s${target}` : fault === 'none' ? undefined : 'group:mailer',
    canary: isCanary ? victim.name : undefined,
    upstream: new Set(isService ? ['process:web', ...[...upstream].map((index) => `service:s${index}`)] : []),
  }
}
