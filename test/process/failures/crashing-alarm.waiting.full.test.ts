/**
 * Three processes on PostgreSQL run under a supervisor, and the alarm of one key crashes each process that runs it.
 * The traffic lasts until a fault has named that alarm. In the release suite, it lasts five minutes.
 */
import { expect, it, onTestFinished } from 'vitest'
import { ProcessOwner } from '../../../harness/process.ts'
import { createNode } from '../../../src/index.ts'
import { postgresStore } from '../../../src/keyed/index.ts'
import { freshDatabase, POSTGRES_MISSING } from '../../support/docs/postgres.ts'
import { openPool } from '../../support/docs/postgres-pool.ts'
import { IS_RELEASE_SUITE } from '../../support/suite-size.ts'
import { pause, until } from '../../support/until.ts'
import { CRASHING_KEY, type ServerEvent, Shops } from './crashing-alarm-contract.ts'

const SIZE = 3
const CRASHES_MAX = 6
const LONG_RUN_MS = 300_000
const CALL_INTERVAL_MS = 50
/** An alarm that has died beside the crashing alarm three times waits for up to three minutes. */
const PATIENCE = { within: 240_000, every: 100 }

/** A period in ms since 1970. */
interface Period {
  readonly from: number
  readonly to: number
}

/** Keeps `SIZE` servers running. A crash lasts from the uncaught exception until the supervisor sees the exit. */
async function supervise(args: readonly string[]) {
  const owner = new ProcessOwner()
  let isStopping = false
  onTestFinished(() => {
    isStopping = true
    return owner.stop()
  })
  const program = await owner.bundle('test/process/failures/crashing-alarm-program.ts')
  const crashes: Period[] = []
  const otherExits: string[] = []
  const faults: Extract<ServerEvent, { type: 'alarm-failed' }>[] = []

  function start(): void {
    const server = owner.fork(program, { args })
    let crashedAt: number | undefined
    server.onEvent<ServerEvent>((event) => {
      if (event.type === 'crash') crashedAt = event.at
      else faults.push(event)
    })
    // Unlike `exit`, the event `close` follows the last message of the process.
    server.child.once('close', () => {
      if (isStopping) return
      if (crashedAt === undefined) return void otherExits.push(server.stderr)
      crashes.push({ from: crashedAt, to: Date.now() })
      start()
    })
  }

  for (let count = 0; count < SIZE; count++) start()
  return { crashes, otherExits, faults }
}

it.skipIf(POSTGRES_MISSING)(
  'an alarm that crashes its process is delayed and named, and other keys go on',
  async () => {
    const url = await freshDatabase()
    const pool = openPool(url)
    await pool.query(postgresStore(pool, 'shops').schema)
    const logger = { debug() {}, info() {}, warn() {}, error() {} }
    const web = await createNode({ cluster: 'shops', bind: '127.0.0.1:0', logger })
    onTestFinished(() => web.close())
    const { crashes, otherExits, faults } = await supervise([url, web.address])
    await until('all servers run', () => web.getNodes(Shops).length === SIZE, { show: () => otherExits })

    const shops = web.stub(Shops)
    const calls: Promise<unknown>[] = []
    const acknowledged: string[] = []
    const failures: (Period & { readonly error: string })[] = []
    function sell(id: string): void {
      const from = Date.now()
      const call = shops.sell(id).then(
        () => acknowledged.push(id),
        (error: unknown) => failures.push({ from, to: Date.now(), error: String(error) }),
      )
      calls.push(call)
    }

    await shops.sell(CRASHING_KEY)
    const startedAt = Date.now()
    const findFault = () => faults.find(({ cause }) => cause.includes(CRASHING_KEY))
    const isOver = (): boolean =>
      Date.now() - startedAt >= LONG_RUN_MS || crashes.length > CRASHES_MAX || (!IS_RELEASE_SUITE && !!findFault())
    // Each key gets one call, so no later update can make up for an alarm that was lost.
    while (!isOver()) {
      sell(`shop-${calls.length}`)
      await pause(CALL_INTERVAL_MS)
    }
    await Promise.all(calls)
    const crashSeconds = crashes.map(({ from }) => ((from - startedAt) / 1_000).toFixed(1))
    const summary = `crashes after ${crashSeconds.join(', ')} s; ${failures.length} of ${calls.length} calls failed`
    if (IS_RELEASE_SUITE) console.log(summary)
    expect(crashes.length, summary).toBeLessThanOrEqual(CRASHES_MAX)
    expect(findFault()?.message).toContain("the alarm 'report'")

    const selectKeys = async (query: string): Promise<string[]> => (await pool.query(query)).rows.map(({ id }) => id)
    const pendingKeys = () => selectKeys('SELECT id FROM shops WHERE shoal_due IS NOT NULL')
    await expect.poll(pendingKeys, { timeout: PATIENCE.within, interval: PATIENCE.every }).toEqual([CRASHING_KEY])
    const reported = new Set(await selectKeys("SELECT id FROM shops WHERE state->>'reported' = '1'"))
    expect(acknowledged.filter((id) => !reported.has(id))).toEqual([])
    expect(acknowledged.length).toBeGreaterThan(failures.length)

    const findCulprit = () => selectKeys('SELECT id FROM shops_shoal_tries WHERE count >= 3')
    await expect.poll(findCulprit, { timeout: 30_000 }).toEqual([CRASHING_KEY])
    const wasInFlight = (call: Period): boolean => crashes.some(({ from, to }) => call.from <= to && call.to >= from)
    expect(failures.filter((call) => !wasInFlight(call))).toEqual([])
    expect(otherExits).toEqual([])
  },
)
