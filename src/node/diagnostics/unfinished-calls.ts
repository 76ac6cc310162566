/**
 * Lists the calls that are running on this node or waiting for a concurrency slot, for the CLI. The list is computed on
 * demand, so it includes calls that began before the CLI connected. The field names are part of the wire protocol.
 */

import type { Clock } from '../../base/clock.ts'
import { addCount } from '../../base/counters.ts'
import { isBuiltIn } from '../../base/names.ts'
import type { Events } from '../../events/index.ts'
import { type IncomingCall, isAsyncIterable, isFull, type Rpc } from '../../rpc/index.ts'
import { type Party, TRAFFIC_ROWS_MAX } from './traffic.ts'
import { partyOf } from './traffic-meter.ts'

/** The unfinished calls of one method or subscriber on one node. Waiting calls have one row for each `from`. */
export interface UnfinishedCalls {
  /** `pattern` stands for a subscriber without a group. */
  readonly kind: 'service' | 'group' | 'pattern'
  readonly name: string
  /** For a group, the pattern of the running handlers. It is '' for waiting events, and for the kind `pattern`. */
  readonly method: string
  readonly running: number
  /** The most running calls that share an affinity key. A key may be personal data, so only this count is reported. */
  readonly busiestKeyCalls?: number | null
  readonly oldestMs: number | null
  /** The calls or events that are queued on this node. */
  readonly waiting: number
  /** The code on this node that made the waiting calls. Absent for events, and for calls queued at their callee. */
  readonly from?: Party | undefined
  /** The events that a full subscriber has refused since a handler last returned. Other members may have taken them. */
  readonly dropped: number
  /** The limit whose slots are all taken: that of the method or subscriber, or that of the whole service. */
  readonly fullLimit: 'own' | 'service' | null
  /** The time in which no call has started or finished. It is `null` if a running call may take any time. */
  readonly quietMs: number | null
  /** The slowest finished call since the service started, or `null` if no call has succeeded. */
  readonly slowestMs: number | null
  /** The number of successful calls. It is set together with `slowestMs`. */
  readonly successes?: number | null
}

interface UnfinishedSources {
  readonly clock: Clock
  readonly rpc: Pick<Rpc, 'incomingCalls' | 'calls'>
  readonly events: Pick<Events, 'groups'>
}

type Target = Pick<UnfinishedCalls, 'kind' | 'name' | 'method' | 'from'>
type Row = { -readonly [Name in keyof UnfinishedCalls]: UnfinishedCalls[Name] }
/** The running calls of each row, by the hash of their affinity key. */
type KeyCounts = Map<Row, Map<number, number>>

const NO_CALLS = { running: 0, oldestMs: null, waiting: 0, dropped: 0, fullLimit: null, quietMs: null, slowestMs: null }

/** Returns at most `TRAFFIC_ROWS_MAX` rows, with full limits and waiting calls first. */
export function unfinishedCalls({ clock, rpc, events }: UnfinishedSources): UnfinishedCalls[] {
  const now = clock.monotonicMs()
  const rows = new Map<string, Row>()
  const rowOf = (target: Target): Row => {
    const key = [target.kind, target.name, target.method, target.from?.kind, target.from?.name].join('\0')
    return rows.getOrInsertComputed(key, () => ({ ...target, ...NO_CALLS }))
  }
  const keyCounts: KeyCounts = new Map()
  for (const call of rpc.incomingCalls()) {
    if (call.group === undefined && isBuiltIn(call.service)) continue
    if (call.ticket.waiting?.slot !== undefined) rowOf(targetOf(call)).waiting++
    else if (call.provided !== undefined) {
      const row = rowOf(targetOf(call))
      addRunning(row, call, now)
      countKey(row, call, keyCounts)
    }
  }
  for (const { service, method, parent } of rpc.calls.queue.calls()) {
    if (!isBuiltIn(service)) rowOf({ kind: 'service', name: service, method, from: partyOf(parent) }).waiting++
  }
  // An idle member has a row too, which shows that the events that other members refuse are not lost.
  for (const { group, held, queued, running } of events.groups())
    if (held + queued > 0 || running === 0) rowOf({ kind: 'group', name: group, method: '' }).waiting += held + queued
  return [...rows.values()]
    .sort((a, b) => Number(b.fullLimit !== null) - Number(a.fullLimit !== null) || b.waiting - a.waiting)
    .slice(0, TRAFFIC_ROWS_MAX)
}

function targetOf({ service, method, group }: IncomingCall): Target {
  if (group === undefined) return { kind: 'service', name: service, method }
  return group === '' ? { kind: 'pattern', name: method, method: '' } : { kind: 'group', name: group, method }
}

function addRunning(row: Row, call: IncomingCall, now: number): void {
  const finished = call.finishedCalls
  const ageMs = now - (call.ticket.checkedAt ?? now)
  const quietMs = row.running++ === 0 ? ageMs : row.quietMs
  row.oldestMs = Math.max(row.oldestMs ?? 0, ageMs)
  row.fullLimit ??= fullLimitOf(call)
  if (finished === undefined) return
  row.quietMs = quietMs === null || mayTakeAnyTime(call) ? null : Math.min(quietMs, ageMs, now - finished.lastAt)
  if (finished.successes > 0) {
    row.slowestMs = Math.max(row.slowestMs ?? 0, finished.slowestMs)
    row.successes = Math.max(row.successes ?? 0, finished.successes)
  }
  row.dropped = Math.max(row.dropped, finished.refusedSince)
}

/** Streams and long polls do not count, because many readers of one key are normal. */
function countKey(row: Row, { keyHash, output, watchesDrain }: IncomingCall, keyCounts: KeyCounts): void {
  if (keyHash === undefined || output !== undefined || watchesDrain) return
  const counts = keyCounts.getOrInsertComputed(row, () => new Map())
  row.busiestKeyCalls = Math.max(row.busiestKeyCalls ?? 0, addCount(counts, keyHash, 1))
}

function fullLimitOf({ task, ticket, provided }: IncomingCall): Row['fullLimit'] {
  if (task !== undefined) return task.load.count === task.maxInFlight ? 'own' : null
  if (isFull(ticket.methodLoad?.capacity)) return 'own'
  return isFull(provided) ? 'service' : null
}

/** Whether the call is a stream that has sent an item, an upload, or a long poll. */
function mayTakeAnyTime({ hasSentItem, args, watchesDrain, provided, method }: IncomingCall): boolean {
  return hasSentItem || args.some(isAsyncIterable) || watchesDrain || provided?.neverShed?.has(method) === true
}
