/** Restarts and kills subscriber processes while 1,000 events per second are published. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { createNode, type ShoalNode } from '../../../src/index.ts'
import { loggedTicks } from '../../support/nodes/event-logs.ts'
import { type NodeProcess, NodeProcesses } from '../../support/nodes/node-process.ts'
import { until } from '../../support/until.ts'

const PER_MS = 1
/** Limits catch-up bursts, so that the publisher still has time for gossip on a slow machine. */
const BURST_MAX = 10

const HANG_GUARD = { within: 30_000 }

let processes: NodeProcesses
let publisher: ShoalNode
let ticks: Ticks | undefined

beforeEach(async () => {
  processes = await NodeProcesses.prepare()
  publisher = await createNode({ cluster: processes.cluster, name: 'pub', bind: '127.0.0.1:0', profile: 'local' })
})
afterEach(async () => {
  await ticks?.stop()
  await publisher.close()
  await processes.stop()
})

async function subscriber(name: string, group?: string): Promise<NodeProcess> {
  const { process } = await processes.start(name, { seeds: [publisher.address], profile: 'local' })
  await process.request('hearTicks', processes.folder, group)
  await until(`${name} is listed`, () => publisher.getNodes('shoal.events').includes(name), HANG_GUARD)
  return process
}

/** Publishes consecutive numbers from 0 at a steady rate. */
class Ticks {
  /** The number of subscribers that received each event, or `undefined` while the event is in flight. */
  readonly taken: (number | undefined)[] = []
  readonly #startedAt = performance.now()
  readonly #timer = setInterval(() => this.#publish(), 2)
  readonly #inFlight: Promise<void>[] = []

  get firstUnderWay(): number {
    const first = this.taken.indexOf(undefined)
    return first === -1 ? this.taken.length : first
  }

  async stop(): Promise<void> {
    clearInterval(this.#timer)
    await Promise.all(this.#inFlight)
  }

  /** Resolves when `count` more events have been published. */
  async more(count: number): Promise<void> {
    const goal = this.taken.length + count
    await until(`${count} more events`, () => this.taken.length >= goal, HANG_GUARD)
  }

  #publish(): void {
    const due = (performance.now() - this.#startedAt) * PER_MS
    for (let n = 0; n < BURST_MAX && this.taken.length < due; n++) {
      const tick = this.taken.push(undefined) - 1
      this.#inFlight.push(
        publisher.publish('tick', tick).then((taken) => {
          this.taken[tick] = taken
        }),
      )
    }
  }
}

it('an ungrouped subscriber receives every event, and a group receives each event once unless it was in flight to a killed member', {
  timeout: 120_000,
}, async () => {
  const [, killed, restarted] = await Promise.all([subscriber('alone'), subscriber('m1', 'g'), subscriber('m2', 'g')])
  ticks = new Ticks()
  await ticks.more(300)
  expect(await restarted.terminate()).toBe('SIGTERM')
  const { pid } = await subscriber('m2', 'g')
  await until('the new one hears some', () => loggedTicks(processes.folder, `m2-${pid}`).length > 0, HANG_GUARD)
  const { firstUnderWay } = ticks
  await killed.kill()
  await ticks.more(300)
  await ticks.stop()

  const { taken } = ticks
  const all = taken.map((_, tick) => tick)
  expect(loggedTicks(processes.folder, 'alone')).toEqual(all)
  const group = loggedTicks(processes.folder, 'm')
  expect(new Set(group).size, 'none is heard twice').toBe(group.length)
  const lost = all.filter((tick) => !group.includes(tick))
  const isReportedLost = (tick: number): boolean => tick >= firstUnderWay && taken[tick] === 1
  expect(lost.filter((tick) => !isReportedLost(tick))).toEqual([])
  expect(publisher.inspect().events.lost).toBeGreaterThanOrEqual(lost.length)
  expect(lost.length, 'the others went on').toBeLessThan(all.length - firstUnderWay)
})
