/**
 * Runs the manual's pools in a child process, and lets the database fail while their statements are running. A
 * transaction on the general pool is always half done at that time, because it can harm other users of its pool.
 */
import { transformSync } from 'esbuild'
import { expect, onTestFinished } from 'vitest'
import { ProcessOwner } from '../../harness/process.ts'
import { relaySource } from '../support/docs/outbox-recipe.ts'
import { type PausableProxy, type PostgresServer, startPostgres, startProxy } from '../support/docs/postgres-server.ts'
import { recipeText } from '../support/docs/recipe.ts'
import { until } from '../support/until.ts'
import type { Closing, PoolRequests } from './pool-program.ts'

export const SUBJECTS = [
  'the general pool',
  'a pool with release(true) after any error',
  'a pool with release(true) after a failed ROLLBACK',
  'the store',
  'the outbox relay',
] as const
type Subject = (typeof SUBJECTS)[number]

function blockOf(guide: string, result = ''): string {
  const text = recipeText(guide, "import pg from 'pg'").replace(/^import .*/gm, '')
  return `${transformSync(text, { loader: 'ts' }).code}; return ${result}`
}

const POOL = blockOf('databases')
const STORE = blockOf('../reference/keyed-state', 'store')
/** As a reader would, the program uses the general pool unless the text asks for a separate pool. */
const asksForSeparatePool = (guide: string, heading: string) => recipeText(guide, heading).includes('separate pool')
/** Longer than a statement and its `ROLLBACK` can wait together. */
const LONG_MS =
  1_000 + 2 * Math.max(4_000, ...Array.from(`${POOL}${STORE}`.matchAll(/timeout\w*: (\w+)/gi), ([, ms]) => Number(ms)))

/** After `setval(name, 0, false)`, the trigger with that name stalls one statement until `resumed` has a row. */
const STALLS = `
  CREATE TABLE resumed ();
  CREATE FUNCTION stall() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    IF nextval(TG_NAME::text) = 0 THEN
      WHILE NOT EXISTS (SELECT FROM resumed) LOOP PERFORM pg_sleep(0.1); END LOOP;
    END IF;
    RETURN NULL;
  END $$`

interface Scene {
  readonly server: PostgresServer
  readonly proxy: PausableProxy
  /** The backends whose statements are stalled. */
  readonly pids: readonly number[]
}

async function countBackends({ server, pids }: Scene, condition = 'true'): Promise<number> {
  return (await server.query(`SELECT FROM pg_stat_activity WHERE pid = ANY ($1) AND ${condition}`, [pids])).length
}

function untilAll(scene: Scene, condition: string): Promise<true> {
  const holds = async () => (await countBackends(scene, condition)) === scene.pids.length
  return until(`the stalled backends have ${condition}`, holds, { every: 250 })
}

const IS_LONG = `now() - query_start > interval '${LONG_MS} ms'`
const resumeStatements = ({ server }: Scene) => server.query('INSERT INTO resumed DEFAULT VALUES')

/** The statements finish, but their replies do not arrive. */
async function holdReplies(scene: Scene): Promise<void> {
  scene.proxy.pause()
  await resumeStatements(scene)
  await untilAll(scene, "state LIKE 'idle%'")
  expect(await countBackends(scene, "state = 'idle in transaction'")).toBe(1)
}

export const FAILURES: Record<string, (scene: Scene) => Promise<void>> = {
  async 'a statement that outlasts every timeout'(scene) {
    await untilAll(scene, `state = 'active' AND ${IS_LONG}`)
    await resumeStatements(scene)
    await until('the statements finish', async () => (await countBackends(scene, "state = 'active'")) === 0)
  },

  async 'a killed backend'({ server, pids }) {
    const kill = "SELECT pid FROM pg_stat_activity WHERE CASE usename WHEN 'shop' THEN pg_terminate_backend(pid) END"
    expect(await server.query(kill)).toEqual(expect.arrayContaining([...pids]))
  },

  async 'a restart of the server'(scene) {
    await untilAll(scene, "state = 'active'")
    await scene.server.restart()
    expect(await countBackends(scene)).toBe(0)
  },

  async 'a network that delays replies beyond every timeout'(scene) {
    await holdReplies(scene)
    await untilAll(scene, IS_LONG)
    scene.proxy.resume()
  },

  'a network that never answers on the open connections': holdReplies,
}

export async function expectToSurvive(subject: Subject, failure: string): Promise<void> {
  const server = await startPostgres()
  const proxy = await startProxy(server.socket)
  const outbox = recipeText('outbox', 'CREATE TABLE outbox').replace(/INTEGER PRIMARY.*in PostgreSQL: (.*)/, '$1,')
  await server.query(`CREATE ROLE shop LOGIN; GRANT CREATE ON SCHEMA public TO shop;
    ${recipeText('../reference/keyed-state', 'ALTER ROLE shop')} SET ROLE shop;
    CREATE TABLE notes (id text); CREATE TABLE orders (id text); ${outbox} ${STALLS}`)

  const owner = new ProcessOwner()
  onTestFinished(() => owner.stop())
  const program = owner.fork<PoolRequests>(await owner.bundle('test/databases/pool-program.ts'), {
    args: [`postgres://shop@127.0.0.1:${proxy.port}/postgres`],
  })
  const closing = (/release\(true\) (.*)/.exec(subject)?.[1] ?? 'never') as Closing
  await program.request('openPool', { code: POOL }, closing)
  if (subject === 'the store') {
    const isShared = !asksForSeparatePool('../reference/keyed-state', '### Your own pool')
    await program.request('openStore', { code: STORE, isShared })
  }
  if (subject === 'the outbox relay') {
    const [adapter = ''] = recipeText('outbox', '{ query: async').split('`')
    await program.request('startRelay', adapter, relaySource())
  }

  const writes = {
    note: (id: string) => program.request('query', `INSERT INTO notes VALUES ('${id}')`),
    order: (id: string) =>
      program.request('transaction', recipeText('outbox', 'BEGIN;').replaceAll('42', id).trim().split('\n')),
    update: (id: string) => program.request('update', id),
  }
  type Kind = keyof typeof writes
  const acknowledged: string[] = []
  let count = 0

  /** Does not wait, because a write on an unresponsive connection may never settle. */
  function startWrite(kind: Kind, onAcknowledged = () => {}): void {
    const id = `${kind}-${count++}`
    writes[kind](id).then(
      () => {
        acknowledged.push(id)
        onAcknowledged()
      },
      () => {},
    )
  }

  /** Starts new writes until one is acknowledged. */
  async function write(kind: Kind): Promise<void> {
    let isAcknowledged = false
    const poll = (): boolean => {
      expect(program.isRunning, `the program has crashed: ${program.stderr}`).toBe(true)
      if (!isAcknowledged) startWrite(kind, () => (isAcknowledged = true))
      return isAcknowledged
    }
    await until(`a new ${kind} is acknowledged`, poll, { every: 300, show: () => program.stderr })
  }

  async function untilRelayed(): Promise<void> {
    const isEmpty = async () => (await server.query('SELECT FROM outbox')).length === 0
    await until('the relay empties the outbox', isEmpty, { every: 100, show: () => program.stderr })
  }

  // Each entry has a write, and the moment at which a trigger stalls it. An order stalls before its event is written.
  const stalls: [Kind, string][] = [['order', 'AFTER INSERT ON orders']]
  if (subject === 'the store') stalls.unshift(['update', 'BEFORE UPDATE ON lots'])
  if (subject === 'the outbox relay') stalls.unshift(['order', 'BEFORE DELETE ON outbox'])
  for (const [index, [, moment]] of stalls.entries())
    await server.query(`SET ROLE shop; CREATE SEQUENCE stall_${index} MINVALUE 0 START 1;
      CREATE TRIGGER stall_${index} ${moment} EXECUTE FUNCTION stall()`)

  if (subject === 'the store') await write('update')
  // Two simultaneous queries open two connections, so that the failure also meets an idle connection.
  await Promise.all([1, 2].map(() => program.request('query', 'SELECT pg_sleep(0.1)')))
  const pids: number[] = []
  for (const [index, [kind, moment]] of stalls.entries()) {
    await server.query(`SELECT setval('stall_${index}', 0, false)`)
    startWrite(kind)
    const stalled = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND pid <> ALL ($1)"
    const find = async () => (await server.query<number>(stalled, [pids]))[0]
    pids.push(await until(`the trigger ${moment} stalls`, find, { every: 50 }))
  }
  const hasWritten = "query LIKE 'INSERT INTO orders%' AND backend_xid IS NOT NULL"
  expect(await countBackends({ server, proxy, pids }, hasWritten), 'half-done transactions').toBe(1)

  await FAILURES[failure]!({ server, proxy, pids })

  async function expectNoLostWrites(): Promise<void> {
    const expected = [...acknowledged]
    const stored = await server.query('SELECT id FROM notes UNION SELECT id FROM orders')
    if (subject === 'the store')
      stored.push(...(await server.query('SELECT json_array_elements_text(state) FROM lots')))
    const lost = expected.filter((id) => !stored.includes(id))
    expect.soft(lost, 'acknowledged writes that are not stored').toEqual([])
  }

  // The next transaction would commit an abandoned transaction, and so hide that these writes were part of it.
  await write(subject === 'the store' ? 'update' : 'note')
  await expectNoLostWrites()

  await write('order')
  if (subject === 'the outbox relay') await untilRelayed()
  await expectNoLostWrites()
  const withoutRow = await server.query<string>(
    "SELECT id FROM orders EXCEPT SELECT data::json->>'orderId' FROM outbox",
  )
  const handled = await program.request('handled')
  const withoutEvent = withoutRow.filter((id) => !handled.includes(id))
  expect(withoutEvent, 'orders that were committed without their event').toEqual([])
}
