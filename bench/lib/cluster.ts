/** A cluster of worker processes with one node each. */

import type { ProcessOwner } from '../../harness/process.ts'
import { machineMs } from './clock.ts'
import type { BenchOptions } from './options.ts'
import type { Started, Usage, WorkerOptions } from './protocol.ts'
import { Worker } from './worker-process.ts'

export interface ClusterParts {
  /** The path of the bundled worker program. */
  readonly file: string
  readonly owner: ProcessOwner
  readonly options: Pick<BenchOptions, 'profile' | 'handicapUs'>
  readonly keys?: readonly string[]
}

/** The settings that can differ between the processes of a cluster. */
export interface ProcessSettings {
  readonly servicesOf?: (name: string) => readonly string[]
  readonly expected?: number
  readonly bind?: string
  /** A command prefix that replaces itself with Node.js, such as `nsenter` or `taskset`. */
  readonly enter?: readonly string[]
}

export interface Joined {
  readonly worker: Worker
  readonly started: Started
}

const IDLE_LIMIT_MS = 15_000
/** On one slow core, a hundred processes take a minute just to load their code. */
const START_LIMIT_MS = 180_000

export class ProcessCluster {
  readonly #parts: ClusterParts
  readonly #label = `bench-${process.pid}-${Math.round(machineMs())}`
  readonly #workers = new Set<Worker>()
  #count = 0
  seeds: readonly string[] = []

  constructor(parts: ClusterParts) {
    this.#parts = parts
  }

  /** The workers that are running and not frozen. */
  get workers(): Worker[] {
    return [...this.#workers].filter((worker) => worker.isResponsive)
  }

  others(worker: Worker): Worker[] {
    return this.workers.filter((other) => other !== worker)
  }

  /** Starts another process and its node. The first node becomes the seed of all later nodes. */
  async add({ servicesOf, bind = '127.0.0.1:0', enter, expected }: ProcessSettings = {}): Promise<Joined> {
    const { file, owner, options, keys } = this.#parts
    const worker = new Worker({
      file,
      owner,
      name: `n${this.#count++}`,
      ...(enter === undefined ? {} : { wrapper: enter }),
    })
    this.#workers.add(worker)
    const start: WorkerOptions = {
      name: worker.name,
      cluster: this.#label,
      bind,
      seeds: this.seeds,
      profile: options.profile,
      handicapUs: options.handicapUs,
      services: servicesOf?.(worker.name) ?? [],
      ...(expected === undefined ? {} : { expected }),
      ...(keys === undefined ? {} : { keys }),
    }
    const started = await worker.requestWithin(START_LIMIT_MS, 'start', start)
    if (this.seeds.length === 0) this.seeds = [started.address]
    return { worker, started }
  }

  forget(worker: Worker): void {
    this.#workers.delete(worker)
  }

  /** Returns the resource usage of each worker, in the order of `workers`. */
  usage(workers: readonly Worker[] = this.workers): Promise<Usage[]> {
    return Promise.all(workers.map((worker) => worker.request('usage')))
  }

  /** Waits until all gossip queues are empty. Returns false if that takes longer than 15 s. */
  async waitForIdleGossip(): Promise<boolean> {
    const answers = await Promise.all(this.workers.map((worker) => worker.request('waitForIdleGossip', IDLE_LIMIT_MS)))
    return !answers.includes(false)
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#workers].map((worker) => worker.stop()))
    this.#workers.clear()
  }
}
