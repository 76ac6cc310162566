/**
 * A shop of real processes goes through rolling deploys of everything: the guide's outbox relay with a SQLite table,
 * two mailers, and a node-cron job that is due every second. The mail server is down during some of the deploys.
 */
import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { expect, it, onTestFinished } from 'vitest'
import { type ManagedProcess, ProcessOwner } from '../../../harness/process.ts'
import { createShopDatabase, outboxRows, placeOrder, relaySource } from '../../support/docs/outbox-recipe.ts'
import type { Role, ShopEvent, ShopRequests, ShopSettings } from '../../support/docs/shop-program.ts'
import { hasSqlite } from '../../support/docs/sqlite.ts'
import { longerForRelease } from '../../support/suite-size.ts'
import { pause, until } from '../../support/until.ts'

const DEPLOYS = longerForRelease(4, 10)
const DEPLOYS_WITHOUT_MAIL_SERVER = [3, 7]
const ORDER_INTERVAL_MS = 100
/** The coordinator skips a time if it cannot decide within this many ms, as node-cron requires. */
const DECISION_MS = 4_000

/** Accepts the ID of an order as a mail, and answers 503 while it is down. */
class MailServer {
  readonly mails: string[] = []
  isDown = false
  refusals = 0
  readonly #server: Server = createServer(async (request, response) => {
    const orderId = await text(request).catch(() => undefined)
    if (this.isDown) this.refusals++
    else if (orderId !== undefined) this.mails.push(orderId)
    response.writeHead(this.isDown ? 503 : 200).end(this.isDown ? 'the mail server is down' : 'sent')
  })

  /** Resolves with the URL. */
  async listen(): Promise<string> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  close(): void {
    this.#server.close()
    this.#server.closeAllConnections()
  }
}

interface Replica {
  readonly role: Role
  readonly process: ManagedProcess<ShopRequests>
  readonly address: string
}

/** Starts and replaces the processes, and records what they report. */
class Shop {
  readonly offeredTimes = new Set<string>()
  readonly runsByTime = new Map<string, string[]>()
  readonly faults: string[] = []
  readonly #stalls: { readonly from: number; readonly to: number }[] = []
  readonly #replicas = new Set<Replica>()
  readonly #fork: (name: string) => ManagedProcess<ShopRequests>
  readonly #settings: Omit<ShopSettings, 'role' | 'name' | 'seeds'>
  #started = 0

  constructor(
    fork: (name: string) => ManagedProcess<ShopRequests>,
    settings: Omit<ShopSettings, 'role' | 'name' | 'seeds'>,
  ) {
    this.#fork = fork
    this.#settings = settings
  }

  async start(role: Role): Promise<void> {
    const name = `${role}-${++this.#started}`
    const process = this.#fork(name)
    process.onEvent<ShopEvent>((event) => this.#record(name, event))
    const seeds = Array.from(this.#replicas, ({ address }) => address)
    const address = await process.request('start', { ...this.#settings, role, name, seeds })
    this.#replicas.add({ role, process, address })
  }

  /** Replaces the processes of a role one by one. Each gets SIGTERM when its successor is ready. */
  async deploy(role: Role): Promise<void> {
    for (const old of [...this.#replicas].filter((replica) => replica.role === role)) {
      await this.start(role)
      this.#replicas.delete(old)
      const { signal } = await old.process.kill('SIGTERM')
      expect(signal, `${old.process.name} must not crash: ${old.process.stderr}`).toBe('SIGTERM')
    }
  }

  /** Whether the machine was so overloaded that a cron process stalled while this time was being decided. */
  wasStalledAt(time: string): boolean {
    return this.#stalls.some(({ from, to }) => to > Date.parse(time) && from < Date.parse(time) + DECISION_MS)
  }

  #record(name: string, event: ShopEvent): void {
    if (event.type === 'fault') this.faults.push(`${name}: ${event.message}`)
    else if (event.type === 'stall') this.#stalls.push(event)
    else if (event.type === 'offered') this.offeredTimes.add(event.time)
    else this.runsByTime.set(event.time, [...(this.runsByTime.get(event.time) ?? []), name])
  }
}

it.skipIf(!hasSqlite())('loses no mail and runs each scheduled time once during rolling deploys', async () => {
  const [owner, mailServer] = [new ProcessOwner(), new MailServer()]
  let isOpen = true
  onTestFinished(async () => {
    isOpen = false
    mailServer.close()
    await owner.stop()
  })
  const program = await owner.bundle('test/support/docs/shop-program.ts')
  const db = await createShopDatabase(join(owner.createFolder(), 'shop.db'))
  const shop = new Shop((name) => owner.fork(program, { name }), {
    cluster: `shop-${process.pid}`,
    databaseFile: db.file,
    relaySource: relaySource(),
    mailServerUrl: await mailServer.listen(),
  })
  await shop.start('mailer')
  await Promise.all([shop.start('mailer'), shop.start('outbox'), shop.start('cron')])

  const orders: string[] = []
  async function placeOrders(): Promise<void> {
    while (isOpen) {
      const orderId = `order-${orders.length}`
      await placeOrder(db, orderId)
      orders.push(orderId)
      await pause(ORDER_INTERVAL_MS)
    }
  }
  async function deployRepeatedly(): Promise<void> {
    for (let deploy = 1; deploy <= DEPLOYS; deploy++) {
      const { refusals, mails } = mailServer
      const sentBefore = mails.length
      mailServer.isDown = DEPLOYS_WITHOUT_MAIL_SERVER.includes(deploy)
      // Each deploy must interrupt a relay that is at work, and during an outage a relay that has unsent mail.
      const isRelaying = (): boolean => (mailServer.isDown ? mailServer.refusals > refusals : mails.length > sentBefore)
      await until(`the relay is at work before deploy ${deploy}`, isRelaying, { show: () => shop.faults.slice(-10) })
      await Promise.all([shop.deploy('outbox'), shop.deploy('mailer'), shop.deploy('cron')])
    }
    isOpen = false
  }
  const startedAt = Date.now()
  await Promise.all([placeOrders(), deployRepeatedly()])
  const endedAt = Date.now()

  await until('the outbox is empty', async () => (await outboxRows(db)).length === 0, { every: 200 })
  expect(orders.filter((orderId) => !mailServer.mails.includes(orderId))).toEqual([])

  // node-cron itself skips a time while its event loop is blocked, so only the times that it offered are judged.
  // The only excuse for skipping one of those is a stall during the decision.
  const times = [...shop.offeredTimes].filter((time) => Date.parse(time) > startedAt && Date.parse(time) <= endedAt)
  await until('a later time has run', () => [...shop.runsByTime.keys()].some((time) => Date.parse(time) > endedAt))
  const skipped = (): string[] => times.filter((time) => !shop.runsByTime.has(time) && !shop.wasStalledAt(time))
  const show = () => ({ skipped: skipped(), faults: shop.faults.filter((fault) => fault.includes('tick')) })
  await until('every offered time has run', () => skipped().length === 0, { within: 20_000, show })
  expect([...shop.runsByTime].filter(([, names]) => names.length > 1)).toEqual([])
  const seconds = Math.floor((endedAt - startedAt) / 1_000)
  const runs = times.filter((time) => shop.runsByTime.has(time)).length
  expect(runs).toBeGreaterThan(seconds / 2)
  console.log(
    `${orders.length} orders, ${mailServer.mails.length} mails, ${mailServer.refusals} refused; ` +
      `${runs} of ${times.length} offered times ran in ${seconds} s`,
  )
})
