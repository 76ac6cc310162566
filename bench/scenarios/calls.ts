/**
 * Measures calls between real processes: closed loops, failover from an instance that has just failed, and open loops
 * during faults. Every round runs all closed loops, so that drift in the machine's speed affects them equally.
 */
import { type ClusterParts, ProcessCluster } from '../lib/cluster.ts'
import type { CallShape, ClosedLoad, Latencies, SingleCall } from '../lib/protocol.ts'
import type { Worker } from '../lib/worker-process.ts'

export interface CallsOptions {
  readonly rounds: number
  readonly failovers: number
  readonly durationMs: number
  readonly warmupMs: number
  /** The length of one open-loop window. There is one window per round. */
  readonly windowMs: number
  readonly isOverBudget: () => boolean
}

export interface CallsSink {
  readonly step: (what: string) => void
  readonly attempt: (what: string, part: () => Promise<void>) => Promise<void>
  readonly closed: (row: ClosedRow, latencies: Latencies) => void
  readonly single: (row: string, call: SingleCall) => void
  readonly open: (row: string, latencies: Latencies) => void
}

export interface ClosedRow {
  readonly title: string
  readonly table: 'paths' | 'in flight' | 'payloads'
  readonly to:
    | 'itself'
    | 'itself, measured'
    | 'another'
    | 'another, measured'
    | 'another, TLS'
    | 'a refusing one first'
    | 'all'
  readonly inFlight: number
  readonly what: CallShape
  readonly beside?: NonNullable<ClosedLoad['background']>
}

const SMALL: CallShape = { kind: 'small' }
export const ALL_NODES = 8
const IN_FLIGHT = [1, 4, 16, 64, 256, 1_024]
const PAYLOAD_KIB = [1, 16, 64, 256, 1_024, 4_096]

function path(title: string, to: ClosedRow['to'], more: Partial<ClosedRow> = {}): ClosedRow {
  return { title, table: 'paths', to, inFlight: 1, what: SMALL, ...more }
}

export const CLOSED_ROWS: readonly ClosedRow[] = [
  path('local', 'itself'),
  path('local, with metrics', 'itself, measured'),
  path('remote', 'another'),
  path('remote, with metrics', 'another, measured'),
  path('remote, TLS by keys', 'another, TLS'),
  path('remote, first candidate refuses', 'a refusing one first'),
  path(`callAll over ${ALL_NODES} nodes`, 'all', { what: { kind: 'all' } }),
  path('remote, beside a 64 MiB stream', 'another', { beside: 'stream' }),
  path('remote, beside 16 MiB values', 'another', { beside: 'values' }),
  path('stream of 1,000 x 64 B', 'another', { what: { kind: 'stream', items: 1_000, bytes: 64 } }),
  path('stream of 64 x 64 KiB', 'another', { what: { kind: 'stream', items: 64, bytes: 65_536 } }),
  ...IN_FLIGHT.map((inFlight): ClosedRow => path(`${inFlight}`, 'another', { table: 'in flight', inFlight })),
  ...PAYLOAD_KIB.map((kib): ClosedRow => {
    return path(`${kib} KiB`, 'another', { table: 'payloads', what: { kind: 'bytes', bytes: kib * 1_024 } })
  }),
]

/** Calls per second in the open loops, far below the capacity of the path. */
export const OPEN_RATE = 500
const CHURN_CALLEES = 4
const BLOCK = { blockedMs: 100, periodMs: 500 }

export async function runCalls(parts: ClusterParts, options: CallsOptions, sink: CallsSink): Promise<void> {
  const cluster = new ProcessCluster(parts)
  const encrypted = new ProcessCluster({ ...parts, keys: [Buffer.alloc(32, 7).toString('base64')] })
  try {
    sink.step('start of the processes')
    const workers = await startWorkers(cluster, encrypted)
    await closedLoops(workers, options, sink)
    await sink.attempt('failover', () => failover(cluster, workers, options, sink))
    await sink.attempt('open loops', () => openLoops(cluster, workers, options, sink))
  } finally {
    await Promise.all([cluster.stop(), encrypted.stop()])
  }
}

interface Workers {
  readonly caller: Worker
  readonly callee: Worker
  readonly refuser: Worker
  readonly encrypted: { readonly caller: Worker; readonly callee: Worker }
  /** A pair of nodes with metrics enabled. */
  readonly measured: { readonly caller: Worker; readonly callee: Worker }
}

async function startWorkers(cluster: ProcessCluster, encrypted: ProcessCluster): Promise<Workers> {
  const one = async (of: ProcessCluster, ...services: string[]): Promise<Worker> =>
    (await of.add({ servicesOf: () => services })).worker
  const callee = await one(cluster, 'remote', 'all', 'calm')
  const refuser = await one(cluster, 'remote', 'all')
  const others = Array.from({ length: ALL_NODES - 2 }, () => one(cluster, 'all'))
  const caller = await one(cluster, 'local')
  await Promise.all(others)
  await refuser.request('service', 'pause', 'remote')
  const measured = { callee: await one(cluster, 'measured'), caller: await one(cluster, 'local-measured') }
  await Promise.all([measured.callee.request('enableMetrics'), measured.caller.request('enableMetrics')])
  const safe = { callee: await one(encrypted, 'remote'), caller: await one(encrypted) }
  const seen = [
    caller.request('waitForInstances', 'all', ALL_NODES),
    caller.request('waitForInstances', 'remote', 1),
    caller.request('waitForInstances', 'calm', 1),
    safe.caller.request('waitForInstances', 'remote', 1),
    measured.caller.request('waitForInstances', 'measured', 1),
  ]
  if ((await Promise.all(seen)).includes(false)) throw new Error('the caller does not see the services')
  return { caller, callee, refuser, encrypted: safe, measured }
}

async function closedLoops(workers: Workers, options: CallsOptions, sink: CallsSink): Promise<void> {
  const { durationMs, warmupMs } = options
  for (let round = 0; round < options.rounds && (round === 0 || !options.isOverBudget()); round++) {
    for (const row of CLOSED_ROWS) {
      sink.step(`${row.table}: ${row.title}`)
      const { to, inFlight, what, beside } = row
      const { caller } =
        to === 'another, TLS' ? workers.encrypted : to.endsWith('measured') ? workers.measured : workers
      const load: ClosedLoad = {
        what,
        inFlight,
        durationMs,
        warmupMs,
        ...addressOf(workers, to),
        ...(beside === undefined ? {} : { background: beside }),
      }
      await sink.attempt(row.title, async () => sink.closed(row, await caller.request('closedLoad', load)))
    }
  }
}

function addressOf(
  { caller, callee, refuser, encrypted, measured }: Workers,
  to: ClosedRow['to'],
): Pick<ClosedLoad, 'service' | 'nodes'> {
  switch (to) {
    case 'itself':
      return { service: 'local', nodes: [caller.name] }
    case 'itself, measured':
      return { service: 'local-measured', nodes: [measured.caller.name] }
    case 'another, measured':
      return { service: 'measured', nodes: [measured.callee.name] }
    case 'another':
      return { service: 'remote', nodes: [callee.name] }
    case 'another, TLS':
      return { service: 'remote', nodes: [encrypted.callee.name] }
    case 'a refusing one first':
      return { service: 'remote', nodes: [refuser.name, callee.name] }
    case 'all':
      return { service: 'all' }
  }
}

/**
 * Each repeat uses a new victim, because what the caller has learned about one instance would speed up the next
 * failover. The victim is called once first, so that a connection exists.
 */
async function failover(
  cluster: ProcessCluster,
  workers: Workers,
  { failovers, isOverBudget }: CallsOptions,
  sink: CallsSink,
): Promise<void> {
  const { caller, callee } = workers
  for (let round = 0; round < failovers && (round === 0 || !isOverBudget()); round++) {
    for (const how of ['dead', 'frozen'] as const) {
      sink.step(`failover: first candidate ${how}`)
      const { worker: victim } = await cluster.add({ servicesOf: () => ['remote'] })
      if (!(await caller.request('waitForInstances', 'remote', 2)))
        throw new Error('the caller does not see the victim')
      await caller.request('callOnce', 'remote', [victim.name])
      if (how === 'dead') victim.kill()
      else await victim.freeze()
      const nodes = [victim.name, callee.name]
      sink.single(`first candidate is ${how}: first call`, await caller.request('callOnce', 'remote', nodes))
      sink.single(`first candidate is ${how}: next call`, await caller.request('callOnce', 'remote', nodes))
      victim.kill()
      cluster.forget(victim)
    }
  }
}

async function openLoops(
  cluster: ProcessCluster,
  workers: Workers,
  options: CallsOptions,
  sink: CallsSink,
): Promise<void> {
  const { caller, callee } = workers
  const { rounds, windowMs } = options
  const load = { perSecond: OPEN_RATE, windowMs, durationMs: rounds * windowMs, idempotent: true, timeoutMs: 10_000 }
  const run = async (row: string, service: string): Promise<void> => {
    for (const window of await caller.request('openLoad', { ...load, service })) sink.open(row, window)
  }
  sink.step('open loop: nothing happens')
  await run('nothing happens', 'calm')
  sink.step('open loop: the callee is blocked now and then')
  await callee.request('block', BLOCK.blockedMs, BLOCK.periodMs)
  await run(`the callee is blocked ${BLOCK.blockedMs} ms in ${BLOCK.periodMs}`, 'calm')
  await callee.request('block', 0, 0)
  sink.step('open loop: a callee is killed now and then')
  await churn(cluster, caller, windowMs, () =>
    run(`one of ${CHURN_CALLEES} callees killed every ${windowMs / 1_000} s`, 'churn'),
  )
}

/** Kills one callee in the middle of each window, and starts a replacement. */
async function churn(
  cluster: ProcessCluster,
  caller: Worker,
  windowMs: number,
  run: () => Promise<void>,
): Promise<void> {
  const start = async (): Promise<Worker> => (await cluster.add({ servicesOf: () => ['churn'] })).worker
  const callees = await Promise.all(Array.from({ length: CHURN_CALLEES }, start))
  if (!(await caller.request('waitForInstances', 'churn', CHURN_CALLEES)))
    throw new Error('the caller does not see the callees')
  let replaced: Promise<unknown> = Promise.resolve()
  const killOne = (): void => {
    const victim = callees.shift()
    victim?.kill()
    if (victim !== undefined) cluster.forget(victim)
    replaced = start().then((worker) => callees.push(worker))
  }
  let timer = setTimeout(function next() {
    killOne()
    timer = setTimeout(next, windowMs)
  }, windowMs / 2)
  try {
    await run()
  } finally {
    clearTimeout(timer)
    await replaced
  }
}
