/**
 * Without a method, the `bench` command measures the latency and throughput of calls to each node. It calls a method that does not exist,
 * so the request makes a full round trip without running application code. The number of calls is bounded.
 */

import { systemClock } from '../../base/clock.ts'
import { isRpcError } from '../../base/errors.ts'
import { NODE_MODULE } from '../../base/names.ts'
import type { ClusterClient } from '../../client/cluster-client.ts'
import { Percentiles } from '../../node/diagnostics/percentiles.ts'
import type { Environment } from '../../node/options/environment.ts'
import { PROBE_METHOD, type Rpc } from '../../rpc/index.ts'
import { CliError } from '../cli-error.ts'
import { measureJoin } from '../load/convergence.ts'
import type { Screen } from '../screen.ts'
import type { Settings } from '../settings.ts'
import { formatTable, jsonLine, printTable } from '../text.ts'

interface BenchSettings extends Settings {
  /** With `--join`, the environment of the node that joins. */
  readonly joinEnv: Environment | undefined
  /** The number of sequential calls to each node. As many concurrent calls follow. */
  readonly calls: number
}

interface Measurement {
  readonly node: string
  /** The latency of the first call, which includes opening the connection. */
  readonly firstMs?: number | undefined
  readonly p50Ms?: number | undefined
  readonly p99Ms?: number | undefined
  /** The throughput with `IN_FLIGHT` concurrent calls. It is absent if there are fewer calls, or if one fails. */
  readonly callsPerSecond?: number | undefined
  /** The code of the first failure. A failure ends the measurement for this node. */
  readonly error?: string
}

export const IN_FLIGHT = 64
const EXPECTED_CODES: ReadonlySet<string> = new Set(['NO_METHOD', 'NOT_PROVIDED'])

/** Throws a CliError if a node cannot be called. */
export async function bench(client: ClusterClient, screen: Screen, settings: BenchSettings): Promise<void> {
  const rpc = await client.rpc()
  const measured: Measurement[] = []
  for (const { name } of client.live) {
    if (screen.signal.aborted) break
    measured.push(await measureCalls(rpc.calls, name, { ...settings, signal: screen.signal }))
  }
  const { joinEnv } = settings
  const failed = measured.filter(({ error }) => error !== undefined)
  const skipsJoin = joinEnv === undefined || screen.signal.aborted || failed.length > 0
  const convergence = skipsJoin ? {} : await measureJoin(client, settings, joinEnv, screen.signal)
  const summary = { ...summarize(measured), ...convergence }
  if (settings.json) screen.print(jsonLine({ calls: settings.calls, nodes: measured, summary }))
  else {
    const rows = measured.map(({ node, firstMs, p50Ms, p99Ms, error }) => [
      node,
      ...[firstMs, p50Ms, p99Ms].map((ms) => ms?.toFixed(3) ?? ''),
      error ?? 'ok',
    ])
    printTable(screen, [['NODE', 'FIRSTms', 'P50ms', 'P99ms', 'RESULT'], ...rows], screen.columns())
    screen.note(`${settings.calls} calls to each node, one at a time; the first call includes the time to connect`)
    for (const line of describe(summary, client.live.length)) screen.note(line)
  }
  if (failed.length > 0)
    throw new CliError(
      'failed',
      `${failed.length} of ${measured.length} nodes cannot be called; to find the cause, ${settings.suggest('doctor')}`,
    )
}

/** The medians over the nodes that answered. */
interface Summary extends Pick<Measurement, 'p50Ms' | 'p99Ms' | 'callsPerSecond'> {
  readonly answered: number
  readonly joinMs?: number
  readonly leaveMs?: number
}

function summarize(measured: readonly Measurement[]): Summary {
  const medianOf = (field: 'p50Ms' | 'p99Ms' | 'callsPerSecond'): number | undefined => {
    const values = measured.flatMap((measurement) => measurement[field] ?? []).sort((a, b) => a - b)
    return values[Math.floor(values.length / 2)]
  }
  const answered = measured.filter(({ firstMs }) => firstMs !== undefined).length
  return { answered, p50Ms: medianOf('p50Ms'), p99Ms: medianOf('p99Ms'), callsPerSecond: medianOf('callsPerSecond') }
}

function describe({ answered, p50Ms, p99Ms, callsPerSecond, joinMs, leaveMs }: Summary, nodes: number): string[] {
  const show = (value: number | undefined, digits: number, unit: string): string =>
    value === undefined ? 'not measured' : `${value.toFixed(digits)} ${unit}`
  const lines = formatTable([
    ['Latency, median', show(p50Ms, 3, 'ms')],
    ['Latency, p99', show(p99Ms, 3, 'ms')],
    [`Throughput, ${IN_FLIGHT} calls in flight`, show(callsPerSecond, 0, 'calls/s')],
    [
      'Convergence after a join',
      joinMs === undefined ? 'not measured; it needs --join and nodes that answer' : show(joinMs, 0, 'ms'),
    ],
    ['Convergence after a leave', show(leaveMs, 0, 'ms')],
  ])
  return [
    '',
    `Summary: ${answered} of ${nodes} nodes answered. Latency and throughput are the medians over those nodes.`,
    ...lines,
  ]
}

/** Measures sequential calls to one node, and then concurrent calls. An aborted signal ends the measurement early. */
export async function measureCalls(
  caller: Pick<Rpc['calls'], 'callCb'>,
  node: string,
  { calls, timeoutMs, signal }: Pick<BenchSettings, 'calls' | 'timeoutMs'> & { readonly signal: AbortSignal },
): Promise<Measurement> {
  const call = (): Promise<string> =>
    errorCodeOf(caller.callCb(NODE_MODULE, PROBE_METHOD, [], { nodes: [node], timeout: timeoutMs }))
  const times = new Percentiles()
  let firstMs: number | undefined
  for (let made = 0; made < calls && !signal.aborted; made++) {
    const startedAt = systemClock.monotonicMs()
    const code = await call()
    if (!EXPECTED_CODES.has(code)) return { node, error: code }
    const ms = systemClock.monotonicMs() - startedAt
    if (firstMs === undefined) firstMs = ms
    else times.add(ms)
  }
  const callsPerSecond = await measureThroughput(call, calls, signal)
  return { node, firstMs, p50Ms: times.quantile(0.5), p99Ms: times.quantile(0.99), callsPerSecond }
}

async function measureThroughput(
  call: () => Promise<string>,
  calls: number,
  signal: AbortSignal,
): Promise<number | undefined> {
  if (calls < IN_FLIGHT) return undefined
  let left = calls
  let isValid = true
  const loop = async (): Promise<void> => {
    while (isValid && left-- > 0) {
      if (signal.aborted || !EXPECTED_CODES.has(await call())) isValid = false
    }
  }
  const startedAt = systemClock.monotonicMs()
  await Promise.all(Array.from({ length: IN_FLIGHT }, loop))
  return isValid ? (1_000 * calls) / (systemClock.monotonicMs() - startedAt) : undefined
}

async function errorCodeOf(call: Promise<unknown>): Promise<string> {
  try {
    await call
    return 'ANSWERED'
  } catch (error) {
    if (isRpcError(error)) return error.code
    throw error
  }
}
