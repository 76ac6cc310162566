/** Compares the CPU time of an event in shoal and in NATS. `bench/README.md` describes the method. */
import { randomBytes } from 'node:crypto'
import { setTimeout as pause } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { NATS_NEEDS, nodeProgram } from '../lib/call-peers.ts'
import { type Launch, type LineProcess, PeerProcesses } from '../lib/line-process.ts'
import { prepare } from '../lib/peer-requirements.ts'
import { pinnableCore, pinnedTo } from '../lib/pinning.ts'
import { summarize } from '../lib/statistics.ts'
import type { Bench } from '../lib/suite.ts'
import { formatNumber } from '../lib/table.ts'

interface System {
  readonly name: string
  readonly publisher: LineProcess
  readonly subscriber: LineProcess
}

const TABLE = 'Events, 64 in flight'
const IN_FLIGHT = 64
const SHOAL = 'shoal'
const NATS = { broker: 'NATS, waiting for the broker', subscriber: 'NATS, waiting for the subscriber' }
/** `what` names a payload of `peers/calls.mjs`, and `count` is the number of events in a turn. */
const PAYLOADS = [
  { title: '49 bytes', what: 'small', count: 10_000 },
  { title: '15 table rows', what: 'Table rows', count: 3_000 },
] as const
const TARGET = { row: NATS.broker, what: 'small', atMost: 0.8 }
const WARMUP_ROUNDS = 3
const QUICK_SHARE = 0.05
const TURN_MS_MAX = 20_000

export async function compareEventCost(bench: Bench): Promise<void> {
  const { options, owner } = bench
  const processes = new PeerProcesses(owner)
  const systems: System[] = []
  const ratios: number[] = []
  try {
    bench.step(`${TABLE}: warming up`)
    for (const [name, launch] of await launchesOf(bench)) systems.push(await start(processes, name, launch))
    for (let round = -WARMUP_ROUNDS; round < options.repeats; round++) {
      if (round >= 0) bench.step(`${TABLE}: round ${round + 1}`)
      for (const { title, what, count } of PAYLOADS) {
        const costs = new Map<string, number>()
        for (const system of systems.reverse())
          costs.set(system.name, await runTurn(system, what, options.quick ? count * QUICK_SHARE : count))
        for (const [row, value] of round < 0 ? [] : costs) {
          const cell = { table: `${TABLE}: ${title}`, row, better: 'lower' } as const
          const ratio = (costs.get(SHOAL) ?? Number.NaN) / value
          bench.record({ ...cell, column: 'CPU per event', unit: 'µs', value })
          if (row !== SHOAL) bench.record({ ...cell, column: 'ratio of shoal', unit: '', value: ratio })
          if (row === TARGET.row && what === TARGET.what) ratios.push(ratio)
        }
      }
    }
  } finally {
    await processes.endAll()
  }
  const { median } = summarize(ratios)
  if (!options.quick && median > TARGET.atMost)
    bench.missTarget(`${TABLE}, against ${TARGET.row} (target: at most ${TARGET.atMost}) is ${formatNumber(median)}`)
}

async function launchesOf({ program, note }: Bench): Promise<Map<string, Launch>> {
  const env = {
    BENCH_SHOAL_ENTRY: pathToFileURL(await program('library')).href,
    BENCH_SHOAL_CLUSTER: `bench-${randomBytes(6).toString('hex')}`,
  }
  const launches = new Map<string, Launch>([[SHOAL, { ...nodeProgram('shoal/events.mjs'), env }]])
  const nats = await prepare(NATS_NEEDS, { install: false, log: () => {} })
  note(nats.ready ? `\nNATS: ${nats.versions}` : `\nNATS is NOT MEASURED: ${nats.reason}`)
  for (const [wait, name] of nats.ready ? Object.entries(NATS) : [])
    launches.set(name, { ...nodeProgram('nats/events.mjs'), env: { BENCH_NATS_WAIT: wait } })
  return launches
}

async function start(processes: PeerProcesses, name: string, launch: Launch): Promise<System> {
  const pinned = pinnedTo(pinnableCore(), launch)
  const [publisher, subscriber] = [processes.start(pinned), processes.start(pinned)]
  const { addresses } = await subscriber.request({ do: 'serve', count: 1 }, 'ready')
  await publisher.request({ do: 'connect', addresses: String(addresses) }, 'connected')
  return { name, publisher, subscriber }
}

/** Returns the microseconds of CPU time for each event. */
async function runTurn(system: System, what: string, count: number): Promise<number> {
  const before = await settledCpuUs(system)
  const command = { do: 'calls', what, count, inFlight: IN_FLIGHT, ms: TURN_MS_MAX, warmupMs: 0 }
  const { calls, errors } = await system.publisher.request(command, 'figures')
  if (errors !== 0) throw new Error(`${system.name} failed to publish ${errors} events`)
  return ((await settledCpuUs(system)) - before) / Number(calls)
}

/** Returns the CPU time of all processes, once the subscriber has received every event. */
async function settledCpuUs({ name, publisher, subscriber }: System): Promise<number> {
  const limitAt = performance.now() + TURN_MS_MAX
  const sent = await publisher.request({ do: 'cpu' }, 'cpu')
  for (;;) {
    const { us, brokerUs = 0, events } = await subscriber.request({ do: 'cpu' }, 'cpu')
    if (events === sent['events']) return Number(sent['us']) + Number(us) + Number(brokerUs)
    if (performance.now() > limitAt) throw new Error(`${name} delivered ${events} of ${sent['events']} events`)
    await pause(10)
  }
}
