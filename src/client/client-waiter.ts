/** Implements `client.waitForServices`. A client receives no gossip, so each wait polls for a new view. */
import type { Clock } from '../base/clock.ts'
import { ShoalError } from '../base/errors.ts'
import { within } from '../base/promises.ts'
import { setStallAwareTimeout } from '../base/stall.ts'
import { nameOf } from '../node/service-names.ts'
import { ServiceWaiter, type ServiceWaiterParts } from '../node/service-waiter.ts'
import { type Instance, ServiceFeed, type ServiceSource } from '../registry/index.ts'
import { type ClientCalls, VIEW_WAIT_MS } from './client-calls.ts'
import type { ClusterClient } from './cluster-client.ts'

interface ClientWaiterParts extends Pick<ServiceWaiterParts, 'versions'> {
  readonly cluster: ClusterClient
  readonly calls: ClientCalls
  readonly clock: Clock
}

const POLL_MS = 500

export class ClientWaiter {
  readonly #parts: ClientWaiterParts
  readonly #feed = new ServiceFeed()
  #isClosed = false

  constructor(parts: ClientWaiterParts) {
    this.#parts = parts
  }

  /** Counts only the instances in a view that was fetched during this wait, because an idle client's view is old. */
  async wait(...[services, options]: Parameters<ServiceWaiter['wait']>): Promise<void> {
    const { cluster, calls, clock, versions } = this.#parts
    let running: Instance[] = []
    let failure: string | undefined = 'no node has answered yet'
    const poll = async (ageMsMax: number): Promise<void> => {
      failure = await calls.refresh(ageMsMax)
      running = failure === undefined ? cluster.instances().filter(({ status }) => status === 'running') : []
      for (const instance of running) this.#feed.publish({ type: 'update', instance })
    }
    const source: ServiceSource = {
      getInstances: (name) => running.filter(({ service }) => service === name),
      countInstances: (name) => source.getInstances(name).length,
      subscribe: (listener) => this.#feed.subscribe(listener),
    }
    const setTimer = (callback: () => void, ms: number): (() => void) => setStallAwareTimeout(clock, callback, ms)
    const whyMissing = (): string | undefined =>
      failure ?? cluster.directory.whyMissing?.(services.map(nameOf).find((name) => !source.countInstances(name)) ?? '')
    const waiter = new ServiceWaiter({ source, versions, setTimer, whyMissing, lifecycle: this })
    this.assertOpen()
    const firstPoll = poll(0)
    if ((options?.timeout ?? options?.retries) === 0) await within(firstPoll, VIEW_WAIT_MS, clock)
    // Concurrent waits share a young view.
    const timer = clock.setInterval(() => void poll(POLL_MS / 2), POLL_MS)
    return waiter.wait(services, options).finally(() => clock.clearTimer(timer))
  }

  assertOpen(): void {
    if (this.#isClosed) throw new ShoalError('CLOSED', 'the client is closed')
  }

  /** Rejects the pending waits with CLOSED. */
  close(): void {
    this.#isClosed = true
    this.#feed.close()
  }
}
