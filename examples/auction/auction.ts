/** An auction process. It keeps the lots that are routed to it in memory, saves their bids, and runs their alarms. */
import { keyedState, postgresStore } from '../../src/keyed/index.js'
import { Auction, LOTS, type LotView } from './contract.js'
import { announced, type Lot, NEW_LOT, reopened, sold, withBid } from './lot.js'
import { startNode } from './node.js'
import { EmbeddedDatabase, openPool, TABLE } from './store.js'

const { DATABASE_URL, ROUND_SECONDS } = process.env
const node = await startNode()
const database = DATABASE_URL ? openPool(DATABASE_URL) : node.stub(EmbeddedDatabase)
const store = postgresStore(database, TABLE)
// A process that cannot reach the database must fail before any lot is routed to it.
await store.load(LOTS[0])

const lots = keyedState<Lot>(node, Auction, {
  store,
  // Two processes can run the same alarm, so each change checks that its work is still to be done.
  alarms: {
    close: (_id, _lot, { update, isDue }) => update((lot) => (isDue(lot) ? sold(lot) : lot)),
    async announce(id, { round, bids }, { update, isDue }) {
      const winner = bids.at(-1)
      // This line stands for an email. A crash can repeat it, so a real sender would deduplicate by lot and round.
      console.log(`${node.name}: ${winner?.bidder} wins the ${id} for $${winner?.price} in round ${round}`)
      await update((lot) => (isDue(lot) && lot.round === round ? announced(lot, Date.now()) : lot))
    },
    reopen: (_id, _lot, { update, isDue }) => update((lot) => (isDue(lot) ? reopened(lot) : lot)),
  },
})

function viewOf({ $alarms, ...lot }: Lot = NEW_LOT): LotView {
  return { ...lot, closesAt: $alarms.close ?? null, servedBy: node.name }
}

await node.provide(Auction, {
  get: async ({ lot }) => viewOf(await lots.get(lot)),
  async bid({ lot, ...bid }) {
    const roundMs = 1_000 * (Number(ROUND_SECONDS) || 40 + 10 * LOTS.indexOf(lot))
    await lots.update(lot, (state = NEW_LOT) => withBid(state, bid, Date.now(), roundMs))
  },
  // The feed throws when the lot moves to another process, and the gateway then calls that process.
  async *watch({ lot }) {
    for await (const state of lots.watch(lot)) yield viewOf(state)
  },
})
process.send?.({ address: node.address })
