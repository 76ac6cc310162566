/**
 * Whether workers move to another address if their only seed fails just after their join. Every node advertises the main
 * network at first, and the workers join through the private network. An address is wrong if the main network is closed.
 */
import { describe, expect, it } from 'vitest'
import { defineService, isShoalError, method, type ShoalNode } from '../../../../src/index.ts'
import {
  mainAddress,
  privateAddress,
  VirtualHosts,
  type VirtualProcess,
} from '../../../support/network/virtual-hosts.ts'
import { cases } from '../../../support/suite-size.ts'

const [SEED_HOST, WORKER_HOST] = [1, 2]
const PORT = 7_946
/** Just below the interval at which a node tests its address. */
const START_SPREAD_MS = 2_900
/** A worker with a wrong address moves up to 16 s after its seed has returned. */
const MOVE_MS = 20_000
/** A further wait, in which the seed must reach every worker, and no worker may move. */
const WATCH_MS = 30_000
/** Each timing is a random seed. The fast suite has one in which a crashing seed answers a test of the address. */
const TIMINGS = cases([5], [1, 2, 3, 4])

const Work = defineService('work', { version: '1.0.0' }, { name: method<[], string>() })

type Address = 'right' | 'wrong'

class Cluster {
  readonly hosts: VirtualHosts
  readonly workers: ShoalNode[] = []
  /** The number of times that a worker has reported a new address. */
  moves = 0
  /** Undefined while the seed is down. */
  seed: ShoalNode | undefined
  #seedProcess: VirtualProcess | undefined
  readonly #closed: readonly string[]

  constructor(address: Address, timing: number) {
    this.hosts = new VirtualHosts(timing)
    this.#closed = address === 'wrong' ? [mainAddress(SEED_HOST), mainAddress(WORKER_HOST)] : []
  }

  /** The workers start at random times, and all join at once. Resolves before any probe has confirmed an address. */
  async start(workerCount: number): Promise<void> {
    const { hosts } = this
    this.#disconnect(mainAddress(SEED_HOST))
    await this.startSeed()
    const workerProcess = hosts.spawn(WORKER_HOST)
    const lookup = hosts.time.advance(START_SPREAD_MS).then(() => [`${privateAddress(SEED_HOST)}:${PORT}`])
    const starts = Array.from({ length: workerCount }, async (_, index) => {
      await hosts.time.advance(hosts.random() * START_SPREAD_MS)
      const worker = await workerProcess.start(PORT + index, { name: `worker-${index}`, seeds: () => lookup })
      worker.on('fault', (fault) => {
        if (isShoalError(fault, 'OWN_ADDRESS')) this.moves++
      })
      await worker.provide(Work, { name: () => worker.name })
      this.workers.push(worker)
    })
    await hosts.run(Promise.all(starts))
    this.#disconnect()
  }

  async startSeed(): Promise<void> {
    this.#seedProcess = this.hosts.spawn(SEED_HOST)
    this.seed = await this.hosts.run(this.#seedProcess.start(PORT, { name: 'seed' }))
  }

  async pauseSeed(ms: number): Promise<void> {
    this.#seedProcess?.loop.freeze()
    await this.hosts.time.advance(ms)
    this.#seedProcess?.loop.thaw()
  }

  /** The main network of the seed returns `mainDelayMs` after its private network. */
  async partitionSeed(ms: number, mainDelayMs = 0): Promise<void> {
    this.#disconnect(mainAddress(SEED_HOST), privateAddress(SEED_HOST))
    await this.hosts.time.advance(ms)
    this.#disconnect(mainAddress(SEED_HOST))
    await this.hosts.time.advance(mainDelayMs)
    this.#disconnect()
  }

  async restartSeed(downMs: number): Promise<void> {
    await Promise.all([this.#seedProcess?.crash(), this.hosts.time.advance(downMs)])
    await this.startSeed()
  }

  /** Each new seed lives just long enough to answer a join, except for the last. */
  async crashSeedRepeatedly(): Promise<void> {
    const { time } = this.hosts
    for (let crash = 0; crash < 3; crash++) {
      await this.restartSeed(25_000)
      await time.until(() => this.seed?.members().length !== 1, WATCH_MS)
      await time.advance(5)
    }
    await this.restartSeed(25_000)
  }

  async killSeedHost(): Promise<void> {
    this.#disconnect(mainAddress(SEED_HOST), privateAddress(SEED_HOST))
    this.seed = undefined
    await this.#seedProcess?.crash()
  }

  /** The IP address that each worker advertises. */
  addresses(): string[] {
    return this.workers.map(({ address }) => address.replace(/:\d+$/, ''))
  }

  #disconnect(...addresses: string[]): void {
    this.hosts.disconnectOnly([...this.#closed, ...addresses])
  }
}

type Result = 'keeps' | 'leaves'
type Results = Readonly<Record<Address, readonly [oneWorker: Result, twoWorkers: Result]>>

/** A worker keeps a right address and leaves a wrong one. */
const IDEAL: Results = { right: ['keeps', 'keeps'], wrong: ['leaves', 'leaves'] }
/**
 * A single worker that has declared its seed dead has no member left, and moves to the interface that leads to the seed.
 * This is accepted for a right address, because the same move rescues a worker with a wrong address.
 */
const SINGLE_WORKER_MOVES: Results = { right: ['leaves', 'keeps'], wrong: ['leaves', 'leaves'] }
/** Two workers move only after the seed has answered, so a seed that never returns leaves them at a wrong address. */
const ONLY_SINGLE_WORKER_MOVES: Results = { right: ['leaves', 'keeps'], wrong: ['leaves', 'keeps'] }

const TABLE: readonly (readonly [string, (cluster: Cluster) => Promise<void>, Results])[] = [
  ['stays alive', async () => {}, IDEAL],
  ['is paused for 25 s', (cluster) => cluster.pauseSeed(25_000), IDEAL],
  ['is partitioned for 3 s', (cluster) => cluster.partitionSeed(3_000), IDEAL],
  ['is partitioned for 12 s', (cluster) => cluster.partitionSeed(12_000), SINGLE_WORKER_MOVES],
  ['is partitioned for 25 s', (cluster) => cluster.partitionSeed(25_000), SINGLE_WORKER_MOVES],
  ['regains its main network 5 s late', (cluster) => cluster.partitionSeed(25_000, 5_000), SINGLE_WORKER_MOVES],
  ['restarts after 1 s', (cluster) => cluster.restartSeed(1_000), IDEAL],
  ['restarts after 12 s', (cluster) => cluster.restartSeed(12_000), SINGLE_WORKER_MOVES],
  ['crashes repeatedly', (cluster) => cluster.crashSeedRepeatedly(), SINGLE_WORKER_MOVES],
  ['dies with its host', (cluster) => cluster.killSeedHost(), ONLY_SINGLE_WORKER_MOVES],
]

describe.each(TABLE)('if the only seed %s', (_event, happen, results) => {
  const cells = (['right', 'wrong'] as const).flatMap((address) =>
    results[address].flatMap((result, index) => TIMINGS.map((timing) => [index + 1, result, address, timing] as const)),
  )

  it.each(cells)('a worker (%i on its host) %s its %s address, timing %i', async (count, result, address, timing) => {
    const cluster = new Cluster(address, timing)
    const { hosts, workers } = cluster
    const allAt = (at: (host: number) => string): string[] => workers.map(() => at(WORKER_HOST))
    await cluster.start(count)
    expect(cluster.addresses()).toEqual(allAt(mainAddress))

    await happen(cluster)
    await hosts.time.advance(MOVE_MS)
    expect(cluster.addresses()).toEqual(allAt(result === 'leaves' ? privateAddress : mainAddress))

    await hosts.time.advance(WATCH_MS)
    expect(cluster.moves).toBe(result === 'leaves' ? count : 0)
    if (cluster.seed === undefined) return
    for (const { name, address } of workers) {
      expect(cluster.seed.members()).toContainEqual(expect.objectContaining({ name, address, state: 'alive' }))
      expect(await hosts.run(cluster.seed.stub(Work, { nodes: [name] }).name())).toBe(name)
    }
  })
})
