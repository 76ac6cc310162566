/**
 * Measures the traffic of a node while the stats stream has readers that ask for it. Each reader has its own table,
 * because each reader has its own interval. The services of shoal itself have no rows.
 */
import type { Clock } from '../../base/clock.js'
import { isBuiltIn } from '../../base/names.js'
import { EVENTS_SERVICE, type Events } from '../../events/index.js'
import type { HandlerOwner, Rpc } from '../../rpc/index.js'
import type { Party, Traffic } from './traffic.js'
import { TrafficTable } from './traffic-table.js'

/** Each reader costs memory, and CPU time for every call. Further readers get the stats without the traffic. */
const READERS_MAX = 16
const PROCESS: Party = { kind: 'process', name: '' }

interface TrafficSources {
  readonly clock: Clock
  readonly rpc: Pick<Rpc, 'watch' | 'services'>
  readonly events: Pick<Events, 'listen' | 'groups'>
  readonly registry: { hasMethod(service: string, method: string): boolean }
}

interface TrafficReader {
  /** Returns the traffic since the previous call. */
  take(): Traffic
  close(): void
}

export class TrafficMeter {
  readonly #sources: TrafficSources
  #tables: readonly TrafficTable[] = []
  #stop: (() => void) | undefined

  constructor(sources: TrafficSources) {
    this.#sources = sources
  }

  /** Returns undefined if there are too many readers. */
  tryOpen(): TrafficReader | undefined {
    if (this.#tables.length >= READERS_MAX) return undefined
    const { clock, events, rpc } = this.#sources
    const table = new TrafficTable()
    let since = clock.monotonicMs()
    this.#tables = [...this.#tables, table]
    this.#stop ??= this.#start()
    return {
      take: () => {
        const forMs = clock.monotonicMs() - since
        since += forMs
        rpc.watch.reportRunning(this.#listenerFor(() => [table]))
        const rows = table.take()
        const served = rows.served.map((row) =>
          row.by.kind === 'service' ? { ...row, inFlight: rpc.services.running(row.by.name, row.method) } : row,
        )
        return { forMs, ...rows, served, groups: events.groups() }
      },
      close: () => {
        this.#tables = this.#tables.filter((other) => other !== table)
        if (this.#tables.length > 0) return
        this.#stop?.()
        this.#stop = undefined
      },
    }
  }

  #start(): () => void {
    const { rpc, events } = this.#sources
    const stopCalls = rpc.watch.listen(this.#listenerFor(() => this.#tables))
    const stopEvents = events.listen({
      published: (method, group, { from, ms, isFailed }) => {
        for (const table of this.#tables)
          table.addEdge({ from: partyOf(from), to: subscriberOf(group), method, isFailed, ms, isKnown: true })
      },
      refused: (method, group) => {
        for (const table of this.#tables)
          table.addServed(subscriberOf(group), { method, outcome: 'refused', ms: undefined, ownMs: 0 })
      },
    })
    return () => {
      stopCalls()
      stopEvents()
    }
  }

  #listenerFor(tables: () => readonly TrafficTable[]): Parameters<Rpc['watch']['listen']>[0] {
    return {
      handled: (call) => {
        if (call.group === undefined && isBuiltIn(call.service)) return
        for (const table of tables()) table.addServed(partyOf(call), call)
      },
      called: ({ service, method, stream, input }, work, hasRun) => {
        if (isBuiltIn(service)) return
        const isKnown = hasRun || this.#sources.registry.hasMethod(service, method)
        const to: Party = { kind: 'service', name: service }
        const ms = stream !== true && input === undefined ? work.ms : undefined
        for (const table of tables()) table.addEdge({ ...work, from: partyOf(work.from), to, method, ms, isKnown })
      },
    }
  }
}

function partyOf(owner: HandlerOwner | undefined): Party {
  if (owner === undefined) return PROCESS
  if (owner.service === EVENTS_SERVICE) return subscriberOf(owner.group)
  return isBuiltIn(owner.service) ? PROCESS : { kind: 'service', name: owner.service }
}

function subscriberOf(group: string | undefined): Party {
  return group === undefined || group === '' ? PROCESS : { kind: 'group', name: group }
}
