/**
 * Checks that a cluster recovers from a burst of events. One node sends steady calls and events to another node, and
 * then a burst that occupies their link for seconds and the consumer group for over a minute. A short freeze or network
 * partition can follow. Traffic and failures are measured before the burst, during its backlog, and after the backlog.
 */
import { type Random, randomInt, shuffle } from '../../../src/base/random.ts'
import type { ShoalNode } from '../../../src/index.ts'
import type { TestNetwork } from '../../../src/testing/index.ts'
import type { LimitedBandwidth } from '../../support/network/limited-bandwidth.ts'

interface Level {
  readonly bytesPerEvent: number
  readonly failures: number
}

/** The time that the link needs for one event. */
const TRANSFER_MS = 25
/** The group handles one event in this time. */
const HANDLING_MS = 500
const STEADY_INTERVAL_MS = 2_000
const MEASUREMENT_MS = 10_000
/** The time after the disturbance in which the link must have carried the burst. */
const GRACE_MS = 15_000
/** Multiples of the usual traffic per handled event. During a backlog, a publisher also probes for free slots. */
const TRAFFIC_FACTORS_MAX = { during: 5, after: 1.5 }

/** Returns the problems. The network must have at least two nodes, and no other load. */
export async function checkBurstRecovery(net: TestNetwork, links: LimitedBandwidth, random: Random): Promise<string[]> {
  const [publisher, subscriber] = shuffle(net.nodes(), random) as [ShoalNode, ShoalNode]
  const padding = new Uint8Array(TRANSFER_MS * links.bytesPerMs)
  const maxInFlight = 1 + randomInt(random, 3)
  const handled = new Set<number>()
  const problems: string[] = []
  let published = 0
  let failures = 0
  let isOver = false

  async function handle({ number }: { number: number }): Promise<void> {
    await net.sleep(HANDLING_MS * maxInFlight)
    handled.add(number)
  }

  function publish(): void {
    publisher.publish('report.requested', { number: published++, padding }).catch(() => failures++)
  }

  async function sendSteadyTraffic(): Promise<void> {
    while (!isOver) {
      publisher.callCb('reports', 'count', [], { timeout: 1_000 }).catch(() => failures++)
      publish()
      await net.sleep(STEADY_INTERVAL_MS)
    }
  }

  async function measure(): Promise<Level> {
    const before = { bytes: links.carriedBytes(), events: handled.size, failures }
    await net.sleep(MEASUREMENT_MS)
    const bytesPerEvent = (links.carriedBytes() - before.bytes) / (handled.size - before.events)
    return { bytesPerEvent, failures: failures - before.failures }
  }

  async function compareWith(usual: Level, when: 'during' | 'after'): Promise<void> {
    const level = await measure()
    const factor = level.bytesPerEvent / usual.bytesPerEvent
    if (!(factor <= TRAFFIC_FACTORS_MAX[when]))
      problems.push(`${when} the backlog, each handled event caused ${factor.toFixed(1)} times the usual traffic`)
    if (level.failures > 0) problems.push(`${when} the backlog, ${level.failures} operations failed`)
  }

  await subscriber.subscribe('report.requested', handle, { group: 'reports', retries: 5, maxInFlight })
  await subscriber.provide('reports', { count: () => handled.size })
  await net.settled({ timeout: 120_000 })
  const traffic = sendSteadyTraffic()
  const usual = await measure()
  if (usual.failures > 0) problems.push(`before the burst, ${usual.failures} operations failed`)

  const burst = 120 + randomInt(random, 40)
  for (let left = burst; left > 0; left--) publish()
  await disturb(net, subscriber, random)
  await net.sleep(GRACE_MS)
  await compareWith(usual, 'during')

  const deadline = net.now() + 2 * burst * HANDLING_MS
  while (handled.size < published && net.now() < deadline) await net.sleep(250)
  if (handled.size < published) problems.push(`${published - handled.size} events were not handled in time`)
  await compareWith(usual, 'after')
  isOver = true
  await traffic
  return problems
}

async function disturb(net: TestNetwork, node: ShoalNode, random: Random): Promise<void> {
  const [fault] = shuffle(['freeze', 'partition', 'none'], random)
  await net.sleep(2_000 * random())
  if (fault === 'freeze') net.freeze(node)
  if (fault === 'partition') net.partition([node])
  await net.sleep(3_000 * random())
  net.thaw(node)
  net.heal()
}
