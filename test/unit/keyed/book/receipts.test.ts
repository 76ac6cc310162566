/** The receipts into which a busy key moves its operations, and how they expire. Virtual time. */
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { type KeyedStore, withAlarms } from '../../../../src/keyed/index.ts'
import { DAY_MS, WalletScene } from '../../../support/add-ons/wallet-scene.ts'

let scene: WalletScene
let net: WalletScene['net']
beforeEach(() => {
  scene = new WalletScene()
  net = scene.net
})

const MINUTE = { rememberFor: 60_000 }
const isReceipt = (key: string): boolean => key.includes('$shoal:')
const operationsOf = (key: string): unknown[] => JSON.parse(scene.rows.get(key)?.json ?? '{}').$shoal?.operations ?? []

function fail(): never {
  throw new Error('the query has failed')
}

/** Returns a `save` that runs `before` ahead of the save of each receipt. */
function beforeReceipts(before: () => unknown): KeyedStore['save'] {
  return async (key, ...rest) => {
    if (isReceipt(key)) await before()
    return scene.store.save(key, ...rest)
  }
}

describe('a busy key', () => {
  it('moves its operations into receipts at 32, and keeps only a mark', async () => {
    const server = await scene.start()
    await scene.addMany(server, 'ann', 'a', 31)
    expect(scene.receiptKeys()).toEqual([])
    await scene.addMany(server, 'ann', 'b', 1)
    expect([scene.receiptKeys().length, operationsOf('ann').length]).toEqual([32, 1])
    expect(server.wallets.stats().keys).toBe(1)
  })

  it.each([
    ['an empty key', ''],
    ['a key of 1,024 bytes that is cut inside a surrogate pair', `${'€'.repeat(255)}😀${'k'.repeat(255)}`],
  ])('answers repeats from the receipts of %s, on another node and after a deletion', async (_name, key) => {
    const server = await scene.start()
    await scene.outcome(server.add(key, 'rejected', -1))
    const results = await scene.addMany(server, key, 'a', 40)
    await net.run(server.wallets.delete(key))
    const next = await scene.start()
    expect(await scene.addMany(next, key, 'a', 40)).toEqual(results)
    expect(await scene.outcome(next.add(key, 'rejected', -1))).toBe('TOO_LOW')
    expect(await scene.outcome(next.add(key, 'a0', 2))).toBe('ID_REUSED')
    expect(await net.run(next.wallets.get(key))).toBeUndefined()
    expect(scene.receiptKeys().filter((each) => each.isWellFormed() && Buffer.byteLength(each) <= 1_024)).toHaveLength(
      41,
    )
  })

  it('does not share receipts with a key that has the same first 256 characters', async () => {
    const server = await scene.start()
    const [first, second] = [`${'k'.repeat(256)}1`, `${'k'.repeat(256)}2`]
    await scene.addMany(server, first, 'a', 32)
    await scene.addMany(server, second, 'b', 32)
    expect(await net.run(server.add(second, 'a0'))).toBe(33)
  })

  it('costs one more load for each operation, but a key without a mark does not', async () => {
    const load = vi.fn(scene.store.load)
    const server = await scene.start({ store: { load } })
    await scene.addMany(server, 'ann', 'a', 32)
    load.mockClear()
    await scene.addMany(server, 'ann', 'b', 5)
    await scene.addMany(server, 'bob', 'b', 5)
    expect(load.mock.calls.map(([key]) => key.slice(0, 4)).sort()).toEqual([...Array(5).fill('ann$'), 'bob'])
  })

  it('keeps its IDs when all keys get a prefix, and forgets only the ID of a receipt that is removed', async () => {
    const server = await scene.start()
    await scene.addMany(server, 'ann', 'a', 32)
    const [removed] = scene.receiptKeys()
    for (const [key, row] of [...scene.rows]) if (key !== removed) scene.write(`acme:${key}`, row)
    expect((await scene.addMany(server, 'acme:ann', 'a', 32)).slice(0, 3)).toEqual([33, 2, 3])
    expect(scene.balanceOf('acme:ann')).toBe(33)
  })

  it('looks an ID up again if another node has applied and moved it during the first lookup', async () => {
    const quick = await scene.start()
    await scene.addMany(quick, 'ann', 'a', 32)
    const gate = Promise.withResolvers<void>()
    const load: KeyedStore['load'] = async (key) => {
      const row = scene.store.load(key)
      if (isReceipt(key)) await gate.promise
      return row
    }
    const slow = await scene.start({ store: { load } })
    await net.run(slow.wallets.get('ann'))
    const late = slow.add('ann', 'b0')
    await scene.addMany(quick, 'ann', 'b', 32)
    await net.advance(2_000)
    expect(operationsOf('ann')).toHaveLength(1)
    gate.resolve()
    expect([await net.run(late), scene.balanceOf('ann')]).toEqual([33, 64])
  })

  it('fails with OVERLOADED, and applies nothing, if its mark changes during ten lookups', async () => {
    let lookups = 0
    const load: KeyedStore['load'] = (key) => {
      const $shoal = { events: [], operations: [['', 9_999_999_999, `mark ${lookups}`, '']] }
      if (isReceipt(key)) scene.write('ann', { json: JSON.stringify({ $shoal, balance: ++lookups }), shape: 10_000 })
      return scene.store.load(key)
    }
    const { add } = await scene.start({ store: { load } })
    expect([await scene.outcome(add('ann', 'a', 100)), scene.balanceOf('ann')]).toEqual(['OVERLOADED', 10])
  })

  it('refuses rejections at 1,000 unmoved operations and successes at 2,000, and loses none of them', async () => {
    let isFailing = true
    const server = await scene.start({ store: { save: beforeReceipts(() => isFailing && fail()) } })
    await scene.addMany(server, 'ann', 'a', 999)
    expect(await scene.outcome(server.add('ann', 'x', -1e6))).toBe('TOO_LOW')
    expect(await scene.outcome(server.add('ann', 'y', -1e6))).toBe('OVERLOADED')
    await scene.addMany(server, 'ann', 'b', 1_000)
    expect(await scene.outcome(server.add('ann', 'z'))).toBe('OVERLOADED')
    expect(await scene.outcome(server.add('ann', 'x', -1e6))).toBe('TOO_LOW')
    isFailing = false
    await net.advance(35_000)
    expect(scene.receiptKeys()).toHaveLength(2_000)
    expect([await net.run(server.add('ann', 'a0')), await net.run(server.add('ann', 'z'))]).toEqual([1, 2_000])
  })

  it('keeps the newer outcome of an ID when the receipt of its expired outcome arrives late', async () => {
    const gate = Promise.withResolvers<void>()
    const slow = await scene.start({ store: { save: beforeReceipts(() => gate.promise) } })
    await scene.addMany(slow, 'ann', 'a', 32, MINUTE)
    net.partition([slow.node])
    // Without the records of attempts, the move that hangs does not delay the move of this node.
    const quick = await scene.start({ store: { due: (...args) => scene.store.due(...args) } }, { seeds: [] })
    net.skipWallTime(62_000)
    const results = await scene.addMany(quick, 'ann', 'a', 32, MINUTE)
    expect(scene.receiptKeys()).toHaveLength(32)
    gate.resolve()
    await net.advance(100)
    expect(await scene.addMany(quick, 'ann', 'a', 32, MINUTE)).toEqual(results)
  })
})

describe('a receipt', () => {
  it('that is damaged makes a repeat fail, instead of applying it again', async () => {
    const server = await scene.start()
    await scene.addMany(server, 'ann', 'a', 32)
    for (const key of scene.receiptKeys()) scene.write(key, { json: '{}' })
    expect([await scene.outcome(server.add('ann', 'a0')), scene.balanceOf('ann')]).toEqual(['UNAVAILABLE', 32])
  })

  it('cannot be read, written or deleted as a key', async () => {
    const server = await scene.start()
    await scene.addMany(server, 'ann', 'a', 32)
    const [key = ''] = scene.receiptKeys()
    for (const work of [() => server.wallets.get(key), () => server.add(key, 'b'), () => server.wallets.delete(key)])
      expect(await scene.outcome(work())).toBe('INVALID_ARGUMENT')
  })

  it('whose key the table refuses makes the first operation fail, long before a key is busy', async () => {
    const { add } = await scene.start({ store: { load: (key) => (isReceipt(key) ? fail() : scene.store.load(key)) } })
    expect([await scene.outcome(add('ann', 'a')), scene.rows.size]).toEqual(['UNAVAILABLE', 0])
  })

  it('stays in effect for as long as its own rememberFor, although later receipts expire sooner', async () => {
    const server = await scene.start()
    await scene.addMany(server, 'ann', 'a', 32, { rememberFor: DAY_MS })
    await scene.addMany(server, 'ann', 'b', 32, MINUTE)
    net.skipWallTime(DAY_MS - 60_000)
    await net.advance(31_000)
    expect(scene.receiptKeys()).toHaveLength(32)
    expect([await net.run(server.add('ann', 'a0')), await net.run(server.add('ann', 'b0'))]).toEqual([1, 65])
  })
})

describe('expired operations', () => {
  /** Leaves 600 receipts, which is more than a page, and 20 keys with one operation. All of them have expired. */
  async function leaveExpiredRows(): Promise<void> {
    const server = await scene.start()
    await scene.addMany(server, 'ann', 'a', 600, MINUTE)
    await net.run(Promise.all(Array.from({ length: 20 }, (_, index) => server.add(`k${index}`, 'a', 1, MINUTE))))
    const remind = server.node.clock.wallTime() + 120_000
    await net.run(server.wallets.update('bob', () => withAlarms({ balance: 0 }, { remind })))
    await net.run(server.node.close())
    net.skipWallTime(DAY_MS)
  }
  const rowsWithOperations = (): number => [...scene.rows.values()].filter(({ shape }) => shape >= 10_000).length

  it('are not listed ahead of a due alarm, and are forgotten without entering the cache', async () => {
    await leaveExpiredRows()
    const listed: string[] = []
    const due: KeyedStore['due'] = async (...args) => {
      const page = await scene.store.due(...args)
      listed.push(...page.map(({ key }) => key))
      return page
    }
    let listedBeforeAlarm: string[] = []
    const { wallets } = await scene.start({
      store: { due },
      alarms: {
        remind(_key, _wallet, { update }) {
          listedBeforeAlarm = [...listed]
          return update((wallet) => withAlarms(wallet, { remind: undefined }))
        },
      },
    })
    await net.advance(31_000)
    expect(listedBeforeAlarm).toEqual(['bob'])
    expect([rowsWithOperations(), scene.balanceOf('ann'), wallets.stats().keys]).toEqual([0, 600, 1])
  })

  it('are shared among the instances, so that each row is saved once', async () => {
    await leaveExpiredRows()
    const servers = [await scene.start(), await scene.start()]
    await net.advance(35_000)
    const saves = servers.map(({ wallets }) => wallets.stats().saves)
    expect(Math.min(...saves)).toBeGreaterThan(200)
    expect([rowsWithOperations(), saves.reduce((a, b) => a + b)]).toEqual([0, 621])
  })

  it('are forgotten behind a row that cannot be loaded, and after a failed listing', async () => {
    await leaveExpiredRows()
    let hasFailed = false
    const due: KeyedStore['due'] = (now, limit, after) => {
      if (after === undefined || hasFailed) return scene.store.due(now, limit, after)
      hasFailed = true
      return fail()
    }
    await scene.start({ store: { due, load: (key) => (key === 'ann' ? fail() : scene.store.load(key)) } })
    await net.advance(65_000)
    expect(rowsWithOperations()).toBe(1)
  })

  it.each(['listing', 'load'])('do not take along an operation that is saved after their %s', async (step) => {
    let hasAdded = false
    const load: KeyedStore['load'] = async (key) => {
      const before = scene.store.load(key)
      if (key !== 'ann' || hasAdded || !isExpired) return before
      hasAdded = true
      await server.add('ann', 'b')
      return step === 'load' ? before : scene.store.load(key)
    }
    let isExpired = false
    const server = await scene.start({ store: { load } })
    await net.run(server.add('ann', 'a', 1, MINUTE))
    net.skipWallTime(61_000)
    isExpired = true
    await net.advance(31_000)
    expect([hasAdded, await net.run(server.add('ann', 'b')), scene.balanceOf('ann')]).toEqual([true, 2, 2])
  })

  it('are forgotten without storing a migration, and are left alone by a release that cannot read the state', async () => {
    const old = await scene.start()
    for (const key of ['ann', 'bob']) await net.run(old.add(key, 'a', 1, MINUTE))
    net.crash(old.node)
    scene.write('bob', { shape: 10_002 })
    await scene.start({ migrations: [() => ({ balance: 100 })] })
    net.skipWallTime(61_000)
    await net.advance(65_000)
    expect(scene.rows.get('ann')).toMatchObject({ json: '{"balance":1}', shape: 0 })
    expect(scene.rows.get('bob')).toMatchObject({ version: 2 })
  })
})
