/**
 * A CPU model for simulated processes, which share the cores of one machine. Handling an input costs time in proportion
 * to the bytes read and sent, and later input waits. Without this model a simulated cluster handles any amount of
 * gossip in no time.
 */
import type { EventQueue } from '../../src/testing/event-queue.ts'
import { CpuQuota } from './cpu-quota.ts'

export interface CpuCosts {
  readonly cores: number
  /** The CPU limit of each process. A throttled process keeps its core, so use it with one core for each process. */
  readonly millicores?: number
  /** The cost of each packet or stream message that is read or sent. */
  readonly messageMs: number
  /** The additional cost per kilobyte, because a message with many entries takes longer. */
  readonly kilobyteMs: number
  /**
   * The cost per kilobyte on streams, which mostly carry members that are already known. The default is `kilobyteMs`.
   */
  readonly streamKilobyteMs?: number
  /** The cost per kilobyte that is written to a stream. The default is the cost of reading it. */
  readonly streamWriteKilobyteMs?: number
  /** The cost of a stream message, including half of the cost of its connection. The default is `messageMs`. */
  readonly streamMessageMs?: number
  /** The cost of listing, updating or removing one service instance. The default is 0. */
  readonly instanceMs?: number
  /** The cost of the cold code that a process runs when it meets its first member. The default is 0. */
  readonly firstJoinMs?: number
  /** The time that a process needs to load before it runs its first line. */
  readonly bootMs: number
}

/** The task queue and CPU accounting of one process. */
export class Process {
  readonly tasks: (() => void)[] = []
  /** The cost of the current task so far, in ms. */
  spentMs = 0
  /** True while the process is waiting for a core or running on one. */
  isScheduled = false
  /** The total CPU time of the process. */
  usedMs = 0
  /**
   * The scheduling key, like `vruntime` in Linux: the CPU time used, except that a sleeping process accumulates no
   * credit.
   */
  virtualRuntime = 0
  quota: CpuQuota | undefined
}

export class Processors {
  readonly #clock: EventQueue
  readonly #costs: CpuCosts
  /** The run queue, with the next process at the end. As in Linux, every process gets an equal share of CPU time. */
  readonly #runQueue: Process[] = []
  #minRuntime = 0
  #freeCores: number

  constructor(clock: EventQueue, prices: CpuCosts) {
    this.#clock = clock
    this.#costs = prices
    this.#freeCores = prices.cores
  }

  /** Adds the cost of one packet to the process's current task. */
  charge(process: Process, bytes: number): void {
    const { messageMs, kilobyteMs } = this.#costs
    process.spentMs += messageMs + (kilobyteMs * bytes) / 1_000
  }

  /** Adds the cost of one stream message to the process's current task. */
  chargeStream(process: Process, bytes: number, direction: 'read' | 'write'): void {
    const { messageMs, kilobyteMs, streamMessageMs = messageMs, streamKilobyteMs = kilobyteMs } = this.#costs
    const { streamWriteKilobyteMs = streamKilobyteMs } = this.#costs
    const perKilobyteMs = direction === 'read' ? streamKilobyteMs : streamWriteKilobyteMs
    process.spentMs += streamMessageMs + (perKilobyteMs * bytes) / 1_000
  }

  /** Adds a cost that does not depend on the size of a message to the process's current task. */
  chargeFixed(process: Process, cost: 'instanceMs' | 'firstJoinMs'): void {
    process.spentMs += this.#costs[cost] ?? 0
  }

  /** Spends the CPU time that a new process needs to load, and then calls `begin`. */
  boot(begin: () => void): void {
    const process = new Process()
    this.run(process, () => {
      process.spentMs = this.#costs.bootMs
      this.#clock.after(process.spentMs, begin)
    })
  }

  /** Runs the task when all earlier ones of this process are done and a core is free. */
  run(process: Process, task: () => void): void {
    process.tasks.push(task)
    if (process.isScheduled) return
    process.isScheduled = true
    process.virtualRuntime = Math.max(process.virtualRuntime, this.#minRuntime)
    this.#enqueue(process)
    this.#schedule()
  }

  #enqueue(process: Process): void {
    const ready = this.#runQueue
    let [low, high] = [0, ready.length]
    while (low < high) {
      const middle = (low + high) >> 1
      if ((ready[middle] as Process).virtualRuntime > process.virtualRuntime) low = middle + 1
      else high = middle
    }
    ready.splice(low, 0, process)
  }

  #schedule(): void {
    while (this.#freeCores > 0) {
      const process = this.#runQueue.pop()
      if (process === undefined) return
      this.#freeCores--
      this.#minRuntime = Math.max(this.#minRuntime, process.virtualRuntime)
      process.spentMs = 0
      process.tasks.shift()?.()
      process.usedMs += process.spentMs
      process.virtualRuntime += process.spentMs
      this.#clock.after(this.#spend(process), () => this.#finishTask(process))
    }
  }

  /** Returns how long the current task takes. */
  #spend(process: Process): number {
    const { millicores } = this.#costs
    if (millicores === undefined) return process.spentMs
    process.quota ??= new CpuQuota(millicores, this.#clock.now)
    return process.quota.spend(process.spentMs, this.#clock.now)
  }

  #finishTask(process: Process): void {
    this.#freeCores++
    if (process.tasks.length > 0) this.#enqueue(process)
    else process.isScheduled = false
    this.#schedule()
  }
}
