/** The part of the `keyed` suite that compares `updateOnce` and `emit` with the code that a user would write instead. */
import { isDeepStrictEqual } from 'node:util'
import type { Bench } from '../lib/suite.ts'
import type { DurableRequests, Payment } from '../workers/durable.ts'
import type { Database } from './keyed-databases.ts'
import { alternate, comparison } from './keyed-rounds.ts'

/** With few keys, each key has a long history. With many, most keys get one payment in a turn. */
const KEY_COUNTS = [100, 10_000] as const

export async function measureDurableUpdates(bench: Bench, database: Database): Promise<void> {
  const file = await bench.program('durable')
  const server = bench.owner.fork<DurableRequests>(file, { name: 'server' })
  const caller = bench.owner.fork<DurableRequests>(file, { name: 'caller', args: [await server.request('address')] })
  const table = database.newTable()
  let turnCount = 0
  const turnOf = (payment: Payment, keys: number) => async (ms: number) => {
    const prefix = `${turnCount++}-`
    await database.refill(table, prefix, keys, '{"count":0}')
    const { perSecond, updates } = await caller.request('send', payment, keys, ms, prefix)
    await server.request('untilNothingIsDue')
    if (!isDeepStrictEqual(await database.counters(table), updates))
      throw new Error(`the rows differ from the payments that '${payment}' acknowledged`)
    return perSecond
  }
  try {
    await caller.request('subscribe')
    await server.request('serve', database.location, table)
    const title = `Durable updates in ${database.name}, 64 in flight`
    const compare = comparison(bench, title, ['built in', 'hand-written'], 'higher')
    for (const keys of KEY_COUNTS) {
      const rounds = await alternate(bench, `${database.name}, durable updates of ${keys} keys`, {
        updateOnce: turnOf('updateOnce', keys),
        idList: turnOf('idList', keys),
        emit: turnOf('emit', keys),
        outbox: turnOf('outbox', keys),
      })
      compare(
        `updateOnce, ${keys} keys`,
        'calls/s',
        rounds.map((round) => [round.updateOnce, round.idList]),
      )
      compare(
        `emit, ${keys} keys`,
        'events/s',
        rounds.map((round) => [round.emit, round.outbox]),
        1,
      )
    }
  } finally {
    await Promise.all([server.kill(), caller.kill()])
  }
}
