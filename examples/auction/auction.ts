/** An auction process. It keeps the lots that are routed to it in memory, and saves each bid before it accepts the bid. */
import { keyedState } from '../../src/keyed/index.js'
import { Auction, type Bid, type Lot, type LotView } from './contract.js'
import { startNode } from './node.js'
import { EmbeddedStore, openPool, sqlStore } from './store.js'

/** Each save writes the whole lot, so the state must stay small. */
const MAX_BIDS = 1_000
const NEW_LOT: Lot = { bids: [] }

/** This function runs again after a conflict, so it has no side effects. */
function withBid(lot: Lot, bid: Bid): Lot {
  if (lot.bids.some(({ id }) => id === bid.id)) return lot // An earlier attempt has stored this bid.
  const highest = lot.bids.at(-1)?.price ?? 0
  if (lot.bids.length >= MAX_BIDS) throw Auction.errors.BID_REJECTED({ highest }, 'This lot is sold.')
  if (bid.price <= highest) throw Auction.errors.BID_REJECTED({ highest }, `Bid more than $${highest}.`)
  return { ...lot, bids: [...lot.bids, bid] }
}

const { DATABASE_URL } = process.env
const node = await startNode()
const store = DATABASE_URL ? sqlStore(openPool(DATABASE_URL)) : node.stub(EmbeddedStore)
const lots = keyedState<Lot>(node, Auction, { load: (id) => store.load(id), save: (id, next) => store.save(id, next) })
const viewOf = (lot = NEW_LOT): LotView => ({ ...lot, servedBy: node.name })

await node.provide(Auction, {
  get: async ({ lot }) => viewOf(await lots.get(lot)),
  async bid({ lot, ...bid }) {
    await lots.update(lot, (state = NEW_LOT) => withBid(state, bid))
  },
  // The feed throws when the lot moves to another process, and the page's EventSource then reconnects.
  async *watch({ lot }) {
    for await (const state of lots.watch(lot)) yield viewOf(state)
  },
})
process.send?.({ address: node.address })
