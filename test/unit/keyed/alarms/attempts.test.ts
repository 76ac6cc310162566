/** The tracking of attempts: which attempts get a record, how a record delays an alarm, and when it is removed. */
import { beforeEach, describe, expect, it } from 'vitest'
import type { NodeClock, ShoalNode } from '../../../../src/index.ts'
import { type KeyedStore, memoryStore, withAlarms } from '../../../../src/keyed/index.ts'
import type { Attempt, AttemptStore } from '../../../../src/keyed/stores/store.ts'
import {
  fail,
  type Handler,
  hang,
  KeyedStoreScene,
  Lots,
  MAIL_DUE,
  removeMail,
} from '../../../support/add-ons/keyed-store-scene.ts'

let scene: KeyedStoreScene
let tracked: Required<KeyedStore> & AttemptStore
/** The attempts that each query has begun. */
let queries: (readonly Attempt[])[]
/** The times at which the handler was called. */
let calls: number[]
let clock: NodeClock

beforeEach(async () => {
  tracked = memoryStore({ trackAttempts: true }) as typeof tracked
  queries = []
  calls = []
  scene = new KeyedStoreScene(
    wrap((begun, ...rest) => {
      queries.push(begun)
      return tracked.recordAttempts(begun, ...rest)
    }),
  )
  const node = await scene.net.node()
  clock = node.clock
  await scene.net.run(node.shutdown())
})

function wrap(recordAttempts: AttemptStore['recordAttempts']): typeof tracked {
  return { ...tracked, recordAttempts }
}

/** An attempt that has waited for fewer than no attempts is refused by every record, which reveals that record. */
async function countOf(key: string): Promise<number> {
  const [record] = await tracked.recordAttempts([{ key, name: 'mail', waitedFor: -1 }], [], 0)
  if (record === undefined) await tracked.recordAttempts([], [{ key, name: 'mail' }], 0)
  return record?.count ?? 0
}

/** Leaves the record that `count` crashed processes would have left. */
function recordCrashes(key: string, count: number): void {
  for (let waitedFor = 0; waitedFor < count; waitedFor++)
    void tracked.recordAttempts([{ key, name: 'mail', waitedFor }], [], clock.wallTime())
}

function start(handler: (node: ShoalNode) => Handler = () => removeMail, store: KeyedStore = scene.store) {
  const mail: Handler = async (...args) => {
    calls.push(scene.net.now())
    await handler((await server).node)(...args)
  }
  const server = scene.net.run(scene.startNode({ store, alarms: { mail } }))
  return server.then(async (started) => {
    await scene.net.run(started.node.provide(Lots, {}))
    return started
  })
}

function crash(node: ShoalNode): Handler {
  return () => {
    scene.net.crash(node)
    return hang()
  }
}

/** Starts a node for each crash, and returns the seconds for which each node has waited before its call. */
async function waitsOf(count: number, handler = crash, store: KeyedStore = scene.store): Promise<number[]> {
  const waits: number[] = []
  while (waits.length < count) {
    const [before, startedAt] = [calls.length, scene.net.now()]
    const { node } = await start(handler, store)
    await scene.net.until(() => calls.length > before, { timeout: 1_000_000 })
    waits.push(((calls.at(-1) ?? 0) - startedAt) / 1_000)
    await scene.net.until(() => !node.health().ready, { timeout: 60_000 })
    await scene.net.advance(30_000)
  }
  return waits
}

const begunKeys = (): string[] => queries.flat().map(({ key }) => key)

describe('an alarm that crashes its process', () => {
  it('waits longer after each crash, for at most 15 minutes, and is never given up', async () => {
    scene.write('bad', MAIL_DUE)
    const waits = await waitsOf(6)
    const limits = [0, 5, 30, 180, 900, 900]
    for (const [index, limit] of limits.entries()) {
      // From the third crash on, the time since the attempt counts, which includes the 30 s without a node.
      expect(waits[index]).toBeGreaterThanOrEqual(limit / 2 - (limit > 30 ? 31 : 0))
      expect(waits[index]).toBeLessThan(limit + 4)
    }
  })

  it('crashes each next owner at once with trackAttempts: false', async () => {
    scene = new KeyedStoreScene(memoryStore({ trackAttempts: false }))
    scene.write('bad', MAIL_DUE)
    expect(Math.max(...(await waitsOf(4)))).toBeLessThan(3)
  })

  it('is delayed if its process dies shortly after its call has failed', async () => {
    scene.write('bad', MAIL_DUE)
    await waitsOf(2, (node) => () => {
      void scene.net.sleep(500).then(() => scene.net.crash(node))
      fail()
    })
    expect(await countOf('bad')).toBe(2)
  })

  it('is not delayed if the program answers the crash with a graceful shutdown', async () => {
    scene.write('bad', MAIL_DUE)
    const waits = await waitsOf(4, (node) => () => {
      void node.shutdown()
      return hang()
    })
    expect(Math.max(...waits)).toBeLessThan(3)
  })

  it.each([
    [2, []],
    [3, ['the key is "bad"']],
  ])('after %i crashes, has faults with the causes %j, and no message names its key', async (count, causes) => {
    scene.write('bad', MAIL_DUE)
    recordCrashes('bad', count)
    await start()
    await scene.net.advance(10_000)
    expect(scene.faults.map(({ cause }) => (cause as Error).message)).toEqual(causes)
    for (const line of scene.faultLines())
      expect(line).toMatch(/^alarm-failed: (?!.*bad).*'mail' is delayed.* 3 attempts/)
  })

  it('takes no slot from other keys, and stays delayed through updates of its key', async () => {
    scene.writeDueMails(30)
    for (let index = 0; index < 20; index++) recordCrashes(`k${index}`, 3)
    const { lots } = await start()
    await scene.net.advance(2_000)
    await scene.net.run(lots.update('k0', () => withAlarms({ price: 1 }, { mail: 0 })))
    await scene.net.advance(60_000)
    expect(calls).toHaveLength(10)
  })

  it('does not run together with all the alarms that ran beside it', async () => {
    scene.writeDueMails(10)
    for (let index = 0; index < 10; index++) recordCrashes(`k${index}`, 2)
    await start()
    await scene.net.advance(33_000)
    expect(calls).toHaveLength(10)
    expect(new Set(calls.map((time) => Math.floor(time / 1_000))).size).toBeGreaterThan(4)
  })

  it('runs within 7 s after an operator has deleted its record', async () => {
    scene.write('bad', MAIL_DUE)
    recordCrashes('bad', 4)
    await start()
    await scene.net.advance(2_000)
    await tracked.recordAttempts([], [{ key: 'bad', name: 'mail' }], 0)
    await scene.net.advance(7_000)
    expect(calls).toHaveLength(1)
  })

  it('waits for 30 s on a new node even if its record is older than its delay', async () => {
    scene.write('bad', MAIL_DUE)
    recordCrashes('bad', 4)
    scene.net.skipWallTime(1_000_000)
    await start()
    await scene.net.advance(29_000)
    expect(calls).toEqual([])
    await scene.net.advance(5_000)
    expect(calls).toHaveLength(1)
  })

  it('waits for a whole new delay if its record is deleted and it then crashes other processes', async () => {
    scene.write('bad', MAIL_DUE)
    recordCrashes('bad', 4)
    await start()
    await scene.net.advance(30_000)
    await tracked.recordAttempts([], [{ key: 'bad', name: 'mail' }], 0)
    recordCrashes('bad', 2)
    await scene.net.advance(14_000)
    expect(calls).toEqual([])
    await scene.net.advance(24_000)
    expect(calls).toHaveLength(1)
  })

  it('stays delayed while the queries of records fail', async () => {
    scene.write('bad', MAIL_DUE)
    recordCrashes('bad', 4)
    let count = 0
    await start(
      undefined,
      wrap((...args) => (count++ === 0 ? tracked.recordAttempts(...args) : fail())),
    )
    await scene.net.advance(400_000)
    expect(calls).toEqual([])
    await scene.net.advance(505_000)
    expect(calls).toHaveLength(1)
  })
})

describe('an attempt', () => {
  it('has no record if its alarm is on time, even on a busy key and in the second period', async () => {
    const { node, lots } = await start()
    await scene.net.advance(1_500)
    for (let round = 0; round < 2; round++) {
      await scene.net.run(lots.update('now', () => MAIL_DUE))
      await scene.net.run(lots.update('busy', () => withAlarms({}, { mail: node.clock.wallTime() + 150 })))
      scene.write(`foreign${round}`, MAIL_DUE)
      for (let price = 0; price < 12; price++) {
        await scene.net.run(lots.update('busy', (lot) => ({ ...lot, price })))
        await scene.net.advance(100)
      }
    }
    expect({ calls: calls.length, queries }).toEqual({ calls: 6, queries: [] })
  })

  it('has no record if its alarm is set again directly after a slow call that polls have listed', async () => {
    const { lots } = await start(() => async (...args) => {
      await scene.net.sleep(2_300)
      await removeMail(...args)
    })
    await scene.net.advance(1_500)
    for (let round = 0; round < 3; round++) {
      await scene.net.run(lots.update('k', () => MAIL_DUE))
      await scene.net.advance(2_350)
    }
    expect({ calls: calls.length, queries }).toEqual({ calls: 3, queries: [] })
  })

  it('has no record if its alarm is set again after a long scan during which it has run', async () => {
    // The scan lists the alarm on its first page, and ends with a slow second page.
    const due: KeyedStore['due'] = async (now, limit, after) => {
      if (after !== undefined) await scene.net.sleep(300)
      return scene.store.due(now, limit, after)
    }
    const { lots } = await start(undefined, { ...scene.store, due })
    await scene.net.advance(1_500)
    scene.write('k', MAIL_DUE)
    for (let index = 0; index < 500; index++) scene.write(`other${index}`, { $alarms: { unhandled: 0 } })
    await scene.net.until(() => calls.length === 1)
    await scene.net.advance(500)
    await scene.net.run(lots.update('k', () => MAIL_DUE))
    await scene.net.advance(100)
    expect({ calls: calls.length, queries }).toEqual({ calls: 2, queries: [] })
  })

  it('has a record if a scan listed its alarm while another node owned the key', async () => {
    const servers = [await start(() => hang), await start(() => hang)]
    await scene.net.advance(3_000)
    scene.write('k', MAIL_DUE)
    await scene.net.advance(3_000)
    expect(begunKeys()).toEqual([])
    const owner = servers.find(({ node }) => node.getNodes(Lots, { key: 'k' })[0] === node.name)
    scene.net.crash(owner?.node as ShoalNode)
    await scene.net.until(() => calls.length === 2, { timeout: 60_000 })
    expect(begunKeys()).toEqual(['k'])
  })

  it.each([0, 1e12])('has a record if an update finds its alarm due at %i before a poll does', async (mail) => {
    const { lots } = await start()
    await scene.net.advance(1_100)
    scene.write('k', { $alarms: { mail } })
    await scene.net.run(lots.update('k', (lot) => ({ ...lot, price: 1 })))
    await scene.net.advance(100)
    expect(begunKeys()).toEqual(['k'])
  })

  it('has no record when it follows a failure that the process has survived', async () => {
    scene.write('k', MAIL_DUE)
    await start(() => fail)
    await scene.net.advance(20_000)
    expect(calls.length).toBeGreaterThan(3)
    expect(begunKeys()).toEqual(['k'])
    expect(await countOf('k')).toBe(0)
  })
})

describe('a record', () => {
  it('is removed by the save that ends its alarm, while the handler still runs', async () => {
    scene.write('k', MAIL_DUE)
    await start(
      () =>
        (...args) =>
          removeMail(...args).then(hang),
    )
    await scene.net.advance(1_100)
    expect(begunKeys()).toEqual(['k'])
    expect(await countOf('k')).toBe(0)
  })

  it('is removed when the key of a delayed alarm is deleted', async () => {
    scene.write('bad', MAIL_DUE)
    recordCrashes('bad', 4)
    const { lots } = await start()
    await scene.net.advance(2_000)
    await scene.net.run(lots.delete('bad'))
    await scene.net.advance(10)
    expect(await countOf('bad')).toBe(0)
  })

  it('stays during the drain of a shutdown, and is removed when that drain times out', async () => {
    scene.write('long', MAIL_DUE)
    scene.write('bad', MAIL_DUE)
    recordCrashes('bad', 4)
    const { node } = await start(() => hang)
    await scene.net.advance(2_000)
    const shutdown = node.shutdown()
    await scene.net.advance(4_000)
    expect(await countOf('long')).toBe(1)
    await scene.net.run(shutdown)
    expect([await countOf('long'), await countOf('bad')]).toEqual([0, 4])
  })

  it('of a call that has just failed is removed before the stop hook of a shutdown', async () => {
    scene.write('k', MAIL_DUE)
    const slow = wrap((...args) => scene.net.sleep(300).then(() => tracked.recordAttempts(...args)))
    const { node } = await scene.startNode({ store: slow, alarms: { mail: () => calls.push(0) && fail() } })
    const counts: number[] = []
    await node.provide('database', {}, { stop: async () => void counts.push(await countOf('k')) })
    await node.provide(Lots, {})
    await scene.net.until(() => calls.length > 0)
    await scene.net.run(node.shutdown())
    expect(counts).toEqual([0])
  })

  it('is removed by a shutdown during the pause after a slow query', async () => {
    scene.write('long', MAIL_DUE)
    const slowOnce = wrap(async (begun, ...rest) => {
      if (begun.length > 0) await scene.net.sleep(1_200)
      return tracked.recordAttempts(begun, ...rest)
    })
    const { node } = await start(() => hang, slowOnce)
    await scene.net.advance(3_000)
    expect(await countOf('long')).toBe(1)
    await scene.net.run(node.shutdown())
    expect(await countOf('long')).toBe(0)
  })

  it('that nobody removes expires after about an hour', async () => {
    recordCrashes('gone', 1)
    await start()
    scene.net.skipWallTime(2_900_000)
    await scene.net.advance(601_000)
    expect(await countOf('gone')).toBe(1)
    await scene.net.advance(600_000)
    expect(await countOf('gone')).toBe(0)
  })
})

describe('the queries of records', () => {
  it('run one at a time, are shared by the alarms of a backlog, and leave no record', async () => {
    scene.writeDueMails(200)
    let [running, most, count] = [0, 0, 0]
    const store = wrap(async (...args) => {
      count++
      most = Math.max(most, ++running)
      await scene.net.sleep(5)
      running--
      return tracked.recordAttempts(...args)
    })
    await start(undefined, store)
    await scene.net.advance(2_000)
    expect({ calls: calls.length, most }).toEqual({ calls: 200, most: 1 })
    expect(count).toBeLessThan(60)
    for (let index = 0; index < 200; index++) expect(await countOf(`k${index}`)).toBe(0)
  })

  it('do not delay an alarm that is late again before its earlier record has been removed', async () => {
    scene.writeDueMails(2)
    // In PostgreSQL, an attempt still sees a record that the same statement removes.
    const store = wrap(async (begun, ended, now) => {
      await scene.net.sleep(400)
      const refusals = await tracked.recordAttempts(begun, [], now)
      await tracked.recordAttempts([], ended, now)
      return refusals
    })
    const { lots } = await start(
      () =>
        async (key, ...rest) => {
          // The removal of the second record has to wait for the removal of the first.
          if (key === 'k1') await scene.net.sleep(100)
          await removeMail(key, ...rest)
        },
      store,
    )
    await scene.net.until(() => scene.row('k1')?.dueAt === null)
    scene.write('k1', MAIL_DUE)
    await scene.net.run(lots.update('k1', (lot) => ({ ...lot, price: 1 })))
    await scene.net.advance(2_000)
    expect(calls).toHaveLength(3)
  })

  it('pause for a minute after a failure, while the alarms run', async () => {
    scene.writeDueMails(200)
    const times: number[] = []
    await start(
      undefined,
      wrap((...args) => (times.push(scene.net.now()) === 1 ? fail() : tracked.recordAttempts(...args))),
    )
    await scene.net.advance(59_000)
    expect({ calls: calls.length, queries: times.length }).toEqual({ calls: 200, queries: 1 })
    expect(scene.faultLines()).toEqual([
      expect.stringMatching(/^store-failed: .*attempts failed; see the fault's cause/),
    ])
    await scene.net.advance(3_000)
    expect(times).toHaveLength(2)
  })

  it('do not time out because the event loop was blocked', async () => {
    scene.write('k', MAIL_DUE)
    const { node } = await scene.startNode({ alarms: { mail: removeMail }, store: wrap(answerAfterStall) })
    async function answerAfterStall(...args: Parameters<AttemptStore['recordAttempts']>) {
      if (args[0].length > 0) {
        scene.net.freeze(node)
        await scene.net.sleep(3_000)
        scene.net.thaw(node)
        await scene.net.sleep(10)
      }
      return tracked.recordAttempts(...args)
    }
    await node.provide(Lots, {})
    await scene.net.advance(6_000)
    expect(scene.row('k')?.dueAt).toBeNull()
    expect(scene.faultLines().filter((line) => line.startsWith('store'))).toEqual([])
  })

  it('delay the alarms by only a second if one hangs, and take no further connection', async () => {
    scene.writeDueMails(30)
    let count = 0
    await start(
      undefined,
      wrap(() => {
        count++
        return hang()
      }),
    )
    await scene.net.advance(2_200)
    expect(calls).toHaveLength(30)
    await scene.net.advance(300_000)
    expect(count).toBe(1)
  })
})

const withOwnDue = (store: Required<KeyedStore>): KeyedStore => ({ ...store, due: (...args) => store.due(...args) })

it.each<[string, 'delays' | 'does not delay', () => KeyedStore]>([
  ['without options', 'delays', () => memoryStore()],
  ['with trackAttempts: false', 'does not delay', () => memoryStore({ trackAttempts: false })],
  ['whose wrapper keeps due', 'delays', () => ({ ...memoryStore() })],
  ['whose wrapper replaces due', 'does not delay', () => withOwnDue(memoryStore())],
  [
    'with trackAttempts: true whose wrapper replaces due',
    'delays',
    () => withOwnDue(memoryStore({ trackAttempts: true })),
  ],
])('a store %s %s an alarm that has crashed its node', async (_store, effect, createStore) => {
  scene = new KeyedStoreScene(createStore() as Required<KeyedStore>)
  scene.write('k', MAIL_DUE)
  await start(crash)
  await scene.net.until(() => calls.length === 1)
  await start()
  const startedAt = scene.net.now()
  await scene.net.until(() => calls.length === 2)
  expect(scene.net.now() - startedAt > 2_500 ? 'delays' : 'does not delay').toBe(effect)
})

it.each<[unknown, string]>([
  [{ trackAttempts: 'yes' }, 'trackAttempts must be true or false'],
  [{ trackAttempt: true }, "Did you mean 'trackAttempts'?"],
  ['lots', 'must be an object'],
])('memoryStore refuses the options %o', (options, message) => {
  expect(() => memoryStore(options as never)).toThrow(message)
})
