/** Runs `examples/auction` on SQLite, and in Chromium with a PostgreSQL server. */
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'
import { type Bid, LOTS } from '../../../examples/auction/contract.ts'
import { NEW_LOT, sold, TABLE, withBid } from '../../../examples/auction/lot.ts'
import { Browser } from '../../support/cli/browser.ts'
import { type RunningAuction, startAuction } from '../../support/docs/example-auction.ts'
import { freshDatabase, POSTGRES_MISSING, queryRows } from '../../support/docs/postgres.ts'
import { temporaryFolder } from '../../support/temporary-file.ts'
import { pause } from '../../support/until.ts'

/** The lot that the page selects at first. */
const LOT = LOTS[0]
const MARKUP = '<img src=x> & <b>Ada</b>'

const bidOf = (price: number, bidder = 'Ada'): Bid => ({ id: randomUUID(), round: 1, bidder, price })

async function killServerOfLot(auction: RunningAuction): Promise<void> {
  const { servedBy } = await auction.get(LOT)
  auction.type(`kill ${servedBy}`)
  await auction.untilPrinted(`${servedBy} was killed by SIGKILL`)
}

/** Moves the deadline to a second from now. The owner is frozen first, so it cannot close the lot on a slow machine. */
async function killOwnerBeforeDeadline(auction: RunningAuction, databaseUrl: string): Promise<void> {
  const { servedBy } = await auction.get(LOT)
  auction.freeze(servedBy)
  const close = Date.now() + 1_000
  const alarms = JSON.stringify({ close })
  await queryRows(
    databaseUrl,
    `UPDATE ${TABLE} SET state = jsonb_set(state::jsonb, '{$alarms}', '${alarms}')::json,
      shoal_alarms = '${alarms}', shoal_due = ${close}, version = version + 1 WHERE id = '${LOT}'`,
  )
  auction.type(`kill ${servedBy}`)
  await auction.untilPrinted(`${servedBy} was killed by SIGKILL`)
}

/** Bids on a lot all the time. Each round sends two competing bids, and sends each of them twice at once. */
function startBidding(auction: RunningAuction, lot: string) {
  const accepted: Bid[] = []
  let isStopped = false

  async function place(bid: Bid): Promise<void> {
    const statuses = await Promise.all([auction.bid(lot, bid), auction.bid(lot, bid)])
    expect(['204,204', '409,409']).toContain(statuses.join())
    if (statuses[0] === 204) accepted.push(bid)
  }

  async function run(): Promise<void> {
    for (let price = 100; !isStopped; price++) {
      await Promise.all([place(bidOf(price, 'Ada')), place(bidOf(price, 'Grace'))])
      // The growing pause keeps the lot below its limit of bids, however slowly the processes start.
      await pause(50 + 2 * accepted.length)
    }
  }

  const running = run()
  running.catch(() => {}) // Both methods report a failure.
  return {
    untilMoreBids() {
      const target = accepted.length + 3
      return Promise.race([running, auction.until(`${lot} has more bids`, () => accepted.length >= target)])
    },
    async stop() {
      isStopped = true
      await running
      return accepted
    },
  }
}

async function openPage(auction: RunningAuction) {
  const browser = await Browser.open(auction.url)
  onTestFinished(() => browser.close())
  const texts = async (selector: string) =>
    (await browser.read(`Array.from(document.querySelectorAll('${selector}'), (each) => each.textContent)`)) as string[]
  // Reading can fail while the page is still loading.
  const untilShown = (selector: string, expected: string[]) =>
    auction.until(`'${selector}' shows ${expected}`, async () =>
      isDeepStrictEqual(await texts(selector).catch(() => undefined), expected),
    )
  await untilShown('#connection', ['● Live'])
  await browser.read('window.isFirstLoad = true')
  return {
    browser,
    texts,
    untilShown,
    async bid(bidder: string, price: number, answer: string) {
      await browser.read(`document.forms[0].bidder.value = ${JSON.stringify(bidder)}
        document.forms[0].price.value = ${price}
        document.querySelector('button').click()`)
      await untilShown('output', [answer])
    },
  }
}

it('a lot rejects new bids from its deadline on, even if its alarm is late', () => {
  const start = Date.UTC(2030, 0)
  const lot = withBid(withBid(NEW_LOT, bidOf(1), start, 100), bidOf(2), start + 99, 100)
  for (const closed of [lot, sold(lot, start)]) {
    expect(() => withBid(closed, bidOf(3), start + 100, 100)).toThrow('Round 1 is closed.')
  }
})

it('the auction on SQLite ignores exported variables, checks bids and keeps them through a kill and a restart', async () => {
  const database = { DATABASE_FILE: join(temporaryFolder(), 'auction.db') }
  const auction = await startAuction(database)
  await auction.until('a bot has bid', async () => (await auction.get(LOT)).bids.length > 0)
  const bid = bidOf(1_000_000)
  expect(await auction.bid(LOT, bid)).toBe(204)
  for (const invalid of [bidOf(1.5), ...['', 'a\0', '\ud800'].map((name) => bidOf(2_000_000, name))]) {
    expect(await auction.bid(LOT, invalid)).toBe(400)
  }
  expect(await auction.bid('unknown', bid)).toBe(400)

  auction.type('kill gateway')
  await auction.untilPrinted("No auction process is named 'gateway'")
  await killServerOfLot(auction)
  expect(await auction.bid(LOT, bidOf(bid.price))).toBe(409)
  expect(await auction.bid(LOT, bid)).toBe(204)
  const copies = await auction.until('the bid is listed', async () => {
    const found = (await auction.get(LOT)).bids.filter(({ id }) => id === bid.id)
    return found.length > 0 && found
  })
  expect(copies).toEqual([bid])
  expect(await auction.bid(LOT, { ...bid, price: 2_000_000 })).toBe(422)
  expect(await auction.quit()).toBe(0)

  const restarted = await startAuction(database, '--no-bots')
  expect(await restarted.bid(LOT, bid)).toBe(204)
  expect((await restarted.get(LOT)).bids.filter(({ id }) => id === bid.id)).toEqual([bid])
  expect(await restarted.quit()).toBe(0)
})

it.skipIf(POSTGRES_MISSING ?? Browser.isMissing())(
  'the auction stores each accepted bid once and announces the winner through kills and a deploy, and two pages follow until they are disconnected',
  async () => {
    const url = await freshDatabase()
    const storedBids = async (lot: string): Promise<Bid[]> =>
      JSON.parse((await queryRows(url, `SELECT state FROM ${TABLE} WHERE id = '${lot}'`))[0]!).bids
    const auction = await startAuction({ DATABASE_URL: url }, '--no-bots')
    const pages = [await openPage(auction), await openPage(auction)] as const
    await pages[0].bid(MARKUP, 50, 'Your bid of $50 was accepted.')
    await pages[1].bid('Grace', 50, 'Bid more than $50.')
    await pages[1].bid('Grace\t', 60, 'A name needs 1 to 40 printable characters.')

    const bidders = LOTS.slice(0, 3).map((lot) => startBidding(auction, lot))
    const untilMoreBids = () => Promise.all(bidders.map((each) => each.untilMoreBids()))
    await untilMoreBids()
    await killServerOfLot(auction)
    await untilMoreBids()
    auction.type('deploy')
    await auction.untilPrinted('The deploy has finished')
    await untilMoreBids()
    const accepted = await Promise.all(bidders.map((each) => each.stop()))
    await pages[1].bid('Grace', 5_000, 'Your bid of $5,000 was accepted.')

    accepted[0]!.unshift({ id: expect.any(String), round: 1, bidder: MARKUP, price: 50 })
    accepted[0]!.push({ id: expect.any(String), round: 1, bidder: 'Grace', price: 5_000 })
    expect(await Promise.all(LOTS.slice(0, 3).map(storedBids))).toEqual(accepted)

    const rows = accepted[0]!.map(({ bidder, price }) => `${bidder}$${price.toLocaleString('en-US')}`).reverse()
    for (const page of pages) {
      await page.untilShown('#bids li', rows)
      await auction.until('the page shows a new process for each lot', async () => {
        const names = await page.texts('nav mark')
        return names.filter((name) => /^auction-[456]$/.test(name)).length === LOTS.length
      })
      expect(await page.browser.read('window.isFirstLoad')).toBe(true)
    }

    const countdown = async () => (await pages[0].texts('main [role=timer]'))[0]
    const before = await countdown()
    expect(before).toMatch(/^Closes in \d+:\d\d$/)
    await auction.until('the countdown has advanced', async () => (await countdown()) !== before)
    await killOwnerBeforeDeadline(auction, url)
    await auction.untilPrinted(`Grace wins the ${LOT} for $5000 in round 1`)
    for (const page of pages) {
      await page.untilShown('#lot', [`${LOT}, round 2`])
      expect(await page.texts('#winners li')).toEqual(['Grace$5,000'])
    }
    expect(await auction.bid(LOT, bidOf(6_000))).toBe(409)
    expect(await auction.bid(LOT, accepted[0]![1]!)).toBe(204) // A late repeat gets its first answer.
    await pages[0].bid('Ada', 10, 'Your bid of $10 was accepted.')

    expect(await auction.quit()).toBe(0)
    const connection = () => pages[0].texts('#connection')
    await expect.poll(connection, { timeout: 60_000 }).toEqual(['○ Reconnecting…'])
  },
)
