/** Simulated bidders, which keep the page moving. */
import { randomInt, randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { LotView } from './contract.ts'

const NAMES = ['Ahab', 'Ishmael', 'Nemo', 'Sinbad', 'Calypso']
/** The bots stop this long before a deadline, so that a person can win. */
const LAST_CALL_MS = 8_000

async function outbid(lotUrl: string): Promise<void> {
  const response = await fetch(lotUrl)
  const { round, bids, closesAt, isSold } = (await response.json()) as LotView
  if (!response.ok || isSold || (closesAt !== null && closesAt - Date.now() < LAST_CALL_MS)) return
  const bidder = `${NAMES[bids.length % NAMES.length]} (bot)`
  const body = JSON.stringify({ id: randomUUID(), round, bidder, price: (bids.at(-1)?.price ?? 0) + randomInt(1, 10) })
  await fetch(`${lotUrl}/bids`, { method: 'POST', headers: { 'content-type': 'application/json' }, body })
}

export async function keepBidding(lotUrl: string): Promise<never> {
  for (;;) {
    await outbid(lotUrl).catch((error) => console.error(`A bot could not bid: ${error}`))
    await sleep(randomInt(1_000, 4_000))
  }
}
