/**
 * Models the calls of simulated pods, which have no RPC layer. A call spends CPU time on its caller and on its provider.
 * It waits for as long as the caller's registry lists no pod that still serves, as a stub with retries does.
 */
import type { Cluster } from './cluster.ts'

export interface CallCounts {
  calls: number
  /** The calls that found no instance at first. Without retries, they would have failed. */
  delayed: number
  longestWaitMs: number
}

const CALL_INTERVAL_MS = 100
const RETRY_INTERVAL_MS = 100
/** Calls use this share of the CPU limit of an average pod. */
const CPU_SHARE = 0.5

export class PodCalls {
  readonly counts: CallCounts = { calls: 0, delayed: 0, longestWaitMs: 0 }
  readonly #cluster: Cluster
  readonly #services: readonly string[]
  readonly #costPerSideMs: number
  /** The index of each pod that is ready and not yet stopping, by name. */
  readonly #serving = new Map<string, number>()

  constructor(cluster: Cluster, services: readonly string[], millicores: number) {
    this.#cluster = cluster
    this.#services = services
    this.#costPerSideMs = (CPU_SHARE * CALL_INTERVAL_MS * (millicores / 1_000)) / 2
  }

  /** Makes the pod serve calls and call random services. */
  add(index: number): void {
    this.#serving.set(this.#cluster.nameOf(index), index)
    this.#keepCalling(index)
  }

  remove(index: number): void {
    this.#serving.delete(this.#cluster.nameOf(index))
  }

  #keepCalling(index: number): void {
    const cluster = this.#cluster
    cluster.clock.after(2 * CALL_INTERVAL_MS * cluster.random(), () => {
      if (!this.#serving.has(cluster.nameOf(index))) return
      const service = this.#services[Math.floor(cluster.random() * this.#services.length)] as string
      cluster.node(index).work(this.#costPerSideMs, () => {
        this.counts.calls++
        if (!this.#attempt(index, service, cluster.now)) this.counts.delayed++
      })
      this.#keepCalling(index)
    })
  }

  /** Returns false if the call has to wait for an instance. */
  #attempt(index: number, service: string, startedAt: number): boolean {
    const cluster = this.#cluster
    const caller = cluster.node(index)
    const providers = caller.providersOf(service).flatMap((name) => this.#serving.get(name) ?? [])
    this.counts.longestWaitMs = Math.max(this.counts.longestWaitMs, cluster.now - startedAt)
    if (providers.length > 0) cluster.node(cluster.pick(providers)).work(this.#costPerSideMs)
    else cluster.clock.after(RETRY_INTERVAL_MS, () => caller.work(0, () => this.#attempt(index, service, startedAt)))
    return providers.length > 0
  }
}
