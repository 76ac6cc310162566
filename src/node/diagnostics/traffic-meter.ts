/**
 * Measures the traffic of a node for the service map, while the stats stream has readers that ask for it. It links
 * outgoing calls to the handlers that make them, and so learns who made each call, how much of a handler's time was its
 * own, and whether a failure was only passed on. The services of shoal itself have no rows.
 */

import { ChurnMap } from '../../base/churn-map.ts'
import type { Clock } from '../../base/clock.ts'
import { isRpcError, type RpcError } from '../../base/errors.ts'
import { EVENTS_SERVICE, isBuiltIn } from '../../base/names.ts'
import type { Events } from '../../events/index.ts'
import {
  activeCall,
  type Call,
  CallWaits,
  type CallWatcher,
  type EndCallWithResult,
  hasUpload,
  type IncomingCall,
  isAsyncIterable,
  isCallersMistake,
  isFailure,
  type NodeResult,
  type Rpc,
} from '../../rpc/index.ts'
import type { Party, Traffic } from './traffic.ts'
import { type EndedWork, type ServedSample, TrafficTable } from './traffic-table.ts'

/** Each reader costs memory, and CPU time for every call. Further readers get the stats without the traffic. */
const READERS_MAX = 16
/** A call of a method without load shedding that takes longer than this is taken for a long poll. */
const LONG_POLL_MS = 1_000
/** From this age on, a call is reported while it is still running. */
const RUNNING_MS = 1_000
const PROCESS: Party = { kind: 'process', name: '' }

interface TrafficSources {
  readonly clock: Clock
  readonly rpc: Pick<Rpc, 'monitor' | 'services'>
  readonly events: Pick<Events, 'listen' | 'groups'>
  readonly registry: { hasMethod(service: string, method: string): boolean }
}

interface TrafficReader {
  /** Returns the traffic since the previous call. */
  take(): Traffic
  close(): void
}

export class TrafficMeter implements CallWatcher {
  readonly #sources: TrafficSources
  readonly #now: () => number
  /** Each reader has its own table, because each reader has its own interval. */
  #tables: readonly TrafficTable[] = []
  /** The calls that have started while there was a reader, and have not ended. */
  readonly #handlers = new ChurnMap<IncomingCall, number>()
  readonly #calls = new ChurnMap<Call, { readonly from: Party; readonly startedAt: number }>()
  #stop: (() => void) | undefined

  constructor(sources: TrafficSources) {
    this.#sources = sources
    this.#now = sources.clock.monotonicMs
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
        this.#addRunning([table])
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
    rpc.monitor.watcher = this
    const stopCalls = rpc.monitor.listen({ served: (ms, call, error) => this.#served(ms, call, error) })
    const stopEvents = events.listen({
      publishing: (method, service) => {
        const end = this.#begin()
        return (error, groups, missed) => {
          const { from: caller, ms, isFailed } = end(error)
          const from: Party = service === undefined ? caller : { kind: 'service', name: service }
          for (const group of groups) {
            const edge = { from, to: subscriberOf(group), method, ms, isFailed: missed?.has(group) ?? isFailed }
            for (const table of this.#tables) table.addEdge({ ...edge, isKnown: true })
          }
        }
      },
      refused: (method, group) => {
        for (const table of this.#tables)
          table.addServed(subscriberOf(group), { method, outcome: 'refused', ms: undefined, ownMs: 0 })
      },
    })
    return () => {
      rpc.monitor.watcher = undefined
      this.#handlers.clear()
      stopCalls()
      stopEvents()
    }
  }

  calling(call: Call): EndCallWithResult | undefined {
    // A publisher waits for `publish`, and not for the calls that deliver its event.
    if (call.service === EVENTS_SERVICE) return undefined
    // A handler may do its own work between the items of a stream, so only the reads count as waiting.
    const end = this.#begin(call.stream !== true)
    if (call.stream !== true) this.#calls.set(call, { from: partyOf(activeCall()), startedAt: this.#now() })
    return (given, value) => {
      this.#calls.delete(call)
      const error = call.all === true && given === undefined ? firstFailure(call, value) : given
      const hasRun = error === undefined ? !call.cast && call.all !== true : isRpcError(error, 'REMOTE')
      this.#addEdge(this.#tables, call, end(error, call.listed), hasRun)
    }
  }

  reading<Step>(step: Promise<Step>): Promise<Step> {
    if (activeCall()?.waits === undefined) return step
    const end = this.#begin()
    return step.then(
      (value) => {
        end(undefined)
        return value
      },
      (error: unknown) => {
        end(error)
        throw error
      },
    )
  }

  serving(call: IncomingCall): void {
    call.waits = new CallWaits()
    call.waits.trackUpload(call.args, this.#now)
    this.#handlers.set(call, this.#now())
  }

  /**
   * Starts an operation of the current handler, such as a call or `publish`. The returned function ends it, and takes
   * its error and the errors that its contract declares.
   */
  #begin(isAwaited = true): (error: unknown, declaredErrors?: object) => EndedWork {
    const handler = activeCall()
    const from = partyOf(handler)
    const waits = isAwaited ? handler?.waits : undefined
    const wait = { startedAt: this.#now() }
    waits?.begin(wait)
    return (error, declaredErrors) => {
      const now = this.#now()
      const isFailed = isFailure(error, declaredErrors)
      waits?.end(wait, now)
      if (isFailed && !isCallersMistake(error)) waits?.recordFailure(error, now)
      return { from, ms: now - wait.startedAt, isFailed, code: isRpcError(error) ? error.code : undefined }
    }
  }

  #served(ms: number, call: IncomingCall, error: RpcError | undefined): void {
    this.#handlers.delete(call)
    // The names in a call to an unknown service or method are arbitrary, so such a call belongs to no handler.
    if (error?.code === 'NOT_PROVIDED' || error?.code === 'NO_METHOD') return
    const { method, waits } = call
    const waitedMs = Math.min(ms, waits?.totalMs(this.#now(), error !== undefined || call.isCancelled()) ?? 0)
    const code = call.isCancelled() && call.remaining() < 1 ? 'DEADLINE_EXCEEDED' : error?.code
    const outcome = outcomeOf(call, error, waitedMs > ms / 2)
    const isTimed = waits !== undefined && outcome !== 'refused' && !isOpenEnded(call, ms)
    addServed(this.#tables, call, { method, outcome, code, ms: isTimed ? ms : undefined, ownMs: ms - waitedMs })
  }

  /** Adds the calls that are still running, with their duration so far. */
  #addRunning(tables: readonly TrafficTable[]): void {
    const now = this.#now()
    for (const [call, startedAt] of this.#handlers) {
      const { method, waits, state, output } = call
      const ms = now - startedAt
      if (ms <= RUNNING_MS || output !== undefined) continue
      const isTimed = state === 'running' && !isOpenEnded(call, ms)
      const ownMs = Math.max(0, ms - (waits?.totalMs(now, true) ?? 0))
      addServed(tables, call, { method, outcome: 'running', ms: isTimed ? ms : undefined, ownMs })
    }
    for (const [call, { from, startedAt }] of this.#calls) {
      const ms = now - startedAt
      if (ms > RUNNING_MS) this.#addEdge(tables, call, { from, ms, isFailed: false, isRunning: true }, false)
    }
  }

  /** `hasRun` says whether the outcome proves that the method exists. */
  #addEdge(tables: readonly TrafficTable[], call: Call, work: EndedWork, hasRun: boolean): void {
    const { service, method, stream, input } = call
    if (isBuiltIn(service)) return
    const isKnown = hasRun || this.#sources.registry.hasMethod(service, method)
    const to: Party = { kind: 'service', name: service }
    const ms = stream !== true && input === undefined ? work.ms : undefined
    for (const table of tables) table.addEdge({ ...work, to, method, ms, isKnown })
  }
}

function addServed(tables: readonly TrafficTable[], call: IncomingCall, sample: ServedSample): void {
  if (call.group === undefined && isBuiltIn(call.service)) return
  for (const table of tables) table.addServed(partyOf(call), sample, hasUpload(call.args))
}

function outcomeOf(call: IncomingCall, error: RpcError | undefined, hasMostlyWaited: boolean): ServedSample['outcome'] {
  if (isCallersMistake(error)) return 'answered'
  if (error?.executed === 'no') return 'refused'
  const hasTimedOut = error?.code === 'DEADLINE_EXCEEDED' || (call.isCancelled() && call.remaining() < 1)
  // What a handler waited for before the first reader is unknown, so its failure is not attributed to it.
  const failed = call.waits === undefined ? 'passed-on' : 'failed'
  // A handler that has used up the time itself is at fault, even though its last call timed out too.
  if (hasTimedOut) return hasMostlyWaited ? 'passed-on' : failed
  if (error === undefined || call.isCancelled() || call.listedError !== undefined) return 'answered'
  return call.waits?.hasPassedOnError === true ? 'passed-on' : failed
}

/** Whether the duration of a call says nothing about its handler's speed, as for a returned stream or a long poll. */
function isOpenEnded(call: IncomingCall, ms: number): boolean {
  if (call.isUntimedStream(ms) || (!hasUpload(call.args) && call.args.some(isAsyncIterable))) return true
  return ms > LONG_POLL_MS && (call.watchesDrain || call.provided?.neverShed?.has(call.method) === true)
}

/** Returns the first failure among the results of a call to all instances. Middleware may have replaced the results. */
function firstFailure({ listed }: Call, results: unknown): unknown {
  if (!Array.isArray(results)) return undefined
  const errors = results.map((result: NodeResult | undefined) => (result?.ok === false ? result.error : undefined))
  return errors.find((error) => isFailure(error, listed))
}

export function partyOf(handler: IncomingCall | undefined): Party {
  if (handler === undefined) return PROCESS
  if (handler.service === EVENTS_SERVICE) return subscriberOf(handler.group)
  return isBuiltIn(handler.service) ? PROCESS : { kind: 'service', name: handler.service }
}

function subscriberOf(group: string | undefined): Party {
  return group === undefined || group === '' ? PROCESS : { kind: 'group', name: group }
}
