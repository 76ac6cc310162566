/**
 * Takes the shop, the auction and the Nest example of the released manual, applies only the upgrade steps of the changelog,
 * and deploys them to the built package and back, one process at a time and under load. No request may fail.
 */
import { execFileSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type Bid, LOTS } from '../../examples/auction/contract.ts'
import { isInHistory } from '../../harness/releases.ts'
import { shopMissing } from '../support/docs/example-shop.ts'
import { freshDatabase, POSTGRES_MISSING, queryRows } from '../support/docs/postgres.ts'
import { BuiltPackage } from '../support/package/built-package.ts'
import { compileExamples, Deployment, type Instance, installRelease } from '../support/package/example-deployment.ts'
import { applyUpgradeSteps, extractPrograms, RELEASE } from '../support/package/released-programs.ts'

const CLIENTS = 8
/** A new round discards the bids of a lot, so this trigger keeps the last saved bids of each round. */
const RECORD_ROUNDS = `CREATE TABLE rounds (lot text, round text, bids jsonb, PRIMARY KEY (lot, round));
  CREATE FUNCTION record_round() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO rounds VALUES (NEW.id, NEW.state::jsonb->>'round', NEW.state::jsonb->'bids')
      ON CONFLICT (lot, round) DO UPDATE SET bids = excluded.bids;
    RETURN NEW;
  END $$;
  CREATE TRIGGER record_round AFTER INSERT OR UPDATE ON harbour_lots FOR EACH ROW EXECUTE FUNCTION record_round()`

function evaluate(cwd: string, source: string): string {
  return execFileSync(process.execPath, ['--input-type=module', '--eval', source], { cwd, encoding: 'utf8' }).trim()
}

/** The auction is a demo whose processes call `close`, which cuts off running calls in any version. A deploy drains them. */
async function stopAuctionGracefully(project: string): Promise<void> {
  const file = join(project, 'examples/auction/node.ts')
  const source = await readFile(file, 'utf8')
  expect(source).toContain('node.close()')
  await writeFile(file, source.replace('node.close()', 'node.shutdown()'))
}

/** A process of the shop serves `/ready` before it provides its service, so the response must also name that service. */
async function addressOfReadyShop({ role, bind, output }: Instance): Promise<string | undefined> {
  const health = /metrics are at (http:[^"]+)/.exec(output)?.[1]
  if (health === undefined) return undefined
  const response = await fetch(`${health}/ready`)
  const provides = (await response.text()).includes(`"${role}"`) || role === 'jobs' || role === 'mailer'
  const hasStarted = role === 'web' ? output.includes('the shop is at') : provides
  return response.ok && hasStarted ? bind : undefined
}

describe.skipIf(!isInHistory(RELEASE) || shopMissing)(`a rolling upgrade from ${RELEASE} with a rollback`, () => {
  let oldProject: string
  let built: BuiltPackage

  beforeAll(async () => {
    oldProject = await mkdtemp(join(tmpdir(), 'shoal-release-'))
    built = await BuiltPackage.make()
    const projects = [oldProject, built.folder]
    await Promise.all([installRelease(oldProject), ...projects.map(extractPrograms)])
    await applyUpgradeSteps(built.folder)
    await Promise.all(projects.map(stopAuctionGracefully))
    await Promise.all(projects.map(compileExamples))
    const source = "console.log(import.meta.resolve('shoal'))"
    for (const project of projects)
      for (const example of ['examples/shop/src', 'examples/auction', 'examples/nestjs'])
        expect(evaluate(join(project, example), source)).toContain(`${basename(project)}/node_modules/shoal/dist/`)
  })
  afterAll(() => Promise.all([built.remove(), rm(oldProject, { recursive: true, force: true })]))

  it.skipIf(POSTGRES_MISSING)('stores each confirmed order of the shop once, and sends its mail', async () => {
    const url = await freshDatabase()
    const shop = new Deployment({
      roles: ['web', 'checkout', 'checkout', 'cart', 'catalog', 'catalog', 'jobs', 'mailer', 'database'],
      env: { DATABASE_URL: url, SHOAL_CLUSTER: 'shop' },
      command: (role) => ['shop/src/main.js', role],
      addressIfReady: addressOfReadyShop,
      stop: (child) => child.kill('SIGTERM'),
    })
    await shop.start(oldProject)
    const confirmed: string[] = []
    for (let client = 0; client < CLIENTS; client++)
      shop.addClient(async () => {
        const user = randomUUID()
        expect(await shop.request(`PUT /users/${user}/cart/kettle`, { quantity: 2 })).toEqual({ status: 204, text: '' })
        const order = () => shop.request(`POST /users/${user}/orders`, { idempotencyKey: 'a', email: 'a@example.com' })
        const [first, second] = await Promise.all([order(), order()])
        expect(first.status, first.text).toBe(200)
        expect(second).toEqual(first)
        confirmed.push(`${user}|${JSON.parse(first.text).id}|7800`)
        return true
      })
    process.stdout.write(`Shop: ${await shop.upgradeAndRollBack(oldProject, built.folder)}\n`)

    expect((await queryRows(url, 'SELECT user_id, id, cents FROM orders')).sort()).toEqual(confirmed.sort())
    await shop.until('the outbox is empty', async () => (await queryRows(url, 'SELECT id FROM outbox')).length === 0)
    expect(await queryRows(url, 'SELECT id FROM orders EXCEPT SELECT order_id FROM sent_mails')).toEqual([])
  })

  it.skipIf(POSTGRES_MISSING)('stores each accepted bid of the auction once, and announces each winner', async () => {
    const url = await freshDatabase()
    const schema = evaluate(
      join(oldProject, 'examples/auction'),
      `import { postgresStore } from 'shoal/keyed'
      import { TABLE } from './store.js'
      console.log(postgresStore({ query() {} }, TABLE).schema)`,
    )
    for (const statement of [schema, RECORD_ROUNDS]) await queryRows(url, statement)
    const auction = new Deployment({
      roles: ['gateway', 'auction', 'auction', 'auction'],
      // The rounds are short, so that alarms become due while the lots move between the versions.
      env: { DATABASE_URL: url, ROUND_SECONDS: '2' },
      command: (role) => [`auction/${role}.js`],
      addressIfReady: ({ message }) => (message as { address: string } | undefined)?.address,
      stop: (child) => child.disconnect(),
    })
    await auction.start(oldProject)
    const accepted = LOTS.map((lot, index) => {
      const bids: Bid[] = []
      let round = 1
      // The lots begin one after the other, so that some lot is always open.
      const beginsAt = performance.now() + index * 1_200
      auction.addClient(async () => {
        if (performance.now() < beginsAt) return false
        const bid = { id: randomUUID(), round, bidder: 'Ada', price: bids.length + 1 }
        const { status, text } = await auction.request(`POST /lots/${lot}/bids`, bid)
        if (status === 204) bids.push(bid)
        else {
          expect([status, text]).toEqual([409, expect.stringContaining(`Round ${round} is closed.`)])
          if (bids.at(-1)?.round === round) round++
        }
        return status === 204
      })
      return { lot, bids }
    })
    process.stdout.write(`Auction: ${await auction.upgradeAndRollBack(oldProject, built.folder)}\n`)

    const unsold = "SELECT id FROM harbour_lots WHERE state::jsonb->'$alarms' ?| '{close,announce}'"
    await auction.until('the last rounds are announced', async () => (await queryRows(url, unsold)).length === 0)
    for (const { lot, bids } of accepted) {
      const rounds = await queryRows(url, `SELECT bids FROM rounds WHERE lot = '${lot}' ORDER BY round::integer`)
      expect(rounds.flatMap((row) => JSON.parse(row))).toEqual(bids)
      const winners = await queryRows(url, `SELECT state::jsonb->'winners' FROM harbour_lots WHERE id = '${lot}'`)
      const highest = bids.filter(({ round }, index) => bids[index + 1]?.round !== round)
      // A lot keeps its last seven winners.
      expect(winners.flatMap((row) => JSON.parse(row))).toEqual(highest.slice(-7))
    }
  })

  it('answers every request to the Nest applications', async () => {
    const nest = new Deployment({
      roles: ['gateway', 'orders', 'orders', 'stock', 'stock'],
      env: {},
      command: (role) => [`nestjs/${role}.js`],
      addressIfReady: ({ message, bind }) => (message === undefined ? undefined : bind),
      stop: (child) => child.kill('SIGTERM'),
    })
    await nest.start(oldProject)
    for (let client = 0; client < CLIENTS; client++)
      nest.addClient(async () => {
        const order = { id: randomUUID(), item: 'herring', left: 7 }
        expect(await nest.request(`GET /orders/${order.id}`)).toEqual({ status: 200, text: JSON.stringify(order) })
        return true
      })
    process.stdout.write(`Nest: ${await nest.upgradeAndRollBack(oldProject, built.folder)}\n`)
  })
})
