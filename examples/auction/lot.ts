/** The stored state of a lot, and its changes. A change runs again after a conflict, so it has no side effects. */
import { withAlarms } from '../../src/keyed/index.ts'
import { Auction, type Bid, type LotView } from './contract.ts'

export type Lot = Pick<LotView, 'round' | 'bids' | 'isSold' | 'winners'> & {
  $alarms: { close?: number; reopen?: number }
}

export const TABLE = 'harbour_lots'

/** Each save writes the whole lot, so the state must stay small. */
const MAX_BIDS = 1_000
const MAX_WINNERS = 7
const BREAK_MS = 5_000

export const NEW_LOT: Lot = { round: 1, bids: [], isSold: false, winners: [], $alarms: {} }

/** The first bid of a round sets the deadline. */
export function withBid(lot: Lot, bid: Bid, now: number, roundMs: number): Lot {
  const highest = lot.bids.at(-1)?.price ?? 0
  const close = lot.$alarms.close ?? now + roundMs
  // An alarm can be late, so the deadline is also checked here.
  if (bid.round !== lot.round || lot.isSold || now >= close || lot.bids.length >= MAX_BIDS)
    throw Auction.errors.BID_REJECTED({ highest }, `Round ${bid.round} is closed.`)
  if (bid.price <= highest) throw Auction.errors.BID_REJECTED({ highest }, `Bid more than $${highest}.`)
  return withAlarms({ ...lot, bids: [...lot.bids, bid] }, { close })
}

export function sold(lot: Lot, now: number): Lot {
  const winners = [...lot.winners, ...lot.bids.slice(-1)].slice(-MAX_WINNERS)
  return withAlarms({ ...lot, isSold: true, winners }, { close: undefined, reopen: now + BREAK_MS })
}

export function reopened(lot: Lot): Lot {
  return withAlarms({ ...lot, round: lot.round + 1, bids: [], isSold: false }, { reopen: undefined })
}
