/**
 * Clients transfer money between wallets with `updateOnce` and `emit`, while each process is killed, all processes are
 * killed at once, a group is absent, and a new version is deployed. The release suite makes 10,000 transfers.
 *
 * The database itself keeps running, so this test cannot show what a power loss does.
 */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { type ManagedProcess, ProcessOwner } from '../../../harness/process.ts'
import { seededRandom } from '../../../src/base/random.ts'
import {
  checkLedger,
  type Delivery,
  GROUPS,
  type Group,
  type Outcome,
  randomTransfer,
  readSqliteWallets,
  SELECT_WALLETS,
  type Transfer,
  type WalletRow,
  walletsWaitingFor,
} from '../../support/add-ons/wallet-ledger.ts'
import { freshDatabase, POSTGRES_MISSING } from '../../support/docs/postgres.ts'
import { openPool } from '../../support/docs/postgres-pool.ts'
import { freePortRange, type PortRange } from '../../support/network/free-ports.ts'
import { IS_RELEASE_SUITE, longerForRelease, TEST_SEED } from '../../support/suite-size.ts'
import { temporaryFolder } from '../../support/temporary-file.ts'
import { gate, pause, until } from '../../support/until.ts'
import type { Requests, Role, Settings } from './transfers-program.ts'

const TRANSFERS = longerForRelease(400, 10_000)
/** Each wallet gets enough operations to move them into receipts. */
const WALLETS = longerForRelease(6, 40)
const CONCURRENCY = longerForRelease(8, 32)
const ROLES: readonly Role[] = IS_RELEASE_SUITE
  ? ['wallets', 'wallets', 'wallets', 'credits', 'credits', 'mailer', 'client', 'client']
  : ['wallets', 'wallets', 'credits', 'mailer', 'client']
/** An alarm that was running during several kills is delayed, by 5 s, 30 s and then three minutes. */
const PATIENCE = { within: 400_000, every: 200 }

interface Database {
  /** A URL or a path. */
  readonly location: string
  readWallets(): Promise<WalletRow[]>
}

/** A place in the deployment, in which one process runs at a time. */
interface Slot {
  readonly role: Role
  readonly bind: string
  version: string
  process?: ManagedProcess<Requests> | undefined
}

class Deployment {
  readonly slots: readonly Slot[]
  /** The processes that have exited by themselves. */
  readonly crashes: string[] = []
  kills = 0
  readonly #owner: ProcessOwner
  readonly #program: string
  readonly #database: string
  readonly #folder = temporaryFolder()
  readonly #journals: string[] = []

  constructor(owner: ProcessOwner, program: string, ports: PortRange, database: string) {
    this.slots = ROLES.map((role, index) => ({ role, bind: ports.at(index), version: '1.0.0' }))
    this.#owner = owner
    this.#program = program
    this.#database = database
  }

  slotsOf(role: Role): Slot[] {
    return this.slots.filter((slot) => slot.role === role)
  }

  /** A client cannot start before a node runs. */
  async start(slots: readonly Slot[]): Promise<void> {
    await Promise.all(slots.filter(({ role }) => role !== 'client').map((slot) => this.#start(slot)))
    await Promise.all(slots.filter(({ role }) => role === 'client').map((slot) => this.#start(slot)))
  }

  async kill(slots: readonly Slot[], signal: 'SIGKILL' | 'SIGTERM' = 'SIGKILL'): Promise<void> {
    const exits = slots.map((slot) => {
      const exit = slot.process!.kill(signal)
      slot.process = undefined
      return exit
    })
    if (signal === 'SIGKILL') this.kills += slots.length
    await Promise.all(exits)
  }

  /** Ignores an incomplete last line, whose process was killed before it could acknowledge the event. */
  readDeliveries(): Delivery[] {
    const lines = this.#journals
      .filter(existsSync)
      .flatMap((path) => readFileSync(path, 'utf8').split('\n').slice(0, -1))
    return lines.map((line) => JSON.parse(line))
  }

  async #start(slot: Slot): Promise<void> {
    const { role, version, bind } = slot
    const journal = join(this.#folder, `${this.#journals.length}.ndjson`)
    this.#journals.push(journal)
    const seeds = this.slots.filter((each) => each.role !== 'client').map((each) => each.bind)
    const settings: Settings = { role, version, bind, seeds, database: this.#database, journal }
    const process = this.#owner.fork<Requests>(this.#program, { name: role, args: [JSON.stringify(settings)] })
    await process.requestWithin(PATIENCE.within, 'ready')
    slot.process = process
    void process.exited.then(({ description }) => {
      if (slot.process === process) this.crashes.push(`${role} ${description}: ${process.stderr}`)
    })
  }
}

type SentTransfer = Transfer & { readonly outcomes: Outcome[] }

/** The users. If the client of a user is killed, that user sends the same transfer again through any client. */
class Users {
  readonly transfers: SentTransfer[] = []
  resent = 0
  readonly #deployment: Deployment
  readonly #random = seededRandom(TEST_SEED)

  constructor(deployment: Deployment) {
    this.#deployment = deployment
  }

  /** Makes `count` transfers, and begins the fault while some of them are in flight. */
  async transferDuring(count: number, fault: () => Promise<unknown>): Promise<void> {
    const added = Array.from({ length: count }, (_, index): SentTransfer => {
      return { ...randomTransfer(this.#random, `transfer-${this.transfers.length + index}`, WALLETS), outcomes: [] }
    })
    this.transfers.push(...added)
    const { opened, open } = gate()
    const trigger = added[Math.floor(count / 3)]
    await Promise.all([this.sendAll(added, (transfer) => transfer === trigger && open()), opened.then(fault)])
  }

  async sendAll(transfers: readonly SentTransfer[], onAnswer?: (transfer: SentTransfer) => void): Promise<void> {
    const queue = transfers.values()
    const work = async (): Promise<void> => {
      for (const transfer of queue) {
        await this.#send(transfer)
        onAnswer?.(transfer)
      }
    }
    await Promise.all(Array.from({ length: CONCURRENCY }, work))
  }

  async #send({ outcomes, ...transfer }: SentTransfer): Promise<void> {
    const slots = this.#deployment.slotsOf('client')
    for (;;) {
      const slot = slots[Math.floor(this.#random() * slots.length)]!
      const client = slot.process
      if (client === undefined) {
        await pause(20)
        continue
      }
      try {
        outcomes.push((await client.requestWithin(PATIENCE.within, 'transfer', transfer))!)
        return
      } catch (error) {
        if (slot.process === client) throw error
        this.resent++
      }
    }
  }
}

async function transferThroughFaults(database: Database): Promise<void> {
  const owner = new ProcessOwner()
  onTestFinished(() => owner.stop())
  const program = await owner.bundle('test/process/failures/transfers-program.ts')
  const deployment = new Deployment(owner, program, await freePortRange(ROLES.length), database.location)
  const users = new Users(deployment)
  const { slots } = deployment
  const mailers = deployment.slotsOf('mailer')
  const restart = async (some: readonly Slot[], signal?: 'SIGTERM'): Promise<void> => {
    await deployment.kill(some, signal)
    await deployment.start(some)
  }
  const waitingFor = async (group: Group): Promise<string[]> => walletsWaitingFor(group, await database.readWallets())
  const untilHandledBy = (group: Group): Promise<true> =>
    until(`'${group}' has handled all events`, async () => (await waitingFor(group)).length === 0, {
      ...PATIENCE,
      show: () => deployment.crashes,
    })

  const faults = [
    ...slots.map((slot) => () => restart([slot])),
    () => restart(slots),
    () => deployment.kill(mailers),
    // The backlog of the absent group outlives every process that has emitted it.
    () => restart(slots.filter((slot) => !mailers.includes(slot))),
    async () => {
      await untilHandledBy('credits')
      expect(await waitingFor('mailer'), 'the backlog of the absent group').not.toEqual([])
      await deployment.start(mailers)
    },
    ...slots.map((slot) => () => {
      slot.version = '1.1.0'
      return restart([slot], 'SIGTERM')
    }),
  ]
  const startedAt = performance.now()
  await deployment.start(slots)
  for (const [index, fault] of faults.entries()) {
    await users.transferDuring(Math.ceil((TRANSFERS - users.transfers.length) / (faults.length - index)), fault)
  }
  // The processes that gave the first answers are gone, so these answers come from the database.
  await users.sendAll(users.transfers)
  for (const group of GROUPS) await untilHandledBy(group)

  const { transfers, resent } = users
  const deliveries = deployment.readDeliveries()
  const applied = transfers.filter(({ outcomes }) => outcomes[0]?.type === 'applied').length
  const summary =
    `seed ${TEST_SEED}: ${applied} of ${transfers.length} transfers were applied in ` +
    `${Math.round((performance.now() - startedAt) / 1_000)} s, through ${deployment.kills} kills. ${resent} were sent ` +
    `again through another client, and ${deliveries.length - GROUPS.length * applied} events were handled again.`
  if (IS_RELEASE_SUITE) console.log(summary)
  const checks = checkLedger({ transfers, deliveries, rows: await database.readWallets() })
  const failures = checks.flatMap(({ rule, violations }) => violations.slice(0, 5).map((each) => `${rule}: ${each}`))
  expect([...deployment.crashes, ...failures], summary).toEqual([])
  expect(transfers.filter(({ outcomes }) => outcomes.length === 2)).toHaveLength(TRANSFERS)
  expect(applied, summary).toBeGreaterThan(TRANSFERS / 2)
  expect(applied, summary).toBeLessThan(TRANSFERS)
  expect(resent, summary).toBeGreaterThan(0)
}

it('transfers on SQLite survive kills, an absent group and a rolling deploy', { timeout: 1_800_000 }, async () => {
  const location = join(temporaryFolder(), 'wallets.db')
  await transferThroughFaults({ location, readWallets: async () => readSqliteWallets(location) })
})

it.skipIf(POSTGRES_MISSING)(
  'transfers on PostgreSQL survive kills, an absent group and a rolling deploy',
  { timeout: 1_800_000 },
  async () => {
    const location = await freshDatabase()
    const pool = openPool(location)
    await transferThroughFaults({ location, readWallets: async () => (await pool.query(SELECT_WALLETS)).rows })
  },
)
