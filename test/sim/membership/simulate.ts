/** Runs one scenario with one seed, checks the invariants, and returns the result. */

import { Cluster } from '../../../harness/sim/cluster.ts'
import type { Checker } from '../../../harness/sim/findings.ts'
import { addCounts, type RunCounts } from '../../../harness/sim/tally.ts'
import { transitionsLegal } from '../../../harness/sim/transitions.ts'
import {
  closedNodesSendNothing,
  deadStayDead,
  incarnationsIncrease,
  localNodeStaysAlive,
  oneIdentityPerIncarnation,
  packetsFit,
  tablesBounded,
} from './checkers.ts'
import { FORGED_MEMBERS_MAX, FORGED_QUEUE_MAX } from './forgery.ts'
import { SCENARIOS } from './scenarios.ts'
import { nothingDropped } from './snapshot-checkers.ts'

export interface SimulationOptions {
  readonly scenario: string
  readonly nodes: number
  readonly seed: number
  /** The packet loss rate while the scenario's faults last. */
  readonly loss: number
}

export interface SimulationResult extends SimulationOptions {
  readonly violations: readonly string[]
  readonly counts: RunCounts
  readonly hash: string
  /** Durations that the scenario recorded, in virtual milliseconds. */
  readonly times: Readonly<Record<string, number>>
  readonly virtualMs: number
}

export function simulate(options: SimulationOptions): SimulationResult {
  const { nodes, seed, loss } = options
  const scenario = SCENARIOS[options.scenario]
  if (scenario === undefined) {
    throw new Error(`no scenario '${options.scenario}'; there are ${Object.keys(SCENARIOS).join(', ')}`)
  }
  const cluster = new Cluster({ nodes, seed, ...scenario.options?.(seed) })
  const isForged = scenario.isForged?.(seed) ?? false
  const transitions = transitionsLegal()
  const checkers = [transitions, ...(isForged ? checkersUnderForgery() : allCheckers(cluster))]
  for (const checker of checkers) cluster.watch((observation) => checker.observe(observation))
  const violations: string[] = []
  const times: Record<string, number> = {}
  scenario.run({
    cluster,
    lossRate: loss,
    fail: (violation) => violations.push(violation),
    note: (name, ms) => {
      times[name] = ms
    },
  })
  for (const { name, violations: found } of checkers) violations.push(...found.map((one) => `${name}: ${one}`))
  // After a node changes its address, records with the former address circulate for a while.
  if (!isForged) violations.push(...nothingDropped(cluster.snapshot(), cluster.counts.moves > 0 ? MOVING_DROPS : []))
  const { traceHash: hash, now: virtualMs } = cluster
  const counts = addCounts(cluster.counts, transitions.counts)
  return { ...options, violations, counts, hash, times, virtualMs }
}

/** Returns the command that reproduces a run. */
export function replayCommand({ scenario, nodes, seed, loss }: SimulationOptions): string {
  return `npm run sim -- membership --scenario ${scenario} --nodes ${nodes} --loss ${loss} --seeds 1 --first-seed ${seed}`
}

const MOVING_DROPS = ['address-conflict'] as const
const PACKET_BYTES_MAX = 1_400

/** The invariants of every scenario without forged packets. */
function allCheckers(cluster: Cluster): Checker[] {
  const bounds = { members: cluster.size, queued: 2 * cluster.size + 16 }
  return [
    incarnationsIncrease(),
    oneIdentityPerIncarnation(),
    deadStayDead(),
    localNodeStaysAlive(),
    closedNodesSendNothing(),
    packetsFit(PACKET_BYTES_MAX),
    tablesBounded(bounds),
  ]
}

/** The invariants that hold even when packets are forged. */
function checkersUnderForgery(): Checker[] {
  const bounds = { members: FORGED_MEMBERS_MAX, queued: FORGED_QUEUE_MAX }
  return [
    incarnationsIncrease({ byOwnerAlone: false }),
    localNodeStaysAlive(),
    closedNodesSendNothing(),
    packetsFit(PACKET_BYTES_MAX),
    tablesBounded(bounds),
  ]
}
