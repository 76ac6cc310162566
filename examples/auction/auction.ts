/** An auction process. It keeps the lots that are routed to it in memory, saves their bids, and runs their alarms. */
import { join } from 'node:path'
import { keyedState, postgresStore, sqliteStore } from '../../src/keyed/index.ts'
import { Auction, LOTS, type LotView } from './contract.ts'
import { type Lot, NEW_LOT, reopened, sold, TABLE, withBid } from './lot.ts'
import { startNode } from './node.ts'

const { DATABASE_URL, DATABASE_FILE, ROUND_SECONDS } = process.env
const DAY_MS = 86_400_000

const node = await startNode()
const lots = keyedState<Lot>(node, Auction, {
  store: DATABASE_URL
    ? postgresStore(DATABASE_URL, TABLE)
    : sqliteStore(DATABASE_FILE || join(import.meta.dirname, 'auction.db'), TABLE),
  // Two processes can run the same alarm, so each change checks that its work is still to be done.
  alarms: {
    close: (id, _lot, { update, isDue }) =>
      update((lot) => {
        const winner = lot.bids.at(-1)
        if (!isDue(lot) || winner === undefined) return lot
        // One save stores the sale together with its event, so no crash can lose the announcement.
        lots.emit(Auction.events.sold, { lot: id, ...winner })
        return sold(lot, Date.now())
      }),
    reopen: (_id, _lot, { update, isDue }) => update((lot) => (isDue(lot) ? reopened(lot) : lot)),
  },
})

function viewOf({ $alarms, ...lot }: Lot = NEW_LOT): LotView {
  return { ...lot, closesAt: $alarms.close ?? null, servedBy: node.name }
}

await node.subscribe(
  Auction.events.sold,
  // This line stands for an email. A crash can repeat it, so a real sender would deduplicate by the delivery's ID.
  ({ lot, round, bidder, price }) =>
    console.log(`${node.name}: ${bidder} wins the ${lot} for $${price} in round ${round}`),
  { group: 'announcer' },
)

await node.provide(Auction, {
  get: async ({ lot }) => viewOf(await lots.get(lot)),
  bid({ lot, ...bid }) {
    const roundMs = 1_000 * (Number(ROUND_SECONDS) || 40 + 10 * LOTS.indexOf(lot))
    // A repeated bid gets the answer of its first attempt, even if the round has closed since.
    return lots.updateOnce(lot, { id: bid.id, input: bid, rememberFor: DAY_MS }, (state = NEW_LOT) => ({
      state: withBid(state, bid, Date.now(), roundMs),
      result: undefined,
    }))
  },
  // The feed throws when the lot moves to another process, and the gateway then calls that process.
  async *watch({ lot }) {
    for await (const state of lots.watch(lot)) yield viewOf(state)
  },
})
process.send?.({ address: node.address })
