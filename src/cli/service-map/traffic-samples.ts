/**
 * Validates the traffic that a node reports, converts it to a compact form, and limits how much of it is kept. Invalid
 * rows are counted and dropped.
 */

import { type GroupBacklog, type Party, TRAFFIC_ROWS_MAX } from '../../node/diagnostics/traffic.ts'
import type { UnfinishedCalls } from '../../node/diagnostics/unfinished-calls.ts'
import { clipResponseText } from '../response-shape.ts'

/** The fields have the meaning that they have in `ServedTraffic` and `EdgeTraffic`, but durations include uploads. */
export interface TrafficRow {
  /** The caller. It is undefined in a row of the node that handled the calls. */
  readonly from: Party | undefined
  readonly to: Party
  readonly method: string
  readonly count: number
  readonly failed: number
  readonly passedOn: number
  readonly refused: number
  readonly code?: string | undefined
  readonly latency: FlatDurations
  readonly own: FlatDurations
  /** Present if the durations include uploads. */
  readonly withoutUploads?: Pick<TrafficRow, 'latency' | 'own'>
  readonly inFlight?: number | undefined
}

interface FlatDurations {
  readonly sumMs: number
  /** The index and the count of each bucket, in turn. Pairs would take four times the memory. */
  readonly buckets: readonly number[]
}

export interface TrafficSample {
  readonly forMs: number
  readonly rows: readonly TrafficRow[]
  readonly groups: readonly Backlog[]
  /** Undefined if the reader has not passed them, or if the node's list is malformed. */
  readonly unfinished?: readonly UnfinishedCalls[] | undefined
  /** Whether the node or this process left something out. */
  readonly isTruncated: boolean
  /** The approximate memory that the sample takes. */
  readonly bytes: number
}

type Backlog = Pick<GroupBacklog, 'group' | 'members' | 'held' | 'heldWithoutMember' | 'queued' | 'problem'>

/** One or two calls that failed or were slow, and were the latest calls of their method on a node. */
export interface Trial {
  readonly row: TrafficRow
  readonly at: number
}

export const TRAFFIC_WINDOW_MS = 10_000
/** A one-off verdict takes this many samples of a second, because one second has too few calls. */
export const TRAFFIC_SAMPLES = 3
/** The approximate memory for the traffic of all nodes. Each node gets an equal share. */
export const TRAFFIC_BYTES_MAX: number = 64 * 2 ** 20

const SAMPLES_MAX = 10
const TRIALS_MAX = 4
const TRIAL_MS = 45_000
const TRIAL_SLOW_MS = 100
const NAME_LENGTH_MAX = 255
const BUCKETS_MAX = 256
const COUNT_MAX = 1e9
const MS_MAX = 1e15
const ROW_BYTES = 400
const NO_DURATIONS: FlatDurations = { sumMs: 0, buckets: [] }

/**
 * Returns undefined if the value is not traffic. If the sample exceeds `bytesMax`, it keeps the largest backlogs, then
 * the unfinished calls, and then the rows with the most failures and the most time.
 */
export function tryParseTraffic(
  value: unknown,
  bytesMax: number,
  unfinished?: readonly UnfinishedCalls[],
): TrafficSample | undefined {
  const { forMs, served, edges, groups, omitted } = fieldsOf(value)
  if (!isMs(forMs) || forMs < 1 || !Array.isArray(served) || !Array.isArray(edges) || !Array.isArray(groups))
    return undefined
  const rows = [
    ...served.slice(0, TRAFFIC_ROWS_MAX).flatMap((row) => tryParseRow(fieldsOf(row), false) ?? []),
    ...edges.slice(0, TRAFFIC_ROWS_MAX).flatMap((row) => tryParseRow(fieldsOf(row), true) ?? []),
  ].sort((a, b) => b.failed + b.refused - a.failed - a.refused || b.latency.sumMs - a.latency.sumMs)
  const backlogs = groups.slice(0, TRAFFIC_ROWS_MAX).flatMap((group) => tryParseBacklog(fieldsOf(group)) ?? [])
  let bytes = 0
  const fits = (size: number): boolean => {
    if (bytes + size > bytesMax) return false
    bytes += size
    return true
  }
  const keptGroups = backlogs.filter(({ group, problem = '' }) => fits(ROW_BYTES / 4 + 2 * (group + problem).length))
  const keptUnfinished = unfinished?.filter(({ name, method, from }) =>
    fits(ROW_BYTES / 2 + 2 * (name + method + (from?.name ?? '')).length),
  )
  const keptRows = rows.filter((row) => fits(bytesOf(row)))
  const isTruncated =
    omitted !== 0 ||
    keptUnfinished?.length !== unfinished?.length ||
    keptRows.length + keptGroups.length < served.length + edges.length + groups.length
  return { forMs, rows: keptRows, groups: keptGroups, unfinished: keptUnfinished, isTruncated, bytes }
}

/** Returns the newest samples that fit into `bytesMax`, so that a very large cluster gets a shorter window. */
export function newestWithin<Sample extends TrafficSample>(samples: readonly Sample[], bytesMax: number): Sample[] {
  const kept = samples.slice(-SAMPLES_MAX)
  while (kept.reduce((sum, { bytes }) => sum + bytes, 0) > bytesMax) kept.shift()
  return kept
}

/**
 * Returns the rows that may be trial calls, after a new sample. Callers avoid an instance that fails or is slow, and
 * send it a trial call only every 30 s. Its latest calls must therefore be remembered for longer than the window.
 */
export function updateTrials(trials: readonly Trial[], rows: readonly TrafficRow[], now: number): Trial[] {
  const served = rows.filter(({ from, to, count }) => from === undefined && to.kind === 'service' && count > 0)
  const isCurrent = ({ row, at }: Trial): boolean =>
    now - at < TRIAL_MS && !served.some(({ to, method }) => to.name === row.to.name && method === row.method)
  const added = served.filter(isBadTrial).map((row) => ({ row, at: now }))
  return [...added, ...trials.filter(isCurrent)].slice(0, TRIALS_MAX)
}

function isBadTrial({ count, failed, passedOn, latency, own }: TrafficRow): boolean {
  const isSmall = count <= 2 && latency.buckets.length + own.buckets.length <= 4 * count
  return isSmall && (failed - passedOn === count || own.sumMs / count >= TRIAL_SLOW_MS)
}

function bytesOf({ from, to, method, latency, own, withoutUploads }: TrafficRow): number {
  const characters = (from?.name.length ?? 0) + to.name.length + method.length
  return ROW_BYTES + 2 * characters + (withoutUploads ? 16 : 8) * (latency.buckets.length + own.buckets.length)
}

function tryParseRow(fields: Fields, isEdge: boolean): TrafficRow | undefined {
  const { method, count, failed } = fields
  const { passedOn, refused } = isEdge ? { passedOn: 0, refused: 0 } : fields
  const from = isEdge ? tryParseParty(fields['from']) : undefined
  const to = tryParseParty(fields[isEdge ? 'to' : 'by'])
  const latency = tryParseDurations(fields['latency'])
  const own = isEdge ? NO_DURATIONS : tryParseDurations(fields['own'])
  if (to === undefined || (isEdge && from === undefined) || latency === undefined || own === undefined) return undefined
  if (!isName(method) || !isCount(count) || !isCount(failed) || !isCount(passedOn) || !isCount(refused))
    return undefined
  if (failed > count || passedOn > failed) return undefined
  const code = isName(fields['code']) && /^[A-Z_]{1,32}$/.test(fields['code']) ? fields['code'] : undefined
  const inFlight = isCount(fields['inFlight']) ? fields['inFlight'] : undefined
  const row = { from, to, method, count, failed, passedOn, refused, code, latency, own, inFlight }
  return isEdge ? row : withUploads(row, fieldsOf(fields['uploads']))
}

function withUploads(row: TrafficRow, uploads: Fields): TrafficRow {
  const [latency, own] = [tryParseDurations(uploads['latency']), tryParseDurations(uploads['own'])]
  if (latency === undefined || own === undefined) return row
  const withoutUploads = { latency: row.latency, own: row.own }
  return { ...row, latency: concat(row.latency, latency), own: concat(row.own, own), withoutUploads }
}

function concat(a: FlatDurations, b: FlatDurations): FlatDurations {
  return { sumMs: a.sumMs + b.sumMs, buckets: a.buckets.concat(b.buckets) }
}

function tryParseParty(value: unknown): Party | undefined {
  const { kind, name } = fieldsOf(value)
  if (kind === 'process') return { kind, name: '' }
  return (kind === 'service' || kind === 'group') && isName(name) ? { kind, name } : undefined
}

function tryParseDurations(value: unknown): FlatDurations | undefined {
  const { sumMs, buckets } = fieldsOf(value)
  if (!isMs(sumMs) || !Array.isArray(buckets) || buckets.length > BUCKETS_MAX) return undefined
  const isBucket = (pair: unknown): boolean => Array.isArray(pair) && pair.length === 2 && pair.every(isCount)
  return buckets.every(isBucket) ? { sumMs, buckets: buckets.flat() } : undefined
}

function tryParseBacklog({ group, members, held, heldWithoutMember, queued, problem }: Fields): Backlog | undefined {
  const isValid = isName(group) && isCount(members) && isCount(held) && isCount(heldWithoutMember) && isCount(queued)
  if (!isValid) return undefined
  const backlog = { group, members, held, heldWithoutMember, queued }
  return typeof problem === 'string' ? { ...backlog, problem: clipResponseText(problem) } : backlog
}

type Fields = Readonly<Record<string, unknown>>

function fieldsOf(value: unknown): Fields {
  return typeof value === 'object' && value !== null ? (value as Fields) : {}
}

function isName(value: unknown): value is string {
  return typeof value === 'string' && value.length > 0 && value.length <= NAME_LENGTH_MAX
}

function isCount(value: unknown): value is number {
  return typeof value === 'number' && Number.isInteger(value) && value >= 0 && value <= COUNT_MAX
}

function isMs(value: unknown): value is number {
  return typeof value === 'number' && value >= 0 && value <= MS_MAX
}
