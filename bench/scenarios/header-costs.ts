/**
 * Measures the CPU time that headers add to a remote call, in the caller and the callee together. The variants take
 * short turns in the same two processes, so that drift in the machine's speed affects them equally.
 */
import type { HeaderPath } from '../lib/protocol.js'
import { summarize } from '../lib/statistics.js'
import type { Worker } from '../lib/worker-process.js'

export interface HeaderVariant {
  readonly title: string
  readonly path: HeaderPath
  /** The same call without headers, and the highest acceptable ratio to its CPU time. */
  readonly baseline?: { readonly path: HeaderPath; readonly target: number }
}

export const HEADER_VARIANTS: readonly HeaderVariant[] = [
  { title: 'callCb, no headers', path: 'callCb' },
  { title: 'callCb, two headers', path: 'callCb with headers', baseline: { path: 'callCb', target: 1.2 } },
  { title: 'stub, no headers', path: 'stub' },
  { title: 'stub, two headers through $with', path: 'stub with headers', baseline: { path: 'stub', target: 1.4 } },
]
/** With many calls in flight, system calls are a small part of the cost, so they do not hide the cost of headers. */
export const HEADERS_IN_FLIGHT = 64
const CALLS_PER_TURN = 4_000

export interface HeaderCost {
  readonly variant: HeaderVariant
  /** The CPU time per call in microseconds. */
  readonly us: number
  /** The median of the ratios to the baseline's adjacent turn, if the variant has a baseline. */
  readonly ratio: number | undefined
}

export interface HeaderPair {
  readonly caller: Pick<Worker, 'request'>
  readonly callee: Pick<Worker, 'request'>
  /** A service that only the callee provides. */
  readonly service: string
}

/** Gives each variant `turns` turns, and returns the medians. */
export async function measureHeaderCosts(pair: HeaderPair, turns: number): Promise<HeaderCost[]> {
  const times = new Map(HEADER_VARIANTS.map(({ path }): [HeaderPath, number[]] => [path, []]))
  for (let turn = 0; turn < turns; turn++) {
    const order = turn % 2 === 0 ? HEADER_VARIANTS : HEADER_VARIANTS.toReversed()
    for (const { path } of order) times.get(path)?.push(await cpuPerCall(pair, path))
  }
  return HEADER_VARIANTS.map((variant) => {
    const own = times.get(variant.path) ?? []
    const ratios = variant.baseline && times.get(variant.baseline.path)?.map((us, turn) => (own[turn] ?? 0) / us)
    return { variant, us: summarize(own).median, ratio: ratios && summarize(ratios).median }
  })
}

async function cpuPerCall({ caller, callee, service }: HeaderPair, path: HeaderPath): Promise<number> {
  const cpuUs = async (): Promise<number> => (await caller.request('cpuUs')) + (await callee.request('cpuUs'))
  const before = await cpuUs()
  await caller.request('headerLoad', { service, path, calls: CALLS_PER_TURN, inFlight: HEADERS_IN_FLIGHT })
  return ((await cpuUs()) - before) / CALLS_PER_TURN
}
