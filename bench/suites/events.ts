/**
 * The `events` suite. It compares the CPU time of an event with NATS. Then one process publishes to a thousand
 * subscribers in four other processes, and the suite measures latency and throughput.
 */
import { ProcessCluster } from '../lib/cluster.ts'
import type { EventLoad } from '../lib/protocol.ts'
import type { Bench, Suite } from '../lib/suite.ts'
import type { Worker } from '../lib/worker-process.ts'
import { compareEventCost } from '../scenarios/event-cost.ts'

const PROCESSES = 4
const SUBSCRIBERS = 1_000
const PER_SECOND = 10_000

interface Row {
  readonly title: string
  readonly topics: number
  readonly grouped: boolean
  readonly perSecond: number | undefined
}

const ROWS: readonly Row[] = [
  { title: 'each received by one', topics: 1_000, grouped: false, perSecond: PER_SECOND },
  { title: 'each received by one of a group of 10', topics: 100, grouped: true, perSecond: PER_SECOND },
  { title: 'each received by 10', topics: 100, grouped: false, perSecond: PER_SECOND },
  { title: 'each received by one, at full speed', topics: 1_000, grouped: false, perSecond: undefined },
]
const TABLE = `Events to ${SUBSCRIBERS} subscribers, ${PER_SECOND}/s, from when one was due until its handler runs`
const COLUMNS: readonly (readonly [column: string, percentile: number])[] = [
  ['p50', 50],
  ['p99', 99],
  ['p99.9', 99.9],
  ['max', 100],
]

export const eventsSuite: Suite = {
  name: 'events',
  description: 'real processes: the CPU time of an event compared with NATS, and events to a thousand subscribers',
  plan: ({ quick, repeats }) => ({
    steps: 1 + repeats * (1 + ROWS.length),
    seconds: 10 + repeats * ROWS.length * (quick ? 0.5 : 1),
  }),
  run: runEvents,
}

async function runEvents(bench: Bench): Promise<void> {
  const { options, owner } = bench
  await bench.attempt('the comparison with NATS', () => compareEventCost(bench))
  const cluster = new ProcessCluster({ file: await bench.program('node'), owner, options })
  try {
    const { worker: publisher } = await cluster.add()
    const subscribers: Worker[] = []
    for (let i = 0; i < PROCESSES; i++) subscribers.push((await cluster.add()).worker)
    for (let round = 0; round < options.repeats && (round === 0 || !bench.isOverBudget()); round++) {
      for (const row of ROWS) {
        bench.step(`round ${round + 1}: ${row.title}`)
        await bench.attempt(row.title, () => measure(bench, row, publisher, subscribers))
      }
    }
  } finally {
    await cluster.stop()
  }
}

async function measure(bench: Bench, row: Row, publisher: Worker, subscribers: readonly Worker[]): Promise<void> {
  const { title, topics, grouped, perSecond } = row
  const receivers = grouped ? 1 : SUBSCRIBERS / topics
  const load: EventLoad = { topics, receivers, perSecond, durationMs: bench.options.quick ? 500 : 1_000 }
  const share = SUBSCRIBERS / subscribers.length
  await Promise.all(
    subscribers.map((worker, index) =>
      worker.request('subscribe', { first: index * share, subscribers: share, topics, grouped }),
    ),
  )
  await publisher.request('waitForSubscribers', load)
  await Promise.all(subscribers.map((worker) => worker.request('takeReceived')))
  const { published, missed, seconds } = await publisher.request('publish', load)
  const received = await Promise.all(subscribers.map((worker) => worker.request('takeReceived')))
  const cell = { table: TABLE, row: title } as const
  for (const { percentiles } of received) {
    for (const [column, p] of COLUMNS) {
      const value = percentiles.find(([percentile]) => percentile === p)?.[1]
      if (value !== undefined) bench.record({ ...cell, column, unit: 'us', better: 'lower', value })
    }
  }
  bench.record({ ...cell, column: 'published', unit: '/s', better: 'higher', value: published / seconds })
  const count = received.reduce((sum, each) => sum + each.count, 0)
  bench.record({ ...cell, column: 'received', unit: '/s', better: 'higher', value: count / seconds })
  if (missed > 0) bench.miss(`${title}: ${missed} deliveries were missed`)
}
