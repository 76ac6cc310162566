/**
 * The in-memory network for users' own tests. Its nodes run the production code on simulated sockets, clocks and random
 * numbers. This file owns the nodes and hosts. `SimulatedLinks` decides what happens to packets, and `TimeSource`
 * defines how time passes.
 */
import { invalidInput, invalidOption, ShoalError } from '../base/errors.ts'
import { checkValue, plainOptions, ms as time } from '../base/options.ts'
import { ignoreRejection, isThenable } from '../base/promises.ts'
import { type Random, randomInt, seededRandom } from '../base/random.ts'
import type { Runtime } from '../base/runtime.ts'
import { CLIENT_OPTIONS, type Client, startClient } from '../client/create-client.ts'
import { startNode } from '../node/create-node.ts'
import { sharedVariables } from '../node/options/process-environment.ts'
import { NODE_OPTIONS } from '../node/options/resolve-options.ts'
import type { ShoalNode } from '../node/shoal-node.ts'
import { currentCall, type IncomingCall } from '../rpc/index.ts'
import { awaitsMeta, disagreement } from './convergence.ts'
import { MemoryHost } from './memory-host.ts'
import { MemoryNetwork } from './memory-network.ts'
import {
  checkLimit,
  checkNodeOptions,
  checkSkip,
  DEFAULT_LIMIT_MS,
  delay,
  fraction,
  type ResolvedNetworkOptions,
  resolveNetworkOptions,
  type TestClientOptions,
  type TestNetworkOptions,
  type TestNodeOptions,
  type TimeLimit,
} from './network-options.ts'
import { type NodeEntry, type NodeRef, NodeTable, type Process } from './node-table.ts'
import { SimulatedLinks } from './simulated-links.ts'
import { closedError, RealTime, type TimeSource } from './time-source.ts'
import { VirtualTime } from './virtual-time.ts'

export interface TestNetworkStats {
  /** Datagrams and stream segments sent. */
  readonly packets: number
  /** Packets dropped at random, by `loss`. */
  readonly lost: number
  /** Packets dropped by `partition` or `cut`. */
  readonly cut: number
  readonly connections: number
  /** The number of running nodes. */
  readonly nodes: number
  /** Pending timers and in-flight packets. In real time, this counts only the test's own waits. */
  readonly pending: number
}

const GOSSIP_PORT = 7_946
/** Interval at which `settled` compares the nodes. */
const POLL_MS = 10
/** How long `settled` waits for large metas. A provider may never deliver its meta, which must not fail a test. */
const META_WAIT_MS = 3_000
/** The nodes and clients whose `leave` and `close` methods `thawBeforeShutdown` has wrapped. */
const wrapped = new WeakSet<ShoalNode | Client>()

/**
 * Creates an in-memory network on which real nodes run in virtual time, for tests. Add nodes with `net.node()`. Throws
 * INVALID_OPTION.
 *
 * @example
 * ```ts
 * const net = createTestNetwork()
 * const server = await net.node({ name: 'server' })
 * const client = await net.node({ name: 'client' })
 * await server.provide(Users, { get: (id) => ({ id, name: 'Ada' }) })
 * await net.settled() // advances time until all nodes agree
 * const user = await net.run(client.stub(Users).get('42'))
 * await net.close()
 * ```
 */
export function createTestNetwork(options: TestNetworkOptions = {}): TestNetwork {
  return new TestNetwork(resolveNetworkOptions(options))
}

/**
 * An in-memory network that can simulate crashes, partitions, packet loss and latency. Create one with
 * `createTestNetwork`.
 */
export class TestNetwork implements AsyncDisposable {
  readonly #options: ResolvedNetworkOptions
  readonly #random: Random
  readonly #time: TimeSource
  readonly #network: MemoryNetwork
  readonly #hosts = new Map<string, MemoryHost>()
  /** Finds the host that serves a call by its clock function, even after another host has taken over its address. */
  readonly #hostsByClock = new WeakMap<() => number, MemoryHost>()
  readonly #nodes = new NodeTable()
  /** Crashed nodes that are still closing. */
  readonly #closing = new Set<Promise<void>>()
  /** Nodes and clients that are starting, by address. */
  readonly #starting = new Map<string, Promise<unknown>>()
  #skippedMs = 0
  #unnamed = 0
  #unnamedClients = 0
  #closed: Promise<void> | undefined

  /** @internal Use `createTestNetwork`. */
  constructor(options: ResolvedNetworkOptions) {
    const { seed, latencyMs, jitterMs, loss, time } = options
    this.#options = options
    this.#random = seededRandom(seed)
    this.#time = time === 'virtual' ? new VirtualTime() : new RealTime()
    this.#network = new MemoryNetwork(
      { ...this.#time.clock, wallMs: () => this.#wallMs() },
      new SimulatedLinks({ latencyMs, jitterMs, loss }, seededRandom(this.#nextSeed())),
    )
  }

  /**
   * Starts a node like `createNode`, and lets time pass until it has started. Rejects like `createNode`, and with
   * INVALID_OPTION for a name that is in use or an option that the network sets itself.
   */
  async node(given: TestNodeOptions = {}): Promise<ShoalNode> {
    const options = plainOptions(given, NODE_OPTIONS)
    this.#assertOpen()
    checkNodeOptions(options, this.#options.time)
    const { seeds, name = `node-${++this.#unnamed}`, cluster = this.#options.cluster, ...rest } = options
    const { host, runtime } = this.#createHost(name)
    const { address } = host
    const bind = `${address}:${GOSSIP_PORT}`
    const before = new Set(this.#nodes.running())
    const isDefault = (each: NodeEntry): boolean => before.has(each) || !each.hasOwnSeeds
    const seedsNow = (): string[] => {
      const wanted = seeds?.map((seed) => this.#nodes.addressOf(seed)) ?? this.#addressesIn(cluster, isDefault)
      return wanted.filter((each) => each !== address).map((each) => `${each}:${GOSSIP_PORT}`)
    }
    const isAlone = seeds?.length === 0
    const rpc = { ...rest.rpc, advertise: address }
    const own = { name, cluster, bind, advertise: address, rpc, seeds: isAlone ? [] : seedsNow }
    // The seed function only reads the table of nodes, so its result need not be remembered.
    const starting = startNode({ seedInterval: 0, ...rest, ...own }, runtime, {
      SHOAL_ZONE: sharedVariables()['SHOAL_ZONE'],
    }).then((node) => {
      this.#nodes.add({ node, host, address, hasOwnSeeds: seeds !== undefined })
      return node
    })
    return this.#untilStarted(address, starting)
  }

  /**
   * Creates a client like `createClient`, and lets time pass until it has connected. `crash`, `freeze`, `thaw`,
   * `partition` and `cut` accept the client or its name, which is `client-1`, `client-2` and so on by default. Rejects
   * like `createClient`, and with INVALID_OPTION for a name that is in use.
   */
  async client(given: TestClientOptions = {}): Promise<Client> {
    const options = plainOptions(given, CLIENT_OPTIONS)
    this.#assertOpen()
    checkNodeOptions(options, this.#options.time)
    const { seeds, via, name = `client-${++this.#unnamedClients}`, cluster = this.#options.cluster, ...rest } = options
    const seedsNow = (): string[] => {
      const wanted = seeds?.map((seed) => this.#nodes.addressOf(seed)) ?? this.#addressesIn(cluster, () => true)
      return wanted.map((each) => `${each}:${GOSSIP_PORT}`)
    }
    const target = via === undefined ? { seeds: seedsNow } : { via: this.#nodes.rpcAddressOf(via) }
    const { host, runtime } = this.#createHost(name)
    const starting = startClient({ ...rest, ...target, name, cluster }, runtime, {}).then((client) => {
      this.#nodes.addClient(name, client, host)
      return client
    })
    return this.#untilStarted(host.address, starting)
  }

  /** The running nodes, in the order in which they were started. */
  nodes(): ShoalNode[] {
    return this.#nodes.running().map(({ node }) => node)
  }

  /**
   * Simulates a crash: the node sends nothing more, and its connections are reset. Its handlers never return from
   * `sleep`. Its own calls are rejected, and its stop hooks run, so that your test leaves nothing open. A new node with
   * the same name gets the same address.
   */
  crash(node: NodeRef | Client): void {
    this.#assertOpen()
    const entry = this.#nodes.find(node)
    entry.host.crash()
    this.#nodes.remove(entry)
    const closing = entry.node.close().finally(() => this.#closing.delete(closing))
    this.#closing.add(closing)
  }

  /**
   * Suspends a node like SIGSTOP: none of its timers and socket handlers run, and its handlers do not return from
   * `sleep`. Its OS still accepts connections and buffers what arrives. Has no effect on a node that is frozen already.
   *
   * Your own timers and promises go on, and so do the methods that you call on the node. `leave` and `close` thaw it
   * first.
   */
  freeze(node: NodeRef | Client): void {
    this.#assertOpen()
    const entry = this.#nodes.find(node)
    entry.host.loop.freeze()
    thawBeforeShutdown(entry)
  }

  /**
   * Resumes a frozen node like SIGCONT: its expired timers run first, then it reads what has arrived. Has no effect on
   * a node that is not frozen.
   */
  thaw(node: NodeRef | Client): void {
    this.#assertOpen()
    this.#nodes.find(node).host.loop.thaw()
  }

  /**
   * Drops all packets between these groups. All other nodes, later ones included, form one more group: `partition([a])`
   * isolates `a`. Earlier partitions and cuts stay in place.
   */
  partition(...groups: readonly (readonly (NodeRef | Client)[])[]): void {
    this.#assertOpen()
    if (groups.length === 0 || !groups.every((group) => Array.isArray(group)))
      throw invalidInput('partition needs arrays of nodes or names, such as partition([a], [b, c])')
    this.#network.links.partition(groups.map((group) => this.#nodes.knownAddresses(group)))
  }

  /** Drops packets from one set of nodes to another. The opposite direction stays open. */
  cut(
    from: NodeRef | Client | readonly (NodeRef | Client)[],
    to: NodeRef | Client | readonly (NodeRef | Client)[],
  ): void {
    this.#assertOpen()
    this.#network.links.cut(this.#nodes.knownAddresses(from), this.#nodes.knownAddresses(to))
  }

  /**
   * Removes all partitions and cuts. Existing connections resume at the next TCP retransmission, which may take a
   * while.
   */
  heal(): void {
    this.#network.links.heal()
  }

  /** Sets the fraction of packets that are lost from now on, from 0 to 1. */
  setLoss(loss: number): void {
    this.#network.links.conditions.loss = checkValue('loss', loss, fraction, invalidOption)
  }

  /** Sets the one-way latency of packets sent from now on, in ms. */
  setLatency(latencyMs: number, jitterMs = 0): void {
    Object.assign(this.#network.links.conditions, {
      latencyMs: checkValue('latencyMs', latencyMs, delay, invalidOption),
      jitterMs: checkValue('jitterMs', jitterMs, delay, invalidOption),
    })
  }

  /** Returns the milliseconds of network time since the network was created. */
  now(): number {
    return this.#time.now()
  }

  /** Advances time by `ms`, and runs all timers and deliveries that become due. In real time, it waits. */
  async advance(ms: number): Promise<void> {
    this.#assertOpen()
    await this.#time.advance(checkValue('ms', ms, time(0)))
  }

  /**
   * Moves `node.clock.wallTime()` forward by `ms` without running the time between, on all nodes and clients, including
   * later ones. Timers, `net.now()` and `Date.now()` are not affected, so advance time afterwards to run the alarms
   * that have become due. Throws INVALID_ARGUMENT if `ms` is negative or would lead beyond the year 2099.
   *
   * @example
   * ```ts
   * net.skipWallTime(30 * 86_400_000)
   * await net.until(() => invoices.length === 1)
   * ```
   */
  skipWallTime(ms: number): void {
    this.#assertOpen()
    this.#skippedMs += checkSkip(ms, this.#wallMs())
  }

  /**
   * Resolves after `ms` of network time, but does not advance time itself. Use it in handlers. It does not resolve
   * while the handler's node is frozen, or after that node has crashed.
   */
  sleep(ms: number): Promise<void> {
    const delayMs = checkValue('ms', ms, time(0))
    const host = this.#hostOfHandler()
    const clock = host?.loop.clock ?? this.#time.clock
    return new Promise((resolve) => {
      clock.setTimeout(() => {
        if (host?.hasCrashed !== true) resolve()
      }, delayMs)
    })
  }

  /**
   * Advances time until the promise settles, and returns its outcome. Rejects with WAIT_TIMEOUT after the time limit.
   */
  run<T>(work: PromiseLike<T> | (() => PromiseLike<T>), limit: TimeLimit = {}): Promise<T> {
    this.#assertOpen()
    const limitMs = checkLimit('run', limit)
    return this.#untilSettled(typeof work === 'function' ? work() : work, limitMs)
  }

  /**
   * Advances time until the synchronous condition returns true. Rejects with WAIT_TIMEOUT after the time limit, or with
   * the error that the condition throws.
   */
  async until(condition: () => boolean, limit: TimeLimit = {}): Promise<void> {
    this.#assertOpen()
    if (typeof condition !== 'function')
      throw invalidInput(`until needs a function that returns true or false, got ${typeof condition}`)
    const limitMs = checkLimit('until', limit)
    const isMet = (): boolean => {
      const result: unknown = ignoreRejection(condition())
      if (isThenable(result))
        throw invalidInput('the condition of until returned a promise: use a synchronous function')
      return Boolean(result)
    }
    if (await this.#time.until(isMet, limitMs)) return
    throw waitTimeout(`the condition of 'until' was not true within ${limitMs} ms of network time`)
  }

  /**
   * Advances time until the cluster has converged: nodes that can reach each other see each other as alive, and know
   * each other's services. A frozen node must have been declared dead by the others. Rejects with WAIT_TIMEOUT after
   * the time limit, with the first disagreement in the message. Once the nodes agree, it waits up to 3 s for metas and
   * subscriptions that are too large for gossip.
   */
  async settled(limit: TimeLimit = {}): Promise<void> {
    this.#assertOpen()
    const limitMs = checkLimit('settled', limit)
    const limitAt = this.now() + limitMs
    let checkedAt = Number.NEGATIVE_INFINITY
    let difference: string | undefined
    const agree = (): boolean => {
      if (this.now() - checkedAt < POLL_MS) return false
      checkedAt = this.now()
      difference = this.#disagreement()
      return difference === undefined
    }
    if (await this.#time.until(agree, limitMs)) return this.#waitForMetas(Math.min(limitAt, this.now() + META_WAIT_MS))
    throw waitTimeout(`the nodes did not agree within ${limitMs} ms: ${difference ?? ''}`)
  }

  async #waitForMetas(limitAt: number): Promise<void> {
    const nodes = this.#nodes.running().filter(({ host }) => !host.loop.isFrozen)
    for (const each of nodes) {
      const hasMetas = (): boolean => !each.host.isUp || !awaitsMeta(each, nodes, this.#network.links)
      if (!hasMetas()) await this.#time.until(hasMetas, limitAt - this.now())
    }
  }

  stats(): TestNetworkStats {
    return { ...this.#network.counts, nodes: this.#nodes.running().length, pending: this.#time.pending() }
  }

  /** Closes all clients, all nodes without `leave`, and the network. */
  close(): Promise<void> {
    this.#closed ??= this.#close()
    return this.#closed
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  async #close(): Promise<void> {
    await this.#untilSettled(Promise.allSettled([...this.#starting.values()]), DEFAULT_LIMIT_MS)
    await this.#untilSettled(Promise.all([this.#nodes.closeAll(), ...this.#closing]), DEFAULT_LIMIT_MS)
    this.#time.close()
  }

  #createHost(name: string): { host: MemoryHost; runtime: Runtime } {
    const address = this.#nodes.addressOf(name)
    if (this.#hosts.get(address)?.isUp === true || this.#starting.has(address) || this.#nodes.clients.has(name))
      throw invalidOption(`a node named '${name}' is already running: crash or close it, or choose another name`)
    const host = new MemoryHost(this.#network, this.#hosts, address)
    this.#hostsByClock.set(host.loop.clock.monotonicMs, host)
    return { host, runtime: { clock: host.loop.clock, random: seededRandom(this.#nextSeed()), sockets: host } }
  }

  async #untilStarted<T>(address: string, starting: Promise<T>): Promise<T> {
    this.#starting.set(address, starting)
    const started = await this.#untilSettled(
      starting.finally(() => this.#starting.delete(address)),
      DEFAULT_LIMIT_MS,
    )
    this.#assertOpen()
    return started
  }

  async #untilSettled<T>(work: PromiseLike<T>, limitMs: number): Promise<T> {
    let isSettled = false
    const settle = (): void => {
      isSettled = true
    }
    work.then(settle, settle)
    if (await this.#time.until(() => isSettled, limitMs)) return work
    throw waitTimeout(`the promise was not settled within ${limitMs} ms of network time`)
  }

  /** The host of the node whose handler is running, or undefined outside a handler. */
  #hostOfHandler(): MemoryHost | undefined {
    const now = (currentCall() as IncomingCall | undefined)?.holder?.now
    return now && this.#hostsByClock.get(now)
  }

  #disagreement(): string | undefined {
    const present = this.#nodes.running().filter(({ node, host }) => {
      if (host.loop.isFrozen) return false
      return node.members().some(({ name, state }) => name === node.name && state === 'alive')
    })
    return disagreement(present, this.#network.links)
  }

  #addressesIn(cluster: string, isWanted: (each: NodeEntry) => boolean): string[] {
    return this.#nodes
      .running()
      .filter((each) => each.node.cluster === cluster && isWanted(each))
      .map(({ address }) => address)
  }

  #wallMs(): number {
    return this.#time.clock.wallMs() + Math.floor(this.#skippedMs)
  }

  #nextSeed(): number {
    return randomInt(this.#random, 0x1_0000_0000)
  }

  #assertOpen(): void {
    if (this.#closed !== undefined) throw closedError()
  }
}

/** A node needs its timers to shut down, so the clean-up of a test would hang on a node that stayed frozen. */
function thawBeforeShutdown({ node, host }: Process): void {
  if (wrapped.has(node)) return
  wrapped.add(node)
  const close = node.close.bind(node)
  node.close = () => {
    host.loop.thaw()
    return close()
  }
  if (!('join' in node)) return
  const leave = node.leave.bind(node)
  node.leave = (options) => {
    host.loop.thaw()
    return leave(options)
  }
}

/** Every WAIT_TIMEOUT has the field `missing`. The waits of a test network are not for services, so it is empty. */
function waitTimeout(message: string): ShoalError {
  return Object.assign(new ShoalError('WAIT_TIMEOUT', message), { missing: [] })
}
