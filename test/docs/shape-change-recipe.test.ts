/** Renames a field of keyed state with the code of "Changing the shape", through deploys and rollbacks. Virtual time. */
import { expect, it } from 'vitest'
import { keyedState, withAlarms } from '../../src/keyed/index.ts'
import { KEYS, KeyedDeploys, type Release, Service } from '../support/docs/keyed-deploys.ts'
import { runRecipe } from '../support/docs/recipe.ts'

interface Lot {
  readonly price?: number
  readonly cents?: number
  /** The bids for which no receipt has been sent. */
  readonly unsent: readonly number[]
  readonly $alarms?: { receipt?: number }
}

interface Form {
  read(lot: Lot): number
  write(lot: Lot, cents: number): Lot
  readonly migrations?: ((lot: Lot) => Lot)[]
}

const { centsOf, withPrice, withCents, migrations } = runRecipe(
  '../reference/keyed-state',
  'type StoredLot',
  '{ centsOf, withPrice, withCents, migrations }',
)
const ORIGINAL: Form = {
  read: ({ price = 0 }) => Math.round(price * 100),
  write: (lot, cents) => ({ ...lot, price: cents / 100 }),
}
const FIRST: Form = { read: centsOf, write: withPrice }
const SECOND: Form = { read: centsOf, write: withCents }
const MIGRATED: Form = { read: ({ cents = 0 }) => cents, write: (lot, cents) => ({ ...lot, cents }), migrations }

/** Deploys each form in turn, while a caller raises every lot by one cent, five times a second. */
async function deployUnderTraffic(forms: readonly Form[]) {
  const deploys = new KeyedDeploys()
  const { net } = deploys
  const receipts = new Set<string>()
  const failures = new Set<string>()

  const releaseOf =
    ({ read, write, migrations = [] }: Form): Release =>
    (node, store) => {
      const lots = keyedState<Lot>(node, Service, {
        store,
        migrations,
        alarms: {
          async receipt(key, { unsent }, { update }) {
            await node.clock.sleep(1_500)
            for (const bid of unsent) receipts.add(`${key}/${bid}`)
            await update((lot) => {
              const left = lot.unsent.filter((bid) => !unsent.includes(bid))
              return withAlarms(
                { ...lot, unsent: left },
                { receipt: left.length === 0 ? undefined : node.clock.wallTime() },
              )
            })
          },
        },
      })
      return async (key, bid) => {
        const saved = await lots.update(key, (lot = { unsent: [] }) =>
          withAlarms(write({ ...lot, unsent: [...lot.unsent, bid] }, read(lot) + 1), { receipt: 0 }),
        )
        return read(saved)
      }
    }

  await deploys.start(releaseOf(ORIGINAL))
  let bids = 0
  let isBidding = true
  async function keepBidding(): Promise<void> {
    while (isBidding) {
      bids++
      await deploys.changeAll(bids).then(
        (prices) => prices.every((cents) => cents === bids) || failures.add('wrong price'),
        (error) => failures.add(error.remote?.code ?? error.code),
      )
      await net.sleep(200)
    }
  }
  const traffic = keepBidding()
  for (const form of forms) {
    await net.advance(2_000)
    await deploys.rollOut(releaseOf(form))
  }
  await net.advance(2_000)
  isBidding = false
  await net.run(traffic)
  await net.advance(10_000)
  const saved = await Promise.all(KEYS.map((key) => deploys.saved(key)))
  return { bids, receipts: receipts.size, failures: [...failures], saved }
}

it('a renamed field survives both releases, their rollbacks and the migration, with every call and alarm', async () => {
  const forms = [FIRST, ORIGINAL, FIRST, SECOND, FIRST, SECOND, MIGRATED]
  const { bids, receipts, failures, saved } = await deployUnderTraffic(forms)
  expect(failures).toEqual([])
  expect(bids).toBeGreaterThan(50)
  expect(receipts).toBe(bids * KEYS.length)
  expect(saved).toEqual(KEYS.map(() => ({ cents: bids, unsent: [], $alarms: {} })))
})

it('the migration accepts a row of either form', () => {
  expect([{ price: 0.29 }, { cents: 29 }].map(migrations[0])).toEqual([{ cents: 29 }, { cents: 29 }])
})

it.each([
  ['beyond the first release', [FIRST, SECOND, ORIGINAL], 'wrong price'],
  ['of the migration', [FIRST, SECOND, MIGRATED, SECOND], 'UNAVAILABLE'],
])('a rollback %s breaks calls, as the manual warns', async (_rollback, forms, failure) => {
  expect((await deployUnderTraffic(forms)).failures).toContain(failure)
})
