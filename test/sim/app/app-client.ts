/** The life of a client in the application simulation: when it connects, calls, freezes and exits. */
import type { Random } from '../../../src/base/random.ts'
import { isShoalError } from '../../../src/index.ts'
import type { TestClientOptions, TestNetwork } from '../../../src/testing/index.ts'
import type { Caller } from './app-caller.ts'
import type { ClientSituation, Counter, Habit } from './app-counters.ts'
import type { ProcessRecord } from './app-history.ts'
import { pick } from './app-plan.ts'

/** One client, from its start to its exit. */
export interface AppClient extends Caller {
  /** The node whose RPC port is forwarded, or undefined if the client uses seeds. */
  readonly via: string | undefined
}

/** What the scenario decides for its clients. */
export interface ClientStage {
  readonly net: TestNetwork
  readonly random: Random
  readonly latencyMs: number
  /** The list to which each client adds its record. */
  readonly processes: ProcessRecord[]
  readonly count: (counter: Counter) => void
  readonly log: (line: string) => void
  /** The longest time for which a client is frozen, or chooses to be idle. */
  readonly pauseMsMax: number
  /** The options of the next client. Undefined if no node is running. */
  readonly optionsOf: (usesVia: boolean) => (TestClientOptions & { readonly via?: string }) | undefined
  /** Whether the user would forward another port, because the node is gone for good. */
  readonly isGone: (node: string) => boolean
  /** Resolves with true when clients may call, and with false when the scenario is over. */
  readonly untilTraffic: () => Promise<boolean>
  /** Makes one call and records it. Never rejects. */
  readonly call: (client: AppClient) => Promise<void>
  readonly onJoinFailed?: (via: string | undefined, startedAt: number, error: Error) => void
}

const BUSY_PAUSE_MS_MAX = 800
const MINUTES_MS = 120_000
/** A client that has been idle for this long begins its next call with a refresh. */
const STALE_MS = 10_000

/** Runs one client after another until the scenario is over. */
export class ClientUser {
  /** The name of the latest client that has connected. */
  clientName: string | undefined
  readonly #stage: ClientStage
  readonly #habit: Habit
  readonly #usesVia: boolean
  readonly #calls = new Set<Promise<void>>()
  #activeAt = 0

  constructor(stage: ClientStage, habit: Habit, usesVia: boolean) {
    this.#stage = stage
    this.#habit = habit
    this.#usesVia = usesVia
  }

  /** Whether a call of the current client has not ended. */
  get isBusy(): boolean {
    return this.#calls.size > 0
  }

  async run(): Promise<void> {
    const { net, random, untilTraffic } = this.#stage
    while (await untilTraffic()) {
      await this.#runClient()
      await net.sleep(200 + 4_000 * random())
    }
  }

  async #runClient(): Promise<void> {
    const { net, random, processes, log, optionsOf, isGone, untilTraffic, onJoinFailed } = this.#stage
    const options = optionsOf(this.#usesVia)
    if (options === undefined) return
    const { via, zone } = options
    const name = `${this.#habit}-client-${processes.length}`
    const record: ProcessRecord = { process: name, version: 'current', zone, freezes: [], minorities: [] }
    processes.push(record)
    log(`${name} starts with ${JSON.stringify(options)}`)
    const startedAt = net.now()
    const connected = await net.client({ ...options, name }).catch((error: unknown) => {
      if (!isShoalError(error, 'JOIN_FAILED')) throw error
      log(`${name} cannot connect: ${error.message}`)
      onJoinFailed?.(via, startedAt, error)
    })
    if (connected === undefined) return
    this.clientName = name
    this.#activeAt = net.now()
    const client: AppClient = { stub: connected.stub, clock: net, record, via }
    do await this.#act(client)
    while (this.#habit !== 'short-lived' && (await untilTraffic()) && (via === undefined || !isGone(via)))
    if (this.#habit === 'short-lived' && random() < 0.2) {
      await net.sleep(100 * random())
      this.#count('killed')
      record.exit = { how: 'crash', at: net.now(), hasAdopted: false }
      net.crash(connected)
    } else {
      await Promise.all(this.#calls)
      await connected.close()
      record.exit = { how: 'shutdown', at: net.now(), hasAdopted: false }
      if (this.#habit === 'short-lived') this.#count('short-lived')
    }
    log(`${name} has exited`)
  }

  async #act(client: AppClient): Promise<void> {
    const { net, random, pauseMsMax } = this.#stage
    const idleMs = this.isBusy ? 0 : net.now() - this.#activeAt
    if (idleMs >= MINUTES_MS && this.#habit !== 'frozen') this.#count('idle for minutes')
    if (this.#habit === 'busy' && this.isBusy) this.#count('busy')
    for (let left = this.#habit === 'busy' ? 1 : pick(random, [1, 1, 3]); left > 0; left--) this.#call(client)
    const pauseMs = pauseMsMax * pick(random, [0.02, 0.1, 0.3, 1, 1]) * (0.3 + 0.7 * random())
    if (this.#habit === 'busy') await net.sleep(BUSY_PAUSE_MS_MAX * random())
    else if (this.#habit === 'idle') await net.sleep(pauseMs)
    else if (this.#habit === 'frozen') await this.#freeze(client, pauseMs, idleMs >= STALE_MS)
  }

  #call(client: AppClient): void {
    const call = this.#stage.call(client).finally(() => {
      this.#calls.delete(call)
      this.#activeAt = this.#stage.net.now()
    })
    this.#calls.add(call)
  }

  /** Freezes the client within the first round trips of its calls, or after they have ended. */
  async #freeze({ record }: AppClient, durationMs: number, isRefreshing: boolean): Promise<void> {
    const { net, random, log, latencyMs } = this.#stage
    const name = record.process
    // A refresh takes at least two round trips.
    const refreshMs = 4 * latencyMs
    const delayMs = (isRefreshing ? refreshMs : pick(random, [refreshMs, 3 * refreshMs, 1_000, 1_000])) * random()
    await net.sleep(delayMs)
    this.#count(this.isBusy ? 'frozen during a call' : 'frozen between calls')
    if (isRefreshing) this.#count('frozen during a refresh')
    log(`${name} freezes`)
    record.freezes.push({ from: net.now(), to: net.now() + durationMs })
    net.freeze(name)
    await net.sleep(durationMs)
    log(`${name} thaws`)
    net.thaw(name)
    // The next invocation arrives through the event loop, like everything else that has waited.
    await net.sleep(1)
  }

  #count(situation: ClientSituation): void {
    this.#stage.count(`client with ${this.#usesVia ? 'via' : 'seeds'}: ${situation}`)
  }
}
