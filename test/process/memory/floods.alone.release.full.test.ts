/**
 * Gives processes with a heap limit of 256 MiB ten times the load that fills their memory budget, while a dependency is
 * down. A request to a process that has died rejects, so each test also shows that every process has survived.
 */
import { request } from 'node:http'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { type ManagedProcess, ProcessOwner } from '../../../harness/process.ts'
import type { Flood, FloodReport, FloodRequests } from '../../support/observability/flood-program.ts'
import { until } from '../../support/until.ts'

type Process = ManagedProcess<FloodRequests>

const BUDGET_BYTES = 155 * 2 ** 20
const LIMIT_MS = 300_000
const STATE_BYTES = 40_000
/** The memory of a waiting call or event without its data. */
const OVERHEAD_BYTES = 3_500

const owner = new ProcessOwner()
let program: string
beforeAll(async () => {
  program = await owner.bundle('test/support/observability/flood-program.ts')
})
afterAll(() => owner.stop())

const tenfold = (bytes: number): number => Math.ceil((10 * BUDGET_BYTES) / (bytes + OVERHEAD_BYTES))
const isFull = ({ budgetUsed }: FloodReport): boolean => budgetUsed > 0.95
const total = (endings: FloodReport['endings']): number => Object.values(endings).reduce((sum, each) => sum + each, 0)

async function startProcesses(where: string): Promise<{ source: Process; provider: Process; port: number }> {
  const fork = (name: string): Process => {
    const started = owner.fork<FloodRequests>(program, { name, execArgv: ['--max-old-space-size=256'] })
    onTestFinished(async () => void (await started.kill()))
    return started
  }
  const provider = fork('provider')
  const address = await provider.request('start', [])
  const port = await provider.request('serve', STATE_BYTES)
  if (where === 'local') return { source: provider, provider, port }
  const source = fork('source')
  await source.request('start', [address])
  await source.request('waitForProvider')
  return { source, provider, port }
}

/** Resolves with the report of a process as soon as it meets the condition. */
async function reportWhen(of: Process, what: string, isMet: (report: FloodReport) => boolean): Promise<FloodReport> {
  await until(what, async () => isMet(await of.request('report')), { within: LIMIT_MS / 2 })
  return of.request('report')
}

/** Runs a flood, calls another method during the flood, and ends the outage. Returns both reports at the end. */
async function meet(where: string, flood: Flood) {
  const { source, provider } = await startProcesses(where)
  await source.requestWithin(LIMIT_MS, 'flood', flood)
  if (flood.kind === 'calls') await reportWhen(flood.bytes > 1_024 ? provider : source, 'a budget is full', isFull)
  expect(await source.request('callOtherMethod')).toBe(2_000)
  for (const each of [source, provider]) await each.request('recover')
  await reportWhen(source, 'every operation has answered', ({ endings }) => total(endings) === flood.count)
  const isIdle = ({ budgetUsed, held }: FloodReport): boolean => budgetUsed === 0 && held === 0
  const sent = await reportWhen(source, 'the source has released its memory', isIdle)
  const served = await reportWhen(provider, 'the provider has released its memory', isIdle)
  const { ok = 0, ...failures } = sent.endings
  return { ok, failures, sent, served }
}

const SIZES = [
  { where: 'remote', bytes: 500_000, batch: 10 },
  { where: 'local', bytes: 500_000, batch: 10 },
  { where: 'remote', bytes: 100, batch: 500 },
  { where: 'local', bytes: 100, batch: 500 },
]

it.each(SIZES)(
  '$where calls of $bytes bytes all end, and no refused call runs',
  async ({ where, bytes, batch }) => {
    const { ok, failures, served } = await meet(where, { kind: 'calls', count: tenfold(bytes), bytes, batch })
    const { OVERLOADED: _, DEADLINE_EXCEEDED: late = 0, ...others } = failures
    expect(others).toEqual({})
    expect(served.handled).toBeGreaterThanOrEqual(Math.max(ok, 250))
    expect(served.handled).toBeLessThanOrEqual(ok + late)
  },
  LIMIT_MS,
)

it.each(SIZES)(
  'unawaited $where events of $bytes bytes are handled, rejected or reported as lost',
  async ({ where, bytes, batch }) => {
    const { ok, failures, sent, served } = await meet(where, { kind: 'events', count: tenfold(bytes), bytes, batch })
    expect(Object.keys(failures).filter((code) => code !== 'OVERLOADED')).toEqual([])
    expect(served.handled).toBeGreaterThan(250)
    expect(served.handled).toBeLessThan(tenfold(bytes))
    // A delivery that has timed out counts as lost, although its subscriber may still get the event.
    expect(sent.lost).toBeGreaterThanOrEqual(ok - served.handled)
  },
  LIMIT_MS,
)

it(
  'each accepted event of a failing group reaches a dead-letter hook that hangs, and the others are rejected',
  async () => {
    const flood = { kind: 'failing events', count: tenfold(200_000), bytes: 200_000, batch: 1 } as const
    const { ok, failures, sent } = await meet('remote', flood)
    expect(Object.keys(failures)).toEqual(['OVERLOADED'])
    expect(ok).toBeGreaterThan(250)
    expect([sent.handled, sent.lost]).toEqual([ok, ok])
  },
  LIMIT_MS,
)

it(
  'reads of many large keys all succeed',
  async () => {
    const count = tenfold(STATE_BYTES)
    const { ok, served } = await meet('remote', { kind: 'reads', count, bytes: 0, batch: 500 })
    expect(ok).toBe(count)
    expect(served.keys).toBeGreaterThan(1_000)
    expect(served.keys).toBeLessThan(4_000)
  },
  LIMIT_MS,
)

it(
  'request bodies get their result or status 503, and another route keeps answering',
  async () => {
    const { provider, port } = await startProcesses('local')
    /** `onSent` is called when the whole body is sent, or the request has been answered. */
    const post = (path: string, body: string, onSent = (): void => {}): Promise<number> =>
      new Promise((resolve, reject) => {
        const headers = { 'content-type': 'application/json' }
        const sent = request({ host: '127.0.0.1', port, path, method: 'POST', headers }, (response) => {
          onSent()
          resolve(response.resume().statusCode ?? 0)
        })
        sent.on('error', reject).end(body, onSent)
      })
    const body = JSON.stringify({ text: 'd'.repeat(500_000) })
    const responses: Promise<number>[] = []
    while (responses.length < tenfold(500_000))
      await new Promise<void>((onSent, reject) => {
        const response = post('/documents', body, onSent)
        responses.push(response)
        response.catch(reject)
      })
    expect((await provider.request('report')).budgetUsed).toBeGreaterThan(0.9)
    expect(await post('/sizes', JSON.stringify({ text: 'd'.repeat(2_000) }))).toBe(200)
    await provider.request('recover')
    const statuses = await Promise.all(responses)
    const { handled } = await reportWhen(provider, 'the memory is released', ({ budgetUsed }) => budgetUsed === 0)
    expect([...new Set(statuses)].sort()).toEqual([200, 503])
    expect(statuses.filter((status) => status === 200)).toHaveLength(handled)
  },
  LIMIT_MS,
)
