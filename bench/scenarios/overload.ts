/**
 * Runs the cells of the suite `overload` on real processes. The callers are started once and reused. Every cell gets new
 * instance processes and a new service name, so that it inherits neither a backlog nor anything that was learned.
 */

import type { ProcessOwner } from '../../harness/process.ts'
import { machineMs } from '../lib/clock.ts'
import type { Profile } from '../lib/options.ts'
import { Worker } from '../lib/worker-process.ts'
import type { Cell, System, Timing } from '../overload/grid.ts'
import type { OverloadRequests, Setup, Target } from '../overload/protocol.ts'
import { type Score, scoreCalls } from '../overload/score.ts'

export interface OverloadParts {
  /** The bundled worker. */
  readonly file: string
  readonly owner: ProcessOwner
  readonly profile: Profile
  readonly callerLibrary: string
  readonly instanceLibrary: string
}

export interface CellResult extends Score {
  readonly cell: Cell
  /** Calls per second of all instances together, from the service time of the handlers during the cell. */
  readonly capacity: number
  /** The capacity that was measured before the cell. The offered load is a multiple of it. */
  readonly idleCapacity: number
  readonly calls: number
  readonly handlerRuns: number
}

type OverloadWorker = Worker<OverloadRequests>

interface PreparedCell {
  readonly cell: Cell
  readonly target: Target
  readonly instances: readonly { readonly worker: OverloadWorker; readonly idleCapacity: number }[]
}

const CALLER_PROCESSES_MAX = 4
const START_TIMEOUT_MS = 180_000
const SETTLE_MS_MAX = 30_000
/** Time for the load order to reach every caller process. */
const START_DELAY_MS = 200
const LOAD_AFTER_DROP = 0.5

export class OverloadCluster {
  readonly #parts: OverloadParts
  readonly #system: System
  readonly #name = `bench-${process.pid}-${Math.round(machineMs())}`
  readonly #callers: OverloadWorker[] = []
  readonly #instances: OverloadWorker[] = []
  #seeds: readonly string[] = []
  #cellCount = 0

  constructor(parts: OverloadParts, system: System) {
    this.#parts = parts
    this.#system = system
  }

  async startCallers(count: number): Promise<void> {
    const processes = Math.min(count, CALLER_PROCESSES_MAX)
    for (let index = 0; index < processes; index++) {
      const worker = this.#startWorker(`callers-${index}`, this.#callers)
      const setup = this.#setupOf(worker, this.#parts.callerLibrary)
      const share = Math.ceil((count - index) / processes)
      this.#seeds = await worker.requestWithin(START_TIMEOUT_MS, 'startCallers', setup, share)
    }
    await this.#settle()
  }

  /** Runs the cells side by side. The load starts when all of their instances are ready. */
  async run(cells: readonly Cell[], timing: Timing, seed: number): Promise<CellResult[]> {
    try {
      const prepared = await Promise.all(cells.map((cell) => this.#prepare(cell)))
      await this.#settle()
      const startAt = machineMs() + START_DELAY_MS
      return await Promise.all(prepared.map((cell) => this.#measure(cell, timing, startAt, seed)))
    } finally {
      await Promise.all(this.#instances.splice(0).map((worker) => worker.stop()))
    }
  }

  async stop(): Promise<void> {
    await Promise.all(this.#callers.splice(0).map((worker) => worker.stop()))
  }

  /** Gossip about nodes that joined or left costs processor time, which must not fall into a measurement. */
  async #settle(): Promise<void> {
    await Promise.all(this.#callers.map((worker) => worker.request('settle', SETTLE_MS_MAX)))
  }

  async #prepare(cell: Cell): Promise<PreparedCell> {
    const service = `overload-${this.#cellCount++}`
    const instances = await Promise.all(
      Array.from({ length: cell.instances }, async (_, index) => {
        const worker = this.#startWorker(`${service}-instance-${index}`, this.#instances)
        const setup = this.#setupOf(worker, this.#parts.instanceLibrary)
        const { capacity, ...instance } = await worker.request('serve', setup, service, cell.handler)
        return { worker, instance, idleCapacity: capacity }
      }),
    )
    const target = { service, instances: instances.map(({ instance }) => instance) }
    await Promise.all(this.#callers.map((worker) => worker.requestWithin(START_TIMEOUT_MS, 'connect', target)))
    return { cell, target, instances }
  }

  async #measure(prepared: PreparedCell, timing: Timing, startAt: number, seed: number): Promise<CellResult> {
    const { cell, target, instances } = prepared
    const { timeoutMs, dropAt, endAt } = timing
    await Promise.all(instances.map(({ worker }) => worker.request('stopWorkAt', startAt + endAt + timeoutMs)))

    const idleCapacity = sum(instances.map((instance) => instance.idleCapacity))
    const capacityPerProcess = idleCapacity / this.#callers.length
    const phases = [
      { rate: cell.load * capacityPerProcess, untilMs: dropAt },
      { rate: LOAD_AFTER_DROP * capacityPerProcess, untilMs: endAt },
    ]
    const loads = this.#callers.map((worker, index) =>
      worker.request('load', { target, startAt, phases, timeoutMs, seed: seed * CALLER_PROCESSES_MAX + index }),
    )
    const calls = (await Promise.all(loads)).flat()

    const work = await Promise.all(
      instances.map(async (instance) => ({
        capacity: instance.idleCapacity,
        ...(await instance.worker.request('work')),
      })),
    )
    const capacity = sum(work.map((instance) => instance.capacity))
    const handlerRuns = sum(work.map(({ runs }) => runs))
    return { ...scoreCalls(calls, capacity, timing), cell, capacity, idleCapacity, calls: calls.length, handlerRuns }
  }

  #startWorker(name: string, group: OverloadWorker[]): OverloadWorker {
    const worker = new Worker<OverloadRequests>({ file: this.#parts.file, owner: this.#parts.owner, name })
    group.push(worker)
    return worker
  }

  #setupOf({ name }: OverloadWorker, library: string): Setup {
    const { profile } = this.#parts
    return { system: this.#system, library, cluster: this.#name, profile, seeds: this.#seeds, name }
  }
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0)
}
