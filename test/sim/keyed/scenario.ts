/**
 * One seed of the `shoal/keyed` simulation. Each round combines a fault of the cluster, faults of the database and
 * bursts of calls, most of them for one key. After the last round, the service and its viewers must recover.
 *
 * The simulation purges no rows, and does not judge how many calls fail during a fault.
 */
import { defaultsChooser } from '../defaults-choice.js'
import { Application, type Viewer } from './application.js'
import { checkHistory, pendingAlarms, stalenessMs, timesStored } from './checkers.js'
import { Cluster } from './cluster.js'
import { CLUSTER_FAULTS, type Counters, DATABASE_FAULTS, SHAPE_FAULTS } from './counters.js'
import { Database } from './database.js'
import { type Action, LONG_DELAY_MS } from './server.js'
import { World } from './world.js'

const ROUNDS = 2
const BURSTS_PER_ROUND = 12
const ACTIONS: readonly Action[] = ['append', 'append', 'append', 'reject', 'keep', 'get', 'get', 'get current']
/** After a network fault, a connection can wait this long for its next TCP retransmission. */
const RECOVERY_MS = 30_000
/** The longest backoff of an alarm is 30 s, and a handler can fail once more after the faults. */
const ALARM_RECOVERY_MS = 70_000
const SINGLE_ALARMS_PER_ROUND = 8
/** In a healthy cluster, a viewer may lag by `maxAge` plus this time, which covers one reconnection. */
const VIEWER_LAG_MS = 1_000

/** Returns the problems of the seed, and adds its faults and outcomes to `counters`. */
export async function simulateKeyed(
  seed: number,
  counters: Counters,
  print?: (line: string) => void,
): Promise<string[]> {
  const world = new World(seed, counters, print)
  try {
    const problems = await world.net.run(new Scenario(seed, world).run(), { timeout: 300_000 }).then(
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

  constructor(seed: number, world: World) {
    this.#world = world
    this.#database = new Database(world)
    this.#application = new Application(world, this.#database)
    const chooseDefaults = defaultsChooser(seed, (kind) => world.counters.add(kind))
    this.#cluster = new Cluster(world, this.#application, chooseDefaults)
    this.#keys = ['a', 'b', 'c', 'd'].map((letter) => `${letter}${seed}`)
    world.counters.add(world.usesStore ? 'seed with store' : 'seed with load and save')
    if (world.usesStore) for (const key of this.#keys.slice(1, 3)) world.history.deletableKeys.add(key)
  }

  async run(): Promise<void> {
    const { net, history, log } = this.#world
    const { limits } = this.#application
    log?.(`options: ${JSON.stringify(limits)}`)
    await this.#cluster.start()
    await net.settled()
    // The other keys have no viewers, so they can be evicted, and their copies can grow old.
    const viewers = this.#keys
      .slice(0, 2)
      .flatMap((key) => this.#cluster.frontends.map((node) => this.#application.view(node, key)))
    for (let round = 0; round < ROUNDS; round++) await this.#runRound(round)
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

  async #runRound(round: number): Promise<void> {
    const world = this.#world
    const key = world.pick(this.#keys)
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
    const clusterFault = world.pick(world.usesStore && world.chance(0.3) ? SHAPE_FAULTS : CLUSTER_FAULTS)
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
    for (let index = 0; world.usesStore && index < SINGLE_ALARMS_PER_ROUND; index++)
      at(index % 2 === 0 ? 0 : world.between(0, durationMs), () => this.#call(`${key}-${round}-${index}`, 'set alarm'))
    if (world.usesStore) at(world.between(0, durationMs), () => this.#deleteTwice(`${key}-${round}-deleted`))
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
    if (world.usesStore && world.chance(0.15)) return 'set alarm'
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
