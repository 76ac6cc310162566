/**
 * Generates event load. One node publishes to the topics in turn, and subscribers on other nodes measure each event's
 * latency from the time at which it was scheduled.
 */
import type { ShoalNode, Subscription } from '../../src/index.ts'
import { machineMs } from './clock.ts'
import { newHistogram, percentilesOf, record, runAtFixedRate } from './load.ts'
import type { EventLoad, Latencies, PublishResult, SubscriberPlan } from './protocol.ts'

const CONCURRENCY = 64
const SUBSCRIBE_LIMIT_MS = 10_000

export class Subscribers {
  readonly #node: ShoalNode
  #subscriptions: readonly Subscription[] = []
  #histogram = newHistogram()

  constructor(node: ShoalNode) {
    this.#node = node
  }

  /** Replaces all current subscriptions with those of the plan. */
  async renew({ first, subscribers, topics, grouped }: SubscriberPlan): Promise<void> {
    await Promise.all(this.#subscriptions.map((subscription) => subscription.stop()))
    const onEvent = (dueAt: number): void => record(this.#histogram, machineMs() - dueAt)
    const options = grouped ? { group: 'workers' } : {}
    const subscribe = (_: unknown, n: number): Promise<Subscription> =>
      this.#node.subscribe(`topic.${(first + n) % topics}`, onEvent, options)
    this.#subscriptions = await Promise.all(Array.from({ length: subscribers }, subscribe))
  }

  /** Returns the latencies recorded since the previous call, and resets them. */
  take(): Omit<Latencies, 'seconds' | 'errors'> {
    const histogram = this.#histogram
    this.#histogram = newHistogram()
    return { count: histogram.count, percentiles: percentilesOf(histogram) }
  }
}

/** Waits until every topic has the expected number of subscribers. Each check publishes one event. */
export async function waitForSubscribers(node: ShoalNode, { topics, receivers }: EventLoad): Promise<void> {
  const limitAt = machineMs() + SUBSCRIBE_LIMIT_MS
  for (let topic = 0; topic < topics;) {
    const taken = await node.publish(`topic.${topic}`, machineMs())
    if (taken === receivers) topic++
    else if (machineMs() > limitAt) throw new Error(`topic ${topic} has ${taken} subscribers instead of ${receivers}`)
    else await new Promise((resolve) => setTimeout(resolve, 5))
  }
}

/** Publishes at a fixed rate or, without a rate, in 64 closed loops. */
export async function publishAll(node: ShoalNode, load: EventLoad): Promise<PublishResult> {
  const { topics, receivers, perSecond, durationMs } = load
  const startedAt = machineMs()
  let published = 0
  let missed = 0
  const publish = async (dueAt: number): Promise<void> => {
    const taken = await node.publish(`topic.${published++ % topics}`, dueAt)
    missed += receivers - taken
  }
  if (perSecond !== undefined) await runAtFixedRate(perSecond, durationMs, (dueMs) => publish(startedAt + dueMs))
  else {
    const lane = async (): Promise<void> => {
      while (machineMs() < startedAt + durationMs) await publish(machineMs())
    }
    await Promise.all(Array.from({ length: CONCURRENCY }, lane))
  }
  return { published, missed, seconds: (machineMs() - startedAt) / 1e3 }
}
