/**
 * A cluster for tests that restart or kill processes under load. Every process provides and calls the ledger service,
 * and a client node in the test's own process only calls it. At the end, the outcome of every call is accounted for.
 */
import { createNode, type NodeInspection, type NodeOptions, type ShoalNode } from '../../../src/index.ts'
import { until } from '../until.ts'
import { executions, Ledger, LedgerLoad, type LoadFailure, type LoadPlan, type LoadTally } from './ledger.ts'
import { type NodeProcess, NodeProcesses } from './node-process.ts'
import { type PeerLoss, PeerWatch } from './peer-watch.ts'

export interface LedgerClusterPlan {
  readonly processes: number
  /** Calls per second from each process, and from the client. */
  readonly load: { readonly ofEach: number; readonly ofClient: number }
  /** How long a handler works on each call. */
  readonly workMs: number
  /** The timeout of each call. The default of 30 s only guards against a hang. */
  readonly timeoutMs?: number
  readonly options?: Pick<NodeOptions, 'profile' | 'tuning' | 'recheckInterval'>
}

export interface Restart {
  readonly callsOn?: boolean
  readonly samePorts?: boolean
}

interface Addresses {
  readonly gossip: string
  readonly rpc: string
}

/** The outcome of all calls. */
export interface Account {
  readonly calls: number
  readonly callsPerSecond: number
  readonly failures: readonly LoadFailure[]
  /** Calls whose handlers ran more than once. */
  readonly duplicates: readonly string[]
  /** The non-idempotent calls among them. An idempotent call may also run twice when a busy machine pauses its node. */
  readonly duplicateCharges: readonly string[]
  /** The highest number of executions of any one call. */
  readonly executionsMax: number
  /** Charges whose handlers ran. */
  readonly chargesExecuted: number
  readonly charges: number
  readonly answered: Readonly<Record<string, number>>
}

const HANG_GUARD = { within: 60_000 }
const CLIENT = 'client'
const TIMEOUT_MS = 30_000

export class LedgerCluster {
  readonly client: ShoalNode
  readonly names: readonly string[]
  readonly #processes: NodeProcesses
  readonly #plan: LedgerClusterPlan
  readonly #byName = new Map<string, NodeProcess>()
  readonly #addresses = new Map<string, Addresses>()
  readonly #tallies: LoadTally[] = []
  #clientLoad: LedgerLoad | undefined
  #startedAt = 0

  private constructor(processes: NodeProcesses, client: ShoalNode, plan: LedgerClusterPlan) {
    this.#processes = processes
    this.#plan = plan
    this.client = client
    this.names = Array.from({ length: plan.processes }, (_, index) => `p${index}`)
  }

  static async start(plan: LedgerClusterPlan): Promise<LedgerCluster> {
    const processes = await NodeProcesses.prepare()
    const { cluster } = processes
    const client = await createNode({ cluster, name: CLIENT, bind: '127.0.0.1:0', ...plan.options })
    const self = new LedgerCluster(processes, client, plan)
    await Promise.all(self.names.map((name) => self.#startOne(name)))
    await processes.untilAll('all know all instances', processes.running, ({ services }) => {
      return services[Ledger.name]?.length === plan.processes
    })
    await client.waitForServices([Ledger], { min: plan.processes })
    return self
  }

  get running(): readonly NodeProcess[] {
    return this.#processes.running
  }

  /** Returns the gossip address of a process. */
  addressOf(name: string): string {
    return this.#addresses.get(name)!.gossip
  }

  process(name: string): NodeProcess {
    return this.#byName.get(name)!
  }

  /** Starts the load on all nodes, and waits until every process has answered calls. */
  async startLoad(): Promise<void> {
    this.#startedAt = performance.now()
    this.#clientLoad = new LedgerLoad(this.client, this.#loadOf(this.#plan.load.ofClient))
    await Promise.all(this.running.map((process) => this.#startLoadOf(process)))
    await this.untilAnswers(this.names)
  }

  /** Waits until the client has received ten more answers from each of these nodes. */
  async untilAnswers(names: readonly string[]): Promise<void> {
    const answered = (name: string): number => this.#clientLoad?.tally().answered[name] ?? 0
    const wanted = names.map((name) => ({ name, count: answered(name) + 10 }))
    await until('each gives answers', () => wanted.every(({ name, count }) => answered(name) >= count), {
      within: 60_000,
      show: () => this.#clientLoad?.tally().answered,
    })
  }

  /**
   * Ends a process with SIGTERM, and starts a new process with the same name and load. With `callsOn`, the old process
   * keeps calling until it has left. With `samePorts`, the new process reuses the old ports.
   */
  async restart(name: string, { callsOn = false, samePorts = false }: Restart = {}): Promise<NodeJS.Signals | null> {
    const process = this.process(name)
    if (callsOn) await process.request('leave')
    this.#tallies.push(await process.request('stopLoad'))
    const signal = await process.terminate()
    await this.#startLoadOf(await this.#startOne(name, samePorts ? this.#addresses.get(name) : undefined))
    return signal
  }

  /**
   * Kills a process with SIGKILL. The other nodes record their calls to that process until the returned function is
   * called. The calls that the killed process made are not accounted for.
   */
  async kill(name: string): Promise<() => Promise<readonly PeerLoss[]>> {
    const others = this.running.filter((process) => process.name !== name)
    await until(
      'all others are connected to it',
      async () => {
        const inspections = await Promise.all(others.map((process) => process.request('inspect')))
        return [this.client.inspect(), ...inspections].every((each) => isConnectedTo(name, each))
      },
      HANG_GUARD,
    )
    const watch = new PeerWatch(this.client, name)
    await Promise.all(others.map((process) => process.request('watchPeer', name)))
    await this.process(name).kill()
    return async () => [watch.stop(), ...(await Promise.all(others.map((process) => process.request('peerLoss'))))]
  }

  /**
   * True if the failed call was a charge in flight on the victim, reported as maybe executed, and no earlier attempt
   * executed it.
   */
  static isLossOn(victim: string, { id, executed, node, attempts }: LoadFailure): boolean {
    const before = attempts.slice(0, -1)
    const isCharge = id.startsWith('charge/')
    return isCharge && executed === 'maybe' && node === victim && before.every((attempt) => attempt.executed === 'no')
  }

  /** Waits until all processes see the node as dead, and the client has removed its instance. */
  async untilDead(name: string): Promise<void> {
    await this.#processes.untilAll(`${name} is dead to all`, this.running, ({ members, services }) => {
      return members[name] === 'dead' && services[Ledger.name]?.includes(name) === false
    })
    await until(`${name} is not listed here`, () => !this.client.getNodes(Ledger).includes(name), HANG_GUARD)
  }

  /** Stops the load and returns the outcome of all calls. */
  async settle(): Promise<Account> {
    const tallies = await Promise.all(this.running.map((process) => process.request('stopLoad')))
    const client = await this.#clientLoad?.stop()
    const seconds = (performance.now() - this.#startedAt) / 1_000
    const all = [...this.#tallies, ...tallies, ...(client === undefined ? [] : [client])]
    const calls = sum(all.map(({ charges, reads }) => charges + reads))
    const counts = [...executions(this.#processes.folder)]
    const answered: Record<string, number> = {}
    for (const tally of all) {
      for (const [node, count] of Object.entries(tally.answered)) answered[node] = (answered[node] ?? 0) + count
    }
    return {
      calls,
      callsPerSecond: calls / seconds,
      failures: all.flatMap(({ failures }) => failures),
      duplicates: counts.filter(([, count]) => count > 1).map(([id]) => id),
      duplicateCharges: counts.filter(([id, count]) => count > 1 && id.startsWith('charge/')).map(([id]) => id),
      executionsMax: counts.reduce((most, [, count]) => Math.max(most, count), 0),
      chargesExecuted: counts.filter(([id]) => id.startsWith('charge/')).length,
      charges: sum(all.map(({ charges }) => charges)),
      answered,
    }
  }

  async stop(): Promise<void> {
    await this.client.close()
    await this.#processes.stop()
  }

  async #startOne(name: string, at?: Addresses): Promise<NodeProcess> {
    const where = at === undefined ? {} : { bind: at.gossip, rpc: { bind: at.rpc } }
    const options = { seeds: [this.client.address], ...this.#plan.options, ...where }
    const { process, address, rpcAddress } = await this.#processes.start(name, options)
    this.#byName.set(name, process)
    this.#addresses.set(name, { gossip: address, rpc: rpcAddress })
    await process.request('provideLedger', this.#processes.folder)
    return process
  }

  async #startLoadOf(process: NodeProcess): Promise<void> {
    await process.request('startLoad', this.#loadOf(this.#plan.load.ofEach))
  }

  #loadOf(callsPerSecond: number): LoadPlan {
    return { callsPerSecond, workMs: this.#plan.workMs, timeoutMs: this.#plan.timeoutMs ?? TIMEOUT_MS }
  }
}

function isConnectedTo(name: string, { rpc }: NodeInspection): boolean {
  return rpc.peers.peers.some(({ node, connections }) => node === name && connections.length > 0)
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0)
}
