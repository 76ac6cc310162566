/**
 * One seed of the `shoal/keyed` simulation. Each round combines a fault of the cluster, faults of the database and
 * bursts of calls, most of them for one key. After the last round, the service and its viewers must recover.
 * Some seeds then go on with an alarm that crashes its node, or with a purge of deleted rows, and must recover again.
 *
 * The simulation does not judge how many calls fail during a fault.
 */
import { Application, type Viewer } from './application.ts'
import { checkHistory, DAY_MS, dueAlarms, pendingAlarms, stalenessMs, timesStored } from './checkers.ts'
import { Cluster } from './cluster.ts'
import { CLUSTER_FAULTS, type Counters, DATABASE_FAULTS, SHAPE_FAULTS } from './counters.ts'
import { Database, PURGE_MS_MAX } from './database.ts'
import { type Action, LONG_DELAY_MS } from './server.ts'
import { World } from './world.ts'

const ROUNDS = 2
const BURSTS_PER_ROUND = 12
const ACTIONS: readonly Action[] = ['append', 'append', 'append', 'reject', 'keep', 'get', 'get', 'get current']
/** After a network fault, a connection can wait this long for its next TCP retransmission. */
const RECOVERY_MS = 30_000
/** The longest backoff of an alarm is 30 s, and a handler can fail once more after the faults. */
const ALARM_RECOVERY_MS = 70_000
const SINGLE_ALARMS_PER_ROUND = 8
const PAGES_PER_ROUND = 4
const EDITS_PER_PAGE = 4
/** In a healthy cluster, a viewer may lag by `maxAge` plus this time, which covers one reconnection. */
const VIEWER_LAG_MS = 1_000
/** A crashing alarm is repaired once the other alarms have finished, but within these limits. */
const REPAIR_MS = { min: 90_000, max: 300_000 } as const
/** Calls and healthy alarms meet the crashes of this period, in which most crashes happen. */
const CRASH_TRAFFIC_MS = 10_000

/** Returns the problems of the seed, and adds its faults and outcomes to `counters`. */
export async function simulateKeyed(
  seed: number,
  counters: Counters,
  print?: (line: string) => void,
): Promise<string[]> {
  const world = new World(seed, counters, print)
  try {
    const problems = await world.net.run(new Scenario(seed, world).run(), { timeout: 1_200_000 }).then(
      () => [],
      (error: unknown) => [String(error)],
    )
    countOutcomes(world)
    // The checks precede `close`, which would answer the calls that hang.
    return [...checkHistory(world.history).map(({ rule, details }) => `violates '${rule}': ${details}`), ...problems]
  } finally {
    await world.net.close()
  }
}

class Scenario {
  readonly #world: World
  readonly #database: Database
  readonly #application: Application
  readonly #cluster: Cluster
  readonly #keys: readonly string[]
  readonly #seed: number

  constructor(seed: number, world: World) {
    this.#seed = seed
    this.#world = world
    this.#database = new Database(world)
    this.#application = new Application(world, this.#database)
    this.#cluster = new Cluster(world, this.#application)
    this.#keys = ['a', 'b', 'c', 'd'].map((letter) => `${letter}${seed}`)
    world.counters.add(world.hasFullStore ? 'seed with a full store' : 'seed with only load and save')
    if (world.tracksAttempts) world.counters.add('seed that tracks attempts')
    if (world.hasFullStore) for (const key of this.#keys.slice(1, 3)) world.history.deletableKeys.add(key)
  }

  async run(): Promise<void> {
    const { net, log } = this.#world
    log?.(`options: ${JSON.stringify(this.#application.limits)}`)
    await this.#cluster.start()
    await net.settled()
    // The other keys have no viewers, so they can be evicted, and their copies can grow old.
    const viewers = this.#keys
      .slice(0, 2)
      .flatMap((key) => this.#cluster.frontends.map((node) => this.#application.view(node, key)))
    for (let round = 0; round < ROUNDS; round++) await this.#runRound(round)
    await this.#recover(viewers)
    if (this.#seed % 4 === 1) await this.#runCrashingAlarm()
    else if (this.#seed % 8 === 2) await this.#runPurge()
    else return
    await this.#recover(viewers)
  }

  async #recover(viewers: readonly Viewer[]): Promise<void> {
    const { net, history, log } = this.#world
    const { limits } = this.#application
    await this.#cluster.undoRollback()

    log?.('all faults have ended')
    await net.settled()
    const isIdle = (): boolean => !this.#database.isSaving && history.operations.every(({ end }) => end !== undefined)
    await this.#waitUntil(isIdle, RECOVERY_MS)
    await this.#finishAlarms()
    await this.#recordViews(viewers, RECOVERY_MS)
    // A viewer can have the stored state although its feed is dead, which only another update reveals.
    await Promise.all(this.#keys.map((key) => this.#updateAfterRecovery(key)))
    await this.#recordViews(viewers, RECOVERY_MS)
    await Promise.all(this.#keys.map((key) => this.#updateAfterRecovery(key)))
    await this.#recordViews(viewers, limits.maxAge + VIEWER_LAG_MS)
    await this.#waitUntil(isIdle, RECOVERY_MS)
    await this.#finishAlarms() // A delayed request can set an alarm after its caller has given up.
    await this.#waitUntil(isIdle, RECOVERY_MS)
  }

  async #finishAlarms(): Promise<void> {
    const { net, history } = this.#world
    const isFinished = (): boolean => pendingAlarms(history).length === 0
    if (isFinished()) return
    net.skipWallTime(LONG_DELAY_MS)
    await this.#waitUntil(isFinished, ALARM_RECOVERY_MS)
  }

  /** The alarm of one key crashes every node that runs it, until its handler is repaired. */
  async #runCrashingAlarm(): Promise<void> {
    const world = this.#world
    const { net, history } = world
    const key = `crashing-${this.#seed}`
    const frontend = world.pick(this.#cluster.frontends)
    const startedAt = net.now()
    world.crashingKey = key
    await this.#application.call(frontend, { key, action: 'set alarm soon', timeout: RECOVERY_MS })
    if (world.chance(0.5)) this.#database.inject(world.pick(DATABASE_FAULTS), key, world.between(1_000, 5_000))
    for (let index = 0; net.now() < startedAt + CRASH_TRAFFIC_MS; index++) {
      this.#call(`healthy-${index}`, 'set alarm soon')
      // An update of the crashing key must not end the delay of its alarm.
      if (world.chance(0.3)) this.#call(key, 'append')
      else this.#call(world.pick(this.#keys))
      await net.sleep(world.between(0, 800))
    }
    await net.sleep(startedAt + REPAIR_MS.min - net.now())
    const isAlone = (): boolean => dueAlarms(history.saves, frontend.clock.wallTime()).every((row) => row.key === key)
    await this.#waitUntil(isAlone, REPAIR_MS.max - REPAIR_MS.min)

    world.log?.('the crashing alarm is repaired')
    world.crashingKey = undefined
    const counts = { saveCount: history.saves.length, alarmCallCount: history.alarmCalls.length }
    history.repairs.push({ key, wallTime: frontend.clock.wallTime(), ...counts })
    await this.#cluster.untilRestarted()
  }

  /** A day after some keys were deleted, a node purges their rows during a round, while callers create them again. */
  async #runPurge(): Promise<void> {
    const world = this.#world
    const { net, history } = world
    const run = async (key: string, actions: readonly Action[]): Promise<void> => {
      history.deletableKeys.add(key)
      for (const action of actions)
        await this.#application.call(world.pick(this.#cluster.frontends), { key, action, timeout: RECOVERY_MS })
    }
    const watchedKey = this.#keys[1] as string
    const keys = Array.from({ length: 8 }, (_, index) => `purged-${index}`)
    await Promise.all([watchedKey, ...keys].map((key) => run(key, ['append', 'delete'])))
    // Skipping wall time does not age the caches, so the owners must first drop their copies of deleted states.
    await Promise.all([...history.deletableKeys].map((key) => run(key, ['get current'])))
    net.skipWallTime(DAY_MS)
    await run('deleted-today', ['append', 'delete'])

    await this.#database.nextPurge()
    const races = keys.map(async (key) => {
      await run(key, ['get current']) // The owner now has a fresh copy of the deleted row.
      await net.sleep(world.between(0, 2 * PURGE_MS_MAX))
      // Through another node, the key can reach the version of that copy again.
      const routingKey = world.pick(this.#keys)
      for (let left = world.pick([0, 1, 2]); left > 0; left--)
        await this.#application.call(world.pick(this.#cluster.frontends), {
          key,
          action: 'append',
          routingKey,
          timeout: 1_000,
        })
      await run(key, ['append', 'get current'])
    })
    await Promise.all([...races, this.#runRound(ROUNDS, watchedKey)])
  }

  async #runRound(round: number, key: string = this.#world.pick(this.#keys)): Promise<void> {
    const world = this.#world
    // Only the longest faults last until a node is declared dead.
    const durationMs = world.pick([1_500, 4_000, 14_000])
    const tasks: Promise<unknown>[] = []
    const at = (ms: number, task: () => unknown): void => void tasks.push(world.net.sleep(ms).then(task))
    const burstAt = (
      ms: number,
      burstKey: string,
      calls: number,
      spreadMs = world.pick<number>([0, 30, 150]),
    ): void => {
      for (let call = 0; call < calls; call++) at(ms + world.between(0, spreadMs), () => this.#call(burstKey))
    }

    // Queries are in flight when the fault begins, and new calls meet old copies when it ends.
    burstAt(0, key, 12, 100)
    const clusterFault = world.pick(world.hasFullStore && world.chance(0.3) ? SHAPE_FAULTS : CLUSTER_FAULTS)
    at(60, () => this.#cluster.inject(clusterFault, key, durationMs))
    burstAt(durationMs, key, 12, 300)
    for (let burst = 0; burst < BURSTS_PER_ROUND; burst++)
      burstAt(world.between(0, durationMs), world.chance(0.6) ? key : world.pick(this.#keys), world.pick([1, 3, 8]))
    for (let left = world.pick([0, 1, 2]); left > 0; left--) {
      const fault = world.pick(DATABASE_FAULTS)
      const fromMs = world.between(0, durationMs / 2)
      const lengthMs = world.between(0.1, 1) * (durationMs - fromMs)
      at(fromMs, () => {
        world.log?.(`FAULT: ${fault} for ${Math.round(lengthMs)} ms`)
        this.#database.inject(fault, key, lengthMs)
      })
      burstAt(fromMs, key, 12)
      burstAt(fromMs + lengthMs - 50, key, 6)
    }
    if (world.chance(0.25)) {
      world.counters.add('hot key')
      burstAt(world.between(0, durationMs - 900), key, 100, 900)
    }
    // These keys get only one call, so no later save can make up for an alarm that the polls have missed.
    for (let index = 0; world.hasFullStore && index < SINGLE_ALARMS_PER_ROUND; index++)
      at(index % 2 === 0 ? 0 : world.between(0, durationMs), () => this.#call(`${key}-${round}-${index}`, 'set alarm'))
    if (world.hasFullStore) at(world.between(0, durationMs), () => this.#deleteTwice(`${key}-${round}-deleted`))
    // The edits of a page are so close together that they meet the handler of an earlier edit.
    for (let index = 0; world.hasFullStore && index < PAGES_PER_ROUND; index++) {
      const [page, fromMs] = [`page-${round}-${index}`, world.between(0, durationMs - 1_200)]
      world.history.pageKeys.add(page)
      for (let edit = 0; edit < EDITS_PER_PAGE; edit++)
        at(fromMs + world.between(0, 1_200), () => this.#call(page, 'edit page'))
    }
    await Promise.all(tasks)
  }

  /** The first deletion can meet a running alarm. The second can meet a key that another node has created again. */
  async #deleteTwice(key: string): Promise<void> {
    const world = this.#world
    world.history.deletableKeys.add(key)
    for (const action of ['set alarm', 'delete', 'append', 'delete'] as const) {
      const routingKey = action === 'append' ? world.pick(this.#keys) : key
      await this.#application.call(world.pick(this.#cluster.frontends), { key, action, routingKey, timeout: 1_000 })
    }
  }

  #chooseAction(key: string): Action {
    const world = this.#world
    if (world.history.deletableKeys.has(key) && world.chance(0.15)) return world.pick(['delete', 'delete if even'])
    if (world.hasFullStore && world.chance(0.15)) return 'set alarm'
    return world.chance(0.02) ? 'append forbidden' : world.pick(ACTIONS)
  }

  #call(key: string, action: Action = this.#chooseAction(key)): void {
    const world = this.#world
    void this.#application.call(world.pick(this.#cluster.callers), {
      key,
      action,
      timeout: world.pick([100, 2_000, 10_000, 10_000]),
      isIdempotent: world.chance(0.3),
      routingKey: world.chance(0.15) ? world.pick(this.#keys) : key,
    })
  }

  async #updateAfterRecovery(key: string): Promise<void> {
    const world = this.#world
    const plan = { key, action: 'append', timeout: RECOVERY_MS, routingKey: world.pick(this.#keys) } as const
    const answer = await this.#application.call(world.pick(this.#cluster.frontends), plan)
    if (answer.type === 'failed') throw new Error(`an update of ${key} failed with ${answer.code} after the faults`)
  }

  async #recordViews(viewers: readonly Viewer[], limitMs: number): Promise<void> {
    const { net, history } = this.#world
    const isCurrent = ({ key, state }: Viewer): boolean => state?.join() === this.#database.stateOf(key).join()
    await this.#waitUntil(() => viewers.every(isCurrent), limitMs)
    for (const viewer of viewers) history.views.push({ ...viewer, at: net.now() })
  }

  /** Also resolves at the time limit, because the checkers report what is missing. */
  async #waitUntil(condition: () => boolean, limitMs: number): Promise<void> {
    const { net } = this.#world
    const limitAt = net.now() + limitMs
    while (!condition() && net.now() < limitAt) await net.sleep(100)
  }
}

function countOutcomes({ history: { operations, commits, deletableKeys }, counters }: World): void {
  for (const operation of operations) {
    const answer = operation.end?.answer
    if (operation.updates.length > 1) counters.add('call ran twice')
    if (deletableKeys.has(operation.key)) continue
    if (stalenessMs(operation, commits) > 0) counters.add('stale read')
    if (operation.updates.length > 0 && answer?.type === 'failed' && answer.code === 'CONNECTION_LOST')
      counters.add(timesStored(operation, commits) > 0 ? 'in doubt, stored' : 'in doubt, not stored')
  }
}
