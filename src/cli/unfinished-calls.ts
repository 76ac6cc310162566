/**
 * Validates the unfinished calls that nodes report, sums them over the cluster, and decides whether a method is stuck.
 * Both `doctor` and the service map use this rule.
 */
import { splitBy } from '../base/group-by.ts'
import { type Party, TRAFFIC_ROWS_MAX } from '../node/diagnostics/traffic.ts'
import type { UnfinishedCalls } from '../node/diagnostics/unfinished-calls.ts'
import { parse } from './response-shape.ts'

/** A full method is stuck if nothing has finished for this long, and for this multiple of its slowest finished call. */
const STUCK_MS = 10_000
const STUCK_FACTOR = 10
/** Fewer successes, such as one warm-up call, do not show how long the calls of a method usually take. */
const SUCCESSES_MIN = 3

/** The unfinished calls of one method, consumer group or ungrouped pattern in the whole cluster. */
export interface UnfinishedSum extends Pick<UnfinishedCalls, 'kind' | 'name' | 'running' | 'oldestMs' | 'waiting'> {
  /** The empty string for a group or a pattern. */
  readonly method: string
  /** The code whose calls are waiting. */
  readonly callers: readonly { readonly node: string; readonly from: Party }[]
  /** Set if all slots of an instance are taken while callers wait, or while events are dropped. */
  readonly full: FullSlots | undefined
}

export interface FullSlots {
  readonly nodes: readonly string[]
  /** Those of `nodes` on which nothing has finished for too long. */
  readonly stuckNodes: readonly string[]
  /** Whether all of `nodes` are stuck, and every instance reports. Otherwise the waiting calls may still advance. */
  readonly isStuck: boolean
  readonly isServiceLimit: boolean
  /** The calls that wait for these slots. For the limit of a service, they include the calls of its other methods. */
  readonly waiting: number
  readonly dropped: number
  /** The time since a call started or finished on `nodes`. It is meaningful only if `isStuck` is true. */
  readonly quietMs: number
  readonly slowestMs: number | null
}

/** A row with the node that reported it. */
export type Unfinished = UnfinishedCalls & { readonly node: string }

const ROW_SHAPE = {
  kind: '',
  name: '',
  method: '',
  running: 0,
  busiestKeyCalls: null,
  oldestMs: null,
  waiting: 0,
  dropped: 0,
  quietMs: null,
  slowestMs: null,
  successes: null,
}

/** Drops invalid rows. Returns undefined if the value is not a list. */
export function tryParseUnfinished(value: unknown): UnfinishedCalls[] | undefined {
  if (!Array.isArray(value)) return undefined
  return value.slice(0, TRAFFIC_ROWS_MAX).flatMap((given): UnfinishedCalls | [] => {
    const row = parse(ROW_SHAPE, given)
    const kind = oneOf(row?.kind, 'service', 'group', 'pattern')
    if (row === undefined || kind === undefined) return []
    const party = parse({ kind: '', name: '' }, given.from)
    const partyKind = oneOf(party?.kind, 'service', 'group', 'process')
    const from = party && partyKind && { kind: partyKind, name: party.name }
    return { ...row, kind, from, fullLimit: oneOf(given.fullLimit, 'own', 'service') ?? null }
  })
}

/**
 * Returns the stuck methods first, then the full ones. `hasUnreported` says that the service or group of the rows
 * also runs on a node that sends no traffic, for example because it has too many readers. Such a node may be doing the
 * work, so nothing is known to be stuck.
 */
export function sumUnfinished(all: readonly Unfinished[], hasUnreported = false): UnfinishedSum[] {
  const rankOf = ({ full }: UnfinishedSum): number => (full === undefined ? 2 : Number(!full.isStuck))
  return splitBy(all, ({ kind, name }) => `${kind} ${name}`)
    .flatMap((rows) => sumByMethod(rows, rows[0].kind !== 'pattern' && hasUnreported))
    .sort((a, b) => rankOf(a) - rankOf(b))
}

/** Takes the rows of one service, group or pattern. */
function sumByMethod(all: readonly Unfinished[], hasUnreported: boolean): UnfinishedSum[] {
  const methodOf = ({ kind, method }: Unfinished): string => (kind === 'service' ? method : '')
  const slowest = new Map(
    splitBy(all, ({ method }) => method)
      .filter((rows) => rows.some(hasEnoughSuccesses))
      .map((rows) => [rows[0].method, maxOf(rows, 'slowestMs')]),
  )
  const isOverdue = ({ method, quietMs }: Unfinished): boolean =>
    quietMs !== null && quietMs >= Math.max(STUCK_MS, STUCK_FACTOR * (slowest.get(method) ?? Number.POSITIVE_INFINITY))
  // The limit of a service is not stuck while another of its methods may still free a slot.
  const advancing = new Set(all.filter((row) => row.quietMs !== null && !isOverdue(row)).map(({ node }) => node))
  const isStuck = (row: Unfinished): boolean => isOverdue(row) && (row.fullLimit === 'own' || !advancing.has(row.node))
  const allWaiting = sumOf(all, 'waiting')
  return splitBy(all, methodOf).map((rows) => {
    const fullRows = rows.filter(({ fullLimit }) => fullLimit !== null)
    const isServiceLimit = fullRows.some(({ fullLimit }) => fullLimit === 'service')
    const hasFreeMember = rows[0].kind === 'group' && nodesOf(rows).length > nodesOf(fullRows).length
    const full: FullSlots = {
      nodes: nodesOf(fullRows),
      stuckNodes: nodesOf(fullRows.filter(isStuck)),
      isStuck: !hasUnreported && fullRows.every(isStuck),
      isServiceLimit,
      waiting: isServiceLimit ? allWaiting : sumOf(rows, 'waiting'),
      dropped: hasFreeMember || hasUnreported ? 0 : sumOf(fullRows, 'dropped'),
      quietMs: fullRows.reduce((least, { quietMs }) => Math.min(least, quietMs ?? 0), Number.MAX_SAFE_INTEGER),
      slowestMs: maxOf(rows, 'slowestMs'),
    }
    return {
      kind: rows[0].kind,
      name: rows[0].name,
      method: methodOf(rows[0]),
      running: sumOf(rows, 'running'),
      oldestMs: maxOf(rows, 'oldestMs'),
      waiting: sumOf(rows, 'waiting'),
      callers: rows.flatMap(({ node, from }) => (from === undefined ? [] : { node, from })),
      full: fullRows.length > 0 && full.waiting + full.dropped > 0 ? full : undefined,
    }
  })
}

function hasEnoughSuccesses({ slowestMs, successes }: Unfinished): boolean {
  return slowestMs !== null && (successes ?? 0) >= SUCCESSES_MIN
}

function oneOf<const Value>(value: unknown, ...allowed: Value[]): Value | undefined {
  return allowed.find((each) => each === value)
}

function nodesOf(rows: readonly Unfinished[]): string[] {
  return [...new Set(rows.map(({ node }) => node))]
}

function sumOf(rows: readonly Unfinished[], name: 'running' | 'waiting' | 'dropped'): number {
  return rows.reduce((sum, row) => sum + row[name], 0)
}

function maxOf(rows: readonly Unfinished[], name: 'oldestMs' | 'slowestMs'): number | null {
  const values = rows.flatMap((row) => row[name] ?? [])
  return values.length === 0 ? null : Math.max(...values)
}
