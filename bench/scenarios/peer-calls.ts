/**
 * Measures one part of the comparison of calls. Each peer starts a caller and a callee, and warms them up. The peers
 * then take short turns in a rotating order, so that the values in a ratio are measured within seconds of each other.
 * Only the turns of the first round are further apart, because each of them begins with a second warm-up.
 */
import type { CallPeer } from '../lib/call-peers.ts'
import type { Launch, LineProcess, PeerProcesses, Report } from '../lib/line-process.ts'
import { CALL_PARTS, type CallMeasurement, type CallPartName, type Column } from '../lib/peer-measurements.ts'
import { pinnedTo } from '../lib/pinning.ts'

export interface PeerCallSample {
  readonly peer: string
  readonly column: Column
  readonly value: number
}

export interface PeerCallsOptions {
  readonly part: CallPartName
  readonly windowMs: number
  /** The fraction of each measurement's warm-up that is run. Only the value 1 gives results that are fair to all. */
  readonly warmupShare: number
  /**
   * The core that caller, callee and any broker share, so that a result shows the cost of the code path and not the
   * time to wake another core. With `undefined`, the operating system places the processes.
   */
  readonly core: number | undefined
  /** Environment variables for all processes. */
  readonly env: Readonly<Record<string, string>>
  /** Returns the words that start one process under its own limits. */
  readonly limit?: () => string[]
}

export interface PeerCallsSink {
  readonly record: (sample: PeerCallSample) => void
  readonly miss: (what: string) => void
  /** Reports a doubt about a result, which does not fail the run. */
  readonly warn: (what: string) => void
}

interface Contestant {
  readonly peer: CallPeer
  readonly caller: LineProcess
  readonly callee: LineProcess
}

/** The warm-up proceeds in steps of one second. On a slow machine, grpc-js can need more than 40 steps. */
const WARMUP_STEPS_MAX = 80
/** Each turn begins with calls that are not measured, which refill the CPU caches and the socket buffers. */
const SETTLE_MS = 100

export class PeerCalls {
  readonly #processes: PeerProcesses
  readonly #options: PeerCallsOptions
  readonly #sink: PeerCallsSink
  #contestants: Contestant[] = []
  #isFirstRound = true

  constructor(processes: PeerProcesses, options: PeerCallsOptions, sink: PeerCallsSink) {
    this.#processes = processes
    this.#options = options
    this.#sink = sink
  }

  /** Starts the peer's programs and warms them up. A peer that fails is reported, and takes no further turns. */
  async add(peer: CallPeer): Promise<void> {
    const start = (role: 'callee' | 'caller'): LineProcess => this.#processes.start(this.#placed(peer.launch(role)))
    const contestant = { peer, callee: start('callee'), caller: start('caller') }
    this.#contestants.push(contestant)
    await this.#attempt(contestant, async () => {
      const { callees, measurements } = CALL_PARTS[this.#options.part]
      const { addresses } = await contestant.callee.request({ do: 'serve', count: callees }, 'ready')
      await contestant.caller.request({ do: 'connect', addresses: String(addresses) }, 'connected')
      for (const measurement of measurements) {
        if (this.#takesPart(peer, measurement)) await this.#warmUp(contestant, measurement)
      }
    })
  }

  /** Gives every peer one turn of each measurement, and returns the samples of the round. */
  async runRound(
    round: number,
    { onlyThroughput = false }: { readonly onlyThroughput?: boolean } = {},
  ): Promise<PeerCallSample[]> {
    const samples: PeerCallSample[] = []
    for (const measurement of CALL_PARTS[this.#options.part].measurements) {
      if (onlyThroughput && !hasColumn(measurement, 'rate')) continue
      const contestants = this.#contestants.filter(({ peer }) => this.#takesPart(peer, measurement))
      const first = round % contestants.length
      for (const contestant of [...contestants.slice(first), ...contestants.slice(0, first)]) {
        await this.#attempt(contestant, async () => {
          // A connection can close while the other peers warm up, and V8 discards optimized code when it reopens.
          if (this.#isFirstRound) await this.#warmUp(contestant, measurement)
          const ms = this.#options.windowMs * (measurement.windows ?? 1)
          const report = hasColumn(measurement, 'cpu')
            ? await measureCpu(contestant, measurement, ms)
            : await measure(contestant.caller, measurement, ms, SETTLE_MS)
          const memory = hasColumn(measurement, 'rss')
            ? await contestant.callee.request({ do: 'memory' }, 'memory')
            : {}
          for (const column of measurement.columns) {
            const sample = { peer: contestant.peer.name, column, value: readColumn(column, { ...report, ...memory }) }
            samples.push(sample)
            this.#sink.record(sample)
          }
        })
      }
    }
    this.#isFirstRound = false
    return samples
  }

  async #warmUp({ peer, caller }: Contestant, measurement: CallMeasurement): Promise<void> {
    const { warmupShare } = this.#options
    const { warmupCalls, warmupSeconds = 1 } = measurement
    const wanted = warmupCalls * warmupShare
    let calls = 0
    for (let step = 1; step <= WARMUP_STEPS_MAX; step++) {
      calls += Number((await measure(caller, measurement, Math.ceil(1_000 * warmupShare), 0))['calls'])
      if (calls >= wanted && step >= warmupSeconds) return
    }
    this.#sink.warn(`${peer.name} made only ${calls} of ${wanted} warm-up calls, so its results may be too low`)
  }

  async #attempt(contestant: Contestant, work: () => Promise<void>): Promise<void> {
    try {
      await work()
    } catch (error) {
      this.#sink.miss(`${contestant.peer.name} failed: ${error instanceof Error ? error.message : String(error)}`)
      this.#contestants = this.#contestants.filter((other) => other !== contestant)
      await Promise.all([contestant.caller.end(), contestant.callee.end()])
    }
  }

  #takesPart({ parts }: CallPeer, { what }: CallMeasurement): boolean {
    const payloads = parts[this.#options.part]
    return payloads === 'all' || payloads?.includes(what) === true
  }

  #placed(launch: Launch): Launch {
    const { core, env, limit } = this.#options
    const [command, ...args] = [...(limit?.() ?? []), launch.command, ...launch.args]
    return pinnedTo(core, { ...launch, command: command as string, args, env: { ...launch.env, ...env } })
  }
}

/** Throws if a call failed, because failures are often faster than successes and would distort the result. */
async function measure(
  caller: LineProcess,
  { what, inFlight, perSecond = 0 }: CallMeasurement,
  ms: number,
  warmupMs: number,
): Promise<Report> {
  const command = { do: inFlight > 0 ? 'calls' : 'stream', what, inFlight, perSecond, ms, warmupMs }
  const report = await caller.request(command, 'figures')
  if (Number(report['errors']) > 0) throw new Error(`${report['errors']} calls failed in the measurement '${what}'`)
  return report
}

/** Reports the microseconds of CPU time per call, in all threads of caller and callee. */
async function measureCpu({ caller, callee }: Contestant, measurement: CallMeasurement, ms: number): Promise<Report> {
  await measure(caller, measurement, SETTLE_MS, 0)
  const before = await usedCpuUs([caller, callee])
  const report = await measure(caller, measurement, ms, 0)
  return { ...report, cpu: ((await usedCpuUs([caller, callee])) - before) / Number(report['calls']) }
}

/** Returns the CPU time that the programs have used so far. */
export async function usedCpuUs(programs: readonly LineProcess[]): Promise<number> {
  const usages = await Promise.all(programs.map((program) => program.request({ do: 'cpu' }, 'cpu')))
  return usages.reduce((sum, { us }) => sum + Number(us), 0)
}

function hasColumn({ columns }: CallMeasurement, measure: Column['measure']): boolean {
  return columns.some((column) => column.measure === measure)
}

function readColumn({ measure, scale = 1 }: Column, report: Report): number {
  return scale * (measure === 'rate' ? Number(report['calls']) / Number(report['seconds']) : Number(report[measure]))
}
