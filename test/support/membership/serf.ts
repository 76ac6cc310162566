/**
 * A cluster of real Serf agents on loopback addresses. The cluster owns the processes, and kills each by its PID when
 * it is stopped or when this process exits.
 */
import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { promisify } from 'node:util'
import { freePort } from '../network/free-ports.ts'
import { until } from '../until.ts'

const run = promisify(execFile)
const START_TRIES = 3
const PORT_TAKEN = 'address already in use'

export interface SerfMember {
  readonly name: string
  readonly addr: string
  readonly port: number
  readonly tags: Readonly<Record<string, string>>
  readonly status: 'alive' | 'failed' | 'left' | 'leaving' | 'none'
}

/** Returns why Serf cannot run on this machine, or `undefined` if it can. */
export function serfMissing(): string | undefined {
  const { error, status } = spawnSync('serf', ['version'], { stdio: 'ignore' })
  if (error === undefined && status === 0) return undefined
  return `the 'serf' binary (Debian package serf) does not run here: ${error?.message ?? `it exits with ${status}`}`
}

/** Log messages by which memberlist and Serf say that they could not decrypt, decode or accept what they received. */
const REJECTED_INPUT = [
  /decod(e|ing)|decompress|decrypt|checksum|truncated|too short|zero bytes|bad type prefix/i,
  /invalid|not supported|unsupported|unknown type|unrecognized|unhandled|mismatch|ignoring (an )?alive/i,
  /failed to receive|failed to read remote state|push\/pull (merge|with)|failed fallback ping/i,
]
/** The same messages also report broken connections and timeouts, which a busy machine or a stopped process causes. */
const NETWORK_ERROR = /\b(dial|read|write) (tcp|udp)\b|\bEOF\b|timeout|deadline/

/**
 * Whether a log line shows that an agent received a message that violates the protocol. Agents also log many warnings that
 * depend only on timing, such as refuted suspicions, so this looks for known errors and ignores all other lines.
 */
export function isProtocolError(line: string): boolean {
  const message = /\[(?:WARN|ERR|ERROR)\] (?:memberlist|serf): (.*)/.exec(line)?.[1]
  return (
    message !== undefined && REJECTED_INPUT.some((pattern) => pattern.test(message)) && !NETWORK_ERROR.test(message)
  )
}

/** Like `until`, but waits long enough for several push/pulls (every 30 s), which repair a broadcast that missed a member. */
export const eventually: typeof until = (what, poll, options) =>
  until(what, poll, { within: 120_000, every: 100, ...options })

export class SerfAgent {
  readonly name: string
  /** The gossip address. */
  readonly address: string
  readonly plan: AgentPlan
  readonly #rpcAddress: string
  readonly #process: ChildProcess
  #log = ''

  constructor(plan: AgentPlan) {
    const { name, address, rpcAddress, join, key } = plan
    this.name = name
    this.address = address
    this.plan = plan
    this.#rpcAddress = rpcAddress
    const flags = ['-node', name, '-bind', address, '-rpc-addr', rpcAddress, '-log-level', 'debug']
    const joins = join.flatMap((seed) => ['-retry-join', seed])
    if (key !== undefined) flags.push('-encrypt', key)
    this.#process = spawn('serf', ['agent', ...flags, '-tag', `of=${name}`, '-retry-interval', '1s', ...joins])
    for (const stream of [this.#process.stdout, this.#process.stderr]) {
      stream?.on('data', (chunk: Buffer) => {
        this.#log += chunk.toString()
      })
    }
  }

  get log(): string {
    return this.#log
  }

  /** What `serf members` prints for this agent. */
  async members(): Promise<readonly SerfMember[]> {
    const flags = ['members', '-format', 'json', '-rpc-addr', this.#rpcAddress]
    const { stdout } = await run('serf', flags, { timeout: 60_000 })
    return (JSON.parse(stdout) as { members: readonly (Omit<SerfMember, 'addr'> & { addr: string })[] }).members
  }

  /** Returns the status of a member as this agent sees it. */
  async statusOf(name: string): Promise<SerfMember['status'] | undefined> {
    return (await this.members()).find((member) => member.name === name)?.status
  }

  /** Returns the events that this agent has emitted for a member, in order: join, leave, failed, update or reap. */
  eventsOf(name: string): string[] {
    return [...this.#log.matchAll(/EventMember(\w+)(?: \(forced\))?: (\S+)/g)]
      .filter(([, , member]) => member === name)
      .map(([, event]) => event!.toLowerCase())
  }

  /** Returns the log lines that mention `name`. */
  linesOf(name: string): string[] {
    return this.#log.split('\n').filter((line) => line.includes(name))
  }

  async setTag(key: string, value: string): Promise<void> {
    await run('serf', ['tags', '-set', `${key}=${value}`, '-rpc-addr', this.#rpcAddress], { timeout: 60_000 })
  }

  async sendEvent(name: string): Promise<void> {
    await run('serf', ['event', '-rpc-addr', this.#rpcAddress, '-coalesce=false', name], { timeout: 60_000 })
  }

  /**
   * Sends a query to all members, and returns how many have acknowledged it before its timeout. Each member
   * acknowledges once directly and through `relayFactor` other members.
   */
  async queryAcks(name: string, relayFactor: number = 0): Promise<number> {
    const flags = ['-rpc-addr', this.#rpcAddress, '-timeout', '2s', '-relay-factor', String(relayFactor)]
    const args = ['query', ...flags, name]
    const { stdout } = await run('serf', args, { timeout: 60_000 })
    return Number(/Total Acks: (\d+)/.exec(stdout)?.[1] ?? 0)
  }

  /** Announces that another member has left. */
  async forceLeave(name: string): Promise<void> {
    await run('serf', ['force-leave', '-rpc-addr', this.#rpcAddress, name], { timeout: 60_000 })
  }

  /** Leaves gracefully, and resolves when the process has exited. */
  async leave(): Promise<void> {
    const exited = once(this.#process, 'exit')
    await run('serf', ['leave', '-rpc-addr', this.#rpcAddress], { timeout: 60_000 })
    await exited
  }

  /**
   * Runs `serf keys` for the whole cluster through this agent. The command fails whenever members that are not agents
   * do not reply, so this returns its output regardless of the exit code.
   */
  keys(action: 'install' | 'use' | 'remove', key: string): Promise<string> {
    const args = ['keys', `-${action}=${key}`, '-rpc-addr', this.#rpcAddress]
    return new Promise((resolve) => {
      execFile('serf', args, { timeout: 60_000 }, (_error, stdout, stderr) => resolve(`${stdout}${stderr}`))
    })
  }

  /** Sends SIGKILL and waits for the exit. Does nothing if the process has already exited. */
  async kill(): Promise<void> {
    if (this.#process.pid === undefined || this.#process.exitCode !== null || this.#process.signalCode !== null) return
    const exited = once(this.#process, 'exit')
    this.#process.kill('SIGKILL')
    await exited
  }

  /** Sends SIGKILL without waiting, for the `exit` handler of this process. */
  killNow(): void {
    this.#process.kill('SIGKILL')
  }
}

export class SerfCluster {
  /** The agents that were started first. Restarted agents are not included. */
  readonly agents: readonly SerfAgent[]
  readonly #all: SerfAgent[]
  readonly #killAll = (): void => {
    for (const agent of this.#all) agent.killNow()
  }

  private constructor(agents: readonly SerfAgent[]) {
    this.agents = agents
    this.#all = [...agents]
    process.once('exit', this.#killAll)
  }

  /**
   * Starts one agent per host, with the encryption key if one is given. Resolves when all agents see each other as
   * alive.
   */
  static async start(hosts: readonly string[], key?: string): Promise<SerfCluster> {
    for (let tries = 1; ; tries++) {
      try {
        return await SerfCluster.#startOnce(hosts, key)
      } catch (error) {
        // Another process may take a free port before the agent binds it.
        if (tries === START_TRIES || !String(error).includes(PORT_TAKEN)) throw error
      }
    }
  }

  static async #startOnce(hosts: readonly string[], key?: string): Promise<SerfCluster> {
    const plans: AgentPlan[] = []
    for (const [index, host] of hosts.entries()) {
      const address = `${host}:${await freePort(host)}`
      const join = plans.map((plan) => plan.address)
      plans.push({ name: `serf-${index + 1}`, address, rpcAddress: `${host}:${await freePort(host)}`, join, key })
    }
    const cluster = new SerfCluster(plans.map((plan) => new SerfAgent(plan)))
    try {
      await until('every serf agent sees all of them alive', () => cluster.#isWhole(), { within: 90_000, every: 200 })
      return cluster
    } catch (error) {
      const logs = cluster.agents.map((agent) => agent.log).join('\n')
      await cluster.stop()
      throw new Error(`${String(error)}\n${logs}`)
    }
  }

  /** Restarts an agent that has exited under the same name, at its old address or on `host`. */
  async restart({ plan }: SerfAgent, host?: string): Promise<SerfAgent> {
    const address = host === undefined ? plan.address : `${host}:${await freePort(host)}`
    const rpcHost = host ?? plan.rpcAddress.slice(0, plan.rpcAddress.lastIndexOf(':'))
    const rpcAddress = `${rpcHost}:${await freePort(rpcHost)}`
    const join = this.agents.map((agent) => agent.address).filter((seed) => seed !== plan.address)
    const agent = new SerfAgent({ ...plan, address, rpcAddress, join })
    this.#all.push(agent)
    return agent
  }

  /**
   * Returns the log lines, of all agents that have run in this cluster, that show that an agent could not accept a
   * message.
   */
  protocolErrors(): string[] {
    return this.#all.flatMap(({ name, log }) =>
      log
        .split('\n')
        .filter(isProtocolError)
        .map((line) => `${name}: ${line.trim()}`),
    )
  }

  async stop(): Promise<void> {
    await Promise.all(this.#all.map((agent) => agent.kill()))
    process.removeListener('exit', this.#killAll)
  }

  async #isWhole(): Promise<boolean> {
    // The command fails for an agent that is not listening yet, which counts as not converged.
    const failed = this.agents.find(({ log }) => log.includes(PORT_TAKEN))
    if (failed !== undefined) throw new Error(`${failed.name}: ${PORT_TAKEN}`)
    const views = await Promise.all(this.agents.map((agent) => agent.members().catch(() => [])))
    return views.every((view) => view.filter(({ status }) => status === 'alive').length === this.agents.length)
  }
}

export interface AgentPlan {
  readonly name: string
  readonly address: string
  readonly rpcAddress: string
  readonly join: readonly string[]
  readonly key: string | undefined
}
