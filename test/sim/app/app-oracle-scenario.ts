/**
 * The part of the application simulation in which a member is the oracle for clients. The member repeats each call of
 * each client at the same moment, while the providers go through deploys, rollbacks, changes of `meta` and lost hosts.
 * `app-oracle-history.ts` compares the answers. The calls must also pass the checks of `app-history.ts`.
 *
 * It has a small cluster of its own, whose handlers never fail and whose network loses no packets, because two callers
 * would otherwise differ by chance.
 */

import { type Random, seededRandom, shuffle } from '../../../src/base/random.ts'
import type { Client, Registration, ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { type AppClient, type ClientStage, ClientUser } from './app-client.ts'
import { type Counter, HABITS, PAIR_STYLES, type PairStyle } from './app-counters.ts'
import { checkHistory, emptyHistory, type ProcessRecord } from './app-history.ts'
import { kindOf, provideStore, send } from './app-oracle-calls.ts'
import {
  checkOracle,
  countersOfOracle,
  type InstancePeriod,
  type Loss,
  type OracleCall,
  type OracleHistory,
  type Request,
  type Version,
} from './app-oracle-history.ts'
import { pick } from './app-plan.ts'

const CHANGES_PER_SEED = 4
const QUIET_MS = 125_000
/** Larger metadata does not fit into a gossip message, so nodes fetch it separately. */
const LARGE_META_BYTES = 600
/** The styles that reveal an old view get extra weight. */
const STYLES: readonly PairStyle[] = [...PAIR_STYLES, 'where', 'where', 'all', 'one-way']
const NEVER = Number.POSITIVE_INFINITY

interface Provider {
  readonly node: ShoalNode
  readonly record: ProcessRecord
  registration?: Registration
  period?: InstancePeriod
}

/** The client and the member route alike. Only the contract of the style `compatible version` restricts the versions. */
const ROUTING = { versions: 'any' } as const

/** Returns the problems. */
export async function simulateOracle(
  seed: number,
  count: (counter: Counter) => void,
  log: (line: string) => void,
): Promise<string[]> {
  const random = seededRandom(seed ^ 0x5555_5555)
  const latencyMs = 1 + 9 * random()
  await using net = createTestNetwork({ seed, latencyMs, jitterMs: latencyMs * random() })
  const scenario = new OracleScenario(net, random, count, (line) => log(`${Math.round(net.now())} ${line}`))
  return await net.run(scenario.run(latencyMs), { timeout: 600_000 }).catch((error: Error) => [error.message])
}

class OracleScenario {
  readonly #net: TestNetwork
  readonly #random: Random
  readonly #count: (counter: Counter) => void
  readonly #log: (line: string) => void
  readonly #history = emptyHistory()
  readonly #oracle: OracleHistory = { pairs: [], instances: [], losses: [] }
  readonly #problems: string[] = []
  readonly #providers = new Set<Provider>()
  /** The names of the providers, which clients look up as they would look up a DNS name. */
  readonly #seeds: string[] = []
  /** The names that no process will have again. */
  readonly #gone = new Set<string>()
  readonly #styles = new Map<AppClient, readonly PairStyle[]>()
  readonly #background: Promise<unknown>[] = []
  readonly #paddingBytes: number
  #member!: Provider
  #version: Version = '1.0.0'
  #quietUntil = 0
  #isOver = false

  constructor(net: TestNetwork, random: Random, count: (counter: Counter) => void, log: (line: string) => void) {
    this.#net = net
    this.#random = random
    this.#count = count
    this.#log = log
    this.#paddingBytes = pick(random, [0, 0, 700, 5_000])
  }

  async run(latencyMs: number): Promise<string[]> {
    const [net, random] = [this.#net, this.#random]
    this.#log('ORACLE: a member repeats the calls of clients')
    this.#member = await this.#startNode('member')
    for (let replica = pick(random, [2, 2, 3]); replica > 0; replica--) await this.#start(replica === 1)
    await net.settled()
    const stage = this.#createStage(latencyMs)
    const users = HABITS.map((habit) => new ClientUser(stage, habit, random() < 0.35).run())
    const quietAfter = random() < 0.25 ? Math.floor(CHANGES_PER_SEED * random()) : undefined
    for (let index = 0; index < CHANGES_PER_SEED; index++) {
      await net.sleep(pick(random, [1_000, 5_000, 20_000]) * random())
      // The change happens while all clients are idle or frozen.
      if (index === quietAfter) this.#quietUntil = net.now() + QUIET_MS
      await this.#change()
      await net.sleep(Math.max(0, this.#quietUntil - net.now()))
    }
    await net.sleep(14_000)
    this.#isOver = true
    await Promise.all(users)
    await Promise.all(this.#background)
    await net.sleep(1_000) // for one-way calls
    for (const counter of countersOfOracle(this.#oracle)) this.#count(counter)
    return [...this.#problems, ...checkHistory(this.#history), ...checkOracle(this.#oracle)]
  }

  #createStage(latencyMs: number): ClientStage {
    const [net, random] = [this.#net, this.#random]
    return {
      net,
      random,
      latencyMs,
      processes: this.#history.processes,
      count: this.#count,
      log: this.#log,
      pauseMsMax: 40_000,
      optionsOf: (usesVia) => ({
        ...ROUTING,
        ...(usesVia ? { via: pick(random, [...this.#providers]).node.name } : { seeds: this.#seeds }),
      }),
      isGone: (node) => this.#gone.has(node),
      untilTraffic: async () => {
        if (net.now() < this.#quietUntil) await net.sleep(this.#quietUntil - net.now())
        return !this.#isOver
      },
      call: (client) => this.#callBoth(client),
      onJoinFailed: (via, startedAt, { message }) => {
        const isUp = ({ node, from, to }: InstancePeriod) => (via ?? node) === node && from < startedAt && to === NEVER
        if (this.#oracle.instances.some(isUp)) this.#problems.push(`A client could connect, but: ${message}`)
      },
    }
  }

  async #callBoth(appClient: AppClient): Promise<void> {
    const { stub, record, via } = appClient
    const request = this.#chooseRequest(appClient)
    const [client, member] = [this.#recordCall(request, record), this.#recordCall(request, this.#member.record)]
    this.#oracle.pairs.push({ request, via, client, member })
    const { node } = this.#member
    this.#background.push(this.#send(node.stub.bind(node) as Client['stub'], request, member, via))
    await this.#send(stub, request, client)
  }

  /** Most clients keep to a few styles, because one style can cause the refreshes that another style lacks. */
  #chooseRequest(client: AppClient): Request {
    const random = this.#random
    const styles = this.#styles.get(client) ?? shuffle([...STYLES], random).slice(0, pick(random, [1, 1, 2, 12]))
    this.#styles.set(client, styles)
    const wanted = pick(random, styles)
    const versions = [...this.#providers].flatMap(({ period }) => period?.version ?? [])
    const needsNewVersion = wanted === 'new method' || wanted === 'compatible version'
    const isPointless = needsNewVersion ? !versions.includes('1.1.0') : wanted === 'missing version' && random() < 0.9
    const style = isPointless ? 'two-way' : wanted
    const version = versions.includes(this.#version) ? this.#version : versions[0]
    return {
      style,
      timeout: pick(random, [3_000, 15_000]),
      retries: style === 'missing version' ? 2 : pick(random, [undefined, undefined, undefined, 0]),
      key: style === 'key' ? `customer-${Math.floor(5 * random())}` : undefined,
      version: style === 'version' ? version : style === 'missing version' ? '9.0.0' : undefined,
    }
  }

  #recordCall({ style, timeout }: Request, caller: ProcessRecord): OracleCall {
    const { operations } = this.#history
    const startedAt = this.#net.now()
    const call: OracleCall = {
      id: `store:${operations.length}`,
      kind: kindOf(style),
      caller,
      startedAt,
      deadline: style === 'one-way' ? undefined : startedAt + timeout,
      mustStayInZone: false,
      executors: [],
      deliveryIds: [],
      ranOn: [],
      reached: [],
      failedAt: [],
    }
    operations.push(call)
    return call
  }

  async #send(stub: Client['stub'], request: Request, call: OracleCall, onlyNode?: string): Promise<void> {
    const { caller, id } = call
    this.#log(`${caller.process} sends ${id} (${request.style})`)
    const answer = await send(stub, request, call, onlyNode)
    if (caller.exit?.how === 'crash') return
    call.answer = answer
    call.answeredAt = this.#net.now()
    this.#log(`${caller.process} gets ${answer.outcome} ${answer.code ?? ''} for ${id}`)
  }

  async #change(): Promise<void> {
    const change = pick(this.#random, ['release', 'release', 'release', 'meta', 'meta', 'lost host', 'crash'] as const)
    if (change === 'release') await this.#roll()
    else if (change === 'meta') this.#movePrimary()
    else await this.#lose(pick(this.#random, [...this.#providers]), change)
  }

  /** Deploys the new version, or rolls it back. */
  async #roll(): Promise<void> {
    const random = this.#random
    this.#version = this.#version === '1.0.0' ? '1.1.0' : '1.0.0'
    this.#count(this.#version === '1.1.0' ? 'oracle: deploy' : 'oracle: rollback')
    const way = pick(random, ['in place', 'same name', 'lingers', 'closes', 'deleted', 'deleted'] as const)
    const pauseMsMax = pick(random, [300, 3_000])
    this.#log(`CHANGE: version ${this.#version} (${way})`)
    for (const old of [...this.#providers]) {
      const isPrimary = old.period?.isPrimary === true
      if (way === 'in place') {
        this.#count('oracle: services replaced in place')
        this.#endPeriod(old)
        await old.registration?.stop()
        await this.#provide(old, isPrimary)
      } else if (way === 'same name') {
        await this.#leave(old, way)
        await this.#start(isPrimary, old.node.name)
      } else {
        await this.#start(isPrimary)
        await this.#net.sleep(pauseMsMax * random())
        await this.#leave(old, way)
      }
      await this.#net.sleep(pauseMsMax * random())
    }
  }

  async #leave(provider: Provider, way: 'same name' | 'lingers' | 'closes' | 'deleted'): Promise<void> {
    const { node, record } = provider
    this.#log(`${record.process} leaves`)
    this.#remove(provider, way !== 'same name')
    await node.leave({ drain: 5_000 })
    record.exit = { how: 'shutdown', at: this.#net.now(), hasAdopted: false }
    if (way === 'lingers') return this.#count('oracle: node that has left still answers')
    await node.close()
    if (way !== 'deleted') return
    this.#count('oracle: deleted pod')
    // The host disappears after its last packets have arrived.
    await this.#net.sleep(100)
    this.#net.partition([node.name])
  }

  #movePrimary(): void {
    const providers = [...this.#providers]
    const replicas = providers.filter(({ period }) => !period?.isPrimary)
    const primary = pick(this.#random, replicas)
    this.#log(`CHANGE: ${primary.record.process} becomes the primary`)
    this.#count(this.#paddingBytes > LARGE_META_BYTES ? 'oracle: large meta' : 'oracle: small meta')
    for (const provider of providers) {
      provider.registration?.setMeta(this.#metaOf(provider === primary))
      this.#beginPeriod(provider, provider === primary)
    }
  }

  async #lose(provider: Provider, how: 'lost host' | 'crash'): Promise<void> {
    const net = this.#net
    const { node, record, period } = provider
    this.#log(`CHANGE: ${how} of ${record.process}`)
    this.#count(`oracle: ${how}`)
    const isSilent = how === 'lost host'
    const loss: Loss = { node: node.name, isSilent, at: net.now(), suspectedAt: NEVER, deadAt: NEVER }
    this.#oracle.losses.push(loss)
    this.#remove(provider, true)
    record.exit = { how: 'crash', at: net.now(), hasAdopted: false }
    if (isSilent) net.partition([node])
    net.crash(node)
    this.#background.push(this.#watchDetection(loss))
    await net.sleep(1_000 * this.#random())
    await this.#start(period?.isPrimary === true)
  }

  async #watchDetection(loss: Loss): Promise<void> {
    while (loss.deadAt === NEVER) {
      await this.#net.sleep(100)
      const state = this.#member.node.members().find(({ name }) => name === loss.node)?.state
      if (state !== 'alive') loss.suspectedAt = Math.min(loss.suspectedAt, this.#net.now())
      if (state !== 'alive' && state !== 'suspect') loss.deadAt = this.#net.now()
    }
    this.#log(`the member suspected ${loss.node} at ${Math.round(loss.suspectedAt)}, and now declares it dead`)
  }

  async #startNode(name: string): Promise<Provider> {
    const { processes } = this.#history
    const process = `${name}#${processes.length}`
    const record: ProcessRecord = { process, version: 'current', zone: undefined, freezes: [], minorities: [] }
    processes.push(record)
    const seeds = name === 'member' ? {} : { seeds: ['member'] }
    const node = await this.#net.node({ name, ...seeds, ...ROUTING })
    node.on('fault', (error) => this.#log(`${process} reports: ${error.message}`))
    return { node, record }
  }

  async #start(isPrimary: boolean, name = `store-${this.#history.processes.length}`): Promise<void> {
    const provider = await this.#startNode(name)
    await this.#provide(provider, isPrimary)
    this.#providers.add(provider)
    this.#seeds.push(name)
  }

  async #provide(provider: Provider, isPrimary: boolean): Promise<void> {
    const { node, record } = provider
    const execute = async (id: string): Promise<void> => {
      if (record.exit !== undefined) throw new Error('the process has exited')
      // The ID of a call ends with its position in the history.
      const call = this.#history.operations[Number(id.split(':')[1])] as OracleCall
      call.executors.push(record)
      call.ranOn.push(node.name)
      this.#log(`${record.process} runs ${id}`)
      await node.clock.sleep(100 * this.#random())
    }
    provider.registration = await provideStore(node, this.#version, this.#metaOf(isPrimary), execute)
    this.#log(`${record.process} provides version ${this.#version}${isPrimary ? ' as the primary' : ''}`)
    this.#beginPeriod(provider, isPrimary)
  }

  #metaOf(isPrimary: boolean): Record<string, string> {
    return { role: isPrimary ? 'primary' : 'replica', padding: 'x'.repeat(this.#paddingBytes) }
  }

  #beginPeriod(provider: Provider, isPrimary: boolean): void {
    this.#endPeriod(provider)
    provider.period = { node: provider.node.name, version: this.#version, isPrimary, from: this.#net.now(), to: NEVER }
    this.#oracle.instances.push(provider.period)
  }

  #endPeriod({ period }: Provider): void {
    if (period?.to === NEVER) period.to = this.#net.now()
  }

  #remove(provider: Provider, isForGood: boolean): void {
    const { name } = provider.node
    this.#endPeriod(provider)
    this.#providers.delete(provider)
    this.#seeds.splice(this.#seeds.indexOf(name), 1)
    if (isForGood) this.#gone.add(name)
  }
}
