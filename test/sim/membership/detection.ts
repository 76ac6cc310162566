/**
 * Derives the longest time that a crash may stay undetected from the failure detector's formulas, and checks runs
 * against that bound. The bound is strict only in a network without packet loss.
 */

import type { Checker } from '../../../harness/sim/findings.ts'
import type { Observation } from '../../../harness/sim/observation.ts'
import type { SwimConfig } from '../../../src/membership/core/config.ts'
import { suspicionLimits } from '../../../src/membership/state/suspicion.ts'

/**
 * Each of n nodes probes one random member per interval, so a member goes unprobed for k intervals with probability
 * e^-k. A single node probes every member within 2n - 1 intervals (SWIM 4.3).
 */
const UNLIKELY_INTERVALS = 14
/** Time for the verdict to spread, by eager push and a few gossip rounds. */
const SPREAD_MS = 2_000

/** The longest time from a crash until every running node has declared the member dead. */
export function detectionBoundMs(config: SwimConfig, members: number): number {
  const probes = Math.min(2 * members - 1, UNLIKELY_INTERVALS) * config.probeIntervalMs
  return probes + config.probeIntervalMs + suspicionLimits(config, members).maxMs + SPREAD_MS
}

interface Death {
  readonly node: string
  readonly at: number
  readonly waiting: Set<string>
}

/**
 * Every node that keeps running after a crash declares the member dead within `boundMs`. A missed bound is reported at
 * the next observation.
 */
export function crashesDetected(boundMs: number): Checker & { readonly detectionTimesMs: readonly number[] } {
  const violations: string[] = []
  const detectionTimesMs: number[] = []
  const running = new Map<string, string>()
  const deaths = new Map<string, Death>()
  const handle = (observation: Observation): void => {
    switch (observation.type) {
      case 'boot':
        running.set(observation.node, observation.boot)
        break
      case 'crash': {
        drop(running, deaths, observation.node)
        const { node, at, boot } = observation
        deaths.set(boot, { node, at, waiting: new Set(running.keys()) })
        break
      }
      case 'leave':
        drop(running, deaths, observation.node)
        break
      case 'member':
        if (observation.event === 'dead') notice(observation)
        break
      default:
        break
    }
  }
  const notice = ({ boot, observer, at }: Observation & { type: 'member' }): void => {
    const death = deaths.get(boot)
    if (death?.waiting.delete(observer) !== true || death.waiting.size > 0) return
    detectionTimesMs.push(at - death.at)
    deaths.delete(boot)
  }
  return {
    name: 'crashes are noticed in time',
    violations,
    detectionTimesMs,
    observe(observation) {
      for (const [boot, { node, at, waiting }] of deaths) {
        if (observation.at <= at + boundMs) break // The map is ordered by crash time.
        deaths.delete(boot)
        if (waiting.size > 0)
          violations.push(`${node} crashed at ${Math.round(at)} ms, ${[...waiting].join(', ')} did not see it in time`)
      }
      handle(observation)
    },
  }
}

function drop(running: Map<string, string>, deaths: Map<string, Death>, node: string): void {
  running.delete(node)
  for (const death of deaths.values()) death.waiting.delete(node)
}
