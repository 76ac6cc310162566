/** The transactional outbox of `docs/guide/outbox.md`, with a real SQLite table and nodes on loopback. */
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { CliCluster } from '../../support/cli/cli-cluster.ts'
import { createShopDatabase, outboxRows, placeOrder, relaySource } from '../../support/docs/outbox-recipe.ts'
import { loadRelay } from '../../support/docs/outbox-relay.ts'
import { hasSqlite, type SqliteDatabase } from '../../support/docs/sqlite.ts'
import { temporaryFolder } from '../../support/temporary-file.ts'
import { gate, until } from '../../support/until.ts'

describe.skipIf(!hasSqlite())('the transactional outbox of the guide', () => {
  const cluster = new CliCluster()
  let folder: string
  let db: SqliteDatabase

  beforeEach(async () => {
    folder = temporaryFolder()
    db = await createShopDatabase(join(folder, 'shop.db'))
  })
  afterEach(() => cluster.close())

  async function startRelay(name: string): Promise<ShoalNode> {
    const node = await cluster.start(name)
    await loadRelay(relaySource())(node, db)
    return node
  }

  const untilRows = (what: string, holds: (rows: Awaited<ReturnType<typeof outboxRows>>) => boolean) =>
    until(what, async () => holds(await outboxRows(db)), { every: 100 })

  it('keeps a row while its handler runs, and publishes it again with its Date after the relay has crashed', async () => {
    const mailer = await cluster.start('mailer')
    const { opened, open } = gate()
    const received: unknown[] = []
    const handler = (data: unknown): Promise<void> => {
      received.push(data)
      return opened
    }
    await mailer.subscribe('orders.placed', handler, { group: 'mailer', retries: 5 })
    await placeOrder(db, 'first')
    const [relay] = [await startRelay('relay-1')]
    await until('the handler has started', () => received.length > 0)
    await startRelay('relay-2')

    await cluster.crash(relay)
    expect(await outboxRows(db)).toHaveLength(1)
    await until('the row is published again', () => received.length > 1)
    const order = { orderId: 'first', placedAt: new Date('2026-01-15T09:30:00Z') }
    expect(received.slice(0, 2)).toEqual([order, order])
    open()
    await untilRows('the row is deleted', (rows) => rows.length === 0)
  })

  it('keeps rows while there is no mailer, and delivers other rows past one that always fails', async () => {
    await placeOrder(db, 'broken')
    await placeOrder(db, 'good')
    await startRelay('relay')
    await untilRows('both rows have failed', (rows) => rows.filter(({ attempts }) => attempts > 0).length === 2)

    const sent = new Set<string>()
    const handler = ({ orderId }: { orderId: string }): void => {
      if (orderId === 'broken') throw new Error('no such address')
      sent.add(orderId)
    }
    await (await cluster.start('mailer')).subscribe('orders.placed', handler, { group: 'mailer' })
    await untilRows('a row is deleted', (rows) => rows.length < 2)
    expect([...sent]).toEqual(['good'])
    expect(await outboxRows(db)).toMatchObject([{ data: expect.stringContaining('broken') }])
  })
})
