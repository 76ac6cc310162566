/**
 * Runs one node process on each host of a test network. Tests of network faults use it to check when the nodes
 * converge, which nodes were declared dead, and whether all nodes can call each other.
 */

import { SwitchedHosts } from '../../../harness/switched-hosts.ts'
import type { NodeOptions, SwimConfig } from '../../../src/index.ts'
import { type NodeProcess, NodeProcesses } from '../nodes/node-process.ts'
import type { View } from '../nodes/node-protocol.ts'
import { until } from '../until.ts'

/** The service that every node provides. */
export const SERVICE = 'everywhere'
export const GOSSIP_PORT = 7_946

/**
 * The lan profile with a failure detector that is four times as fast, so a crash is detected in 2 to 6 s instead of 10
 * to 20 s. The push/pull interval is unchanged, so that push/pull does not hide faults in gossip or partition healing.
 */
export const QUICK: Partial<SwimConfig> = { probeIntervalMs: 250, probeTimeoutMs: 125, gossipIntervalMs: 50 }
/** With `QUICK`, an unconfirmed suspicion in a small cluster lasts at most this long. */
export const QUICK_SUSPICION_MAX_MS = 6_000

export interface NetworkedOptions {
  readonly hosts: number
  /** The number of additional hosts that start without a node. Default 0. */
  readonly spare?: number
  readonly node?: NodeOptions
  /** Returns the address that a host's node binds to. Default: the host's own address. */
  readonly addressOf?: (host: number) => string
  /** If true, nodes are configured with a seed. If false, they join once and have no seed afterwards. Default true. */
  readonly permanentSeeds?: boolean
}

export type Prepare = (network: SwitchedHosts) => Promise<void>

export interface Death {
  readonly seenBy: string
  readonly name: string
  readonly at: number
}

/** Returns the name of the node on a host. */
export function nameOf(host: number): string {
  return `h${host}`
}

export class NetworkedNodes {
  readonly network: SwitchedHosts
  readonly #processes: NodeProcesses
  readonly #options: NetworkedOptions
  readonly #nodes = new Map<number, NodeProcess>()

  private constructor(network: SwitchedHosts, processes: NodeProcesses, options: NetworkedOptions) {
    this.network = network
    this.#processes = processes
    this.#options = options
  }

  /**
   * Resolves when all nodes see each other and each other's service. `prepare` can change the network before the nodes
   * start.
   */
  static async make(options: NetworkedOptions, prepare?: Prepare): Promise<NetworkedNodes> {
    const [network, processes] = await Promise.all([
      SwitchedHosts.make(options.hosts + (options.spare ?? 0)),
      NodeProcesses.prepare(),
    ])
    const made = new NetworkedNodes(network, processes, options)
    try {
      await prepare?.(network)
      await Promise.all(Array.from({ length: options.hosts }, (_, index) => made.start(index + 1)))
      await made.untilAgreed('all nodes see each other after their start')
      return made
    } catch (error) {
      await made.remove()
      throw error
    }
  }

  /** Runs `body` with a new set of nodes and removes them afterwards. Throws if a process exited in the meantime. */
  static async use(options: NetworkedOptions, body: (nodes: NetworkedNodes) => Promise<void>): Promise<void> {
    const nodes = await NetworkedNodes.make(options)
    try {
      await body(nodes)
      if (nodes.ended().length > 0) throw new Error(`processes ended: ${nodes.ended().join('; ')}`)
    } finally {
      await nodes.remove()
    }
  }

  /** Starts a node on a host that has none; its service runs when this resolves. */
  async start(host: number): Promise<NodeProcess> {
    const { node = {}, permanentSeeds = true } = this.#options
    const seed = this.#endpoint(1)
    const bind = this.#endpoint(host)
    const seeds = permanentSeeds ? [seed] : []
    const options = { bind, seeds, insecure: true, tuning: QUICK, ...node }
    const enter = this.network.enter(host)
    const { process } = await this.#processes.start(nameOf(host), options, enter)
    this.#nodes.set(host, process)
    // The seed may not be listening yet, so the join is retried.
    if (!permanentSeeds && host !== 1) {
      await until(`${nameOf(host)} has joined`, async () => {
        await process.request('join', [seed])
        return Object.keys((await process.request('view')).members).length > 1
      })
    }
    await process.request('provide', SERVICE)
    return process
  }

  at(host: number): NodeProcess {
    const node = this.#nodes.get(host)
    if (node === undefined) throw new Error(`there is no node on host ${host}`)
    return node
  }

  get hosts(): readonly number[] {
    return [...this.#nodes.keys()].sort((a, b) => a - b)
  }

  /** Excludes the host's node from all later checks. */
  forget(host: number): void {
    this.#nodes.delete(host)
  }

  /** Waits until the condition holds for the view of each of these nodes. Returns the elapsed ms. */
  async untilViews(
    what: string,
    hosts: readonly number[],
    holds: (view: View) => boolean,
    within = 20_000,
  ): Promise<number> {
    const startedAt = performance.now()
    await this.#processes.untilAll(
      what,
      hosts.map((host) => this.at(host)),
      holds,
      within,
    )
    return Math.round(performance.now() - startedAt)
  }

  /** Waits until all these nodes see each other alive, and list each other's service. */
  untilAgreed(what: string, hosts: readonly number[] = this.hosts, within?: number): Promise<number> {
    const names = hosts.map(nameOf)
    const agreed = ({ members, services }: View): boolean =>
      names.every((name) => members[name] === 'alive' && services[SERVICE]?.includes(name))
    return this.untilViews(what, hosts, agreed, within)
  }

  /**
   * Calls every one of these nodes from every one of them, and describes the calls that failed. Each node makes one
   * call at a time.
   */
  async failedCalls(hosts: readonly number[] = this.hosts): Promise<readonly string[]> {
    const failed: string[] = []
    for (let step = 0; step < hosts.length; step++) {
      const calls = hosts.map((from, index) => this.#failedCall(from, hosts[(index + step) % hosts.length] as number))
      failed.push(...(await Promise.all(calls)).filter((failure) => failure !== undefined))
    }
    return failed
  }

  /** Waits until all these nodes can call each other, and prints the failures until then. */
  async untilCallable(what: string, hosts: readonly number[] = this.hosts): Promise<number> {
    const startedAt = performance.now()
    let failed: readonly string[] = []
    const poll = async (): Promise<boolean> => {
      failed = await this.failedCalls(hosts)
      if (failed.length > 0) process.stdout.write(`${what}, not yet: ${failed.join('; ')}\n`)
      return failed.length === 0
    }
    await until(what, poll, { every: 250, within: 30_000, show: () => failed })
    return Math.round(performance.now() - startedAt)
  }

  /** Returns the `dead` events at these nodes since the wall-clock time `at`. */
  async deathsSince(at: number, hosts: readonly number[] = this.hosts): Promise<readonly Death[]> {
    return this.#eventsOf('dead', at, hosts)
  }

  /** Returns the `suspect` events at these nodes since the wall-clock time `at`. */
  async suspicionsSince(at: number, hosts: readonly number[] = this.hosts): Promise<readonly Death[]> {
    return this.#eventsOf('suspect', at, hosts)
  }

  /** Returns the fault messages of one node that contain `kind` and name the other node. */
  async faultsAbout(host: number, about: number, kind: string): Promise<readonly string[]> {
    const { faults } = await this.at(host).request('heard')
    return faults.filter((fault) => fault.includes(kind) && fault.includes(nameOf(about)))
  }

  /** Returns the name and stderr of each process that has exited. */
  ended(): readonly string[] {
    return [...this.#nodes.values()].filter((node) => !node.isRunning).map(({ name, stderr }) => `${name}: ${stderr}`)
  }

  async remove(): Promise<void> {
    await this.#processes.stop()
    await this.network.remove()
  }

  async #failedCall(from: number, to: number): Promise<string | undefined> {
    const options = { timeout: 5_000, nodes: [nameOf(to)] }
    const result = await this.at(from).request('attempt', SERVICE, 'who', [], options)
    return result.ok
      ? undefined
      : `${nameOf(from)} to ${nameOf(to)} after ${Math.round(result.tookMs)} ms: ${result.message}`
  }

  #endpoint(host: number): string {
    return `${this.#options.addressOf?.(host) ?? this.network.address(host)}:${GOSSIP_PORT}`
  }

  async #eventsOf(type: 'dead' | 'suspect', since: number, hosts: readonly number[]): Promise<readonly Death[]> {
    const heard = await Promise.all(hosts.map((host) => this.at(host).request('heard')))
    return heard.flatMap(({ members }, index) =>
      members
        .filter((event) => event.type === type && event.at >= since)
        .map(({ name, at }) => ({ seenBy: nameOf(hosts[index] as number), name, at })),
    )
  }
}
