/**
 * Runs nodes with default timeouts on hosts that have two networks. `eth0` is the private network 10.77.0.0/24, which
 * connects all hosts. `eth1` has the default route, so a node that knows no seed address advertises `eth1`.
 */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { SwitchedHosts } from '../../../harness/switched-hosts.ts'
import type { NodeOptions } from '../../../src/index.ts'
import { type NodeProcess, NodeProcesses } from '../nodes/node-process.ts'
import type { SeedScript } from '../nodes/scripted-seeds.ts'
import { until } from '../until.ts'

export interface Layout {
  /** Whether the hosts reach each other through `eth1`. */
  readonly isConnected: boolean
  /** Returns the `ip` commands that give a host its addresses and its default route. */
  readonly commands: (host: number) => readonly string[]
}

/** As in Docker Swarm, each container has the same address on the bridge of its own host. */
export const DOCKER_BRIDGE: Layout = {
  isConnected: false,
  commands: () => ['address add 172.18.0.3/16 dev eth1', 'route add default via 172.18.0.1'],
}

export const OPEN_PUBLIC_NETWORK: Layout = {
  isConnected: true,
  commands: (host) => [`address add 203.0.113.${host}/24 dev eth1`, 'route add default via 203.0.113.254'],
}

export const CLOSED_PUBLIC_NETWORK: Layout = { ...OPEN_PUBLIC_NETWORK, isConnected: false }

/** The hosts have no IPv4 addresses, and the private network is fd77::/64. */
export const PRIVATE_IPV6: Layout = {
  isConnected: false,
  commands: (host) => [
    `address del 10.77.0.${host}/24 dev eth0`,
    `address add fd77::${host}/64 dev eth0 nodad`,
    `address add 2001:db8:${host}::2/64 dev eth1 nodad`,
    `route add default via 2001:db8:${host}::1`,
  ],
}

export interface StartOptions extends NodeOptions {
  readonly script?: SeedScript
  readonly env?: Readonly<Record<string, string>>
}

export class MultihomedHosts {
  readonly #network: SwitchedHosts
  readonly #processes: NodeProcesses
  readonly #nodes: NodeProcess[] = []

  private constructor(network: SwitchedHosts, processes: NodeProcesses) {
    this.#network = network
    this.#processes = processes
  }

  /** Runs `body` with new hosts, which are numbered from 1, and removes the hosts afterwards. */
  static async use(count: number, layout: Layout, body: (hosts: MultihomedHosts) => Promise<void>): Promise<void> {
    const [network, processes] = await Promise.all([SwitchedHosts.make(count), NodeProcesses.prepare()])
    const hosts = new MultihomedHosts(network, processes)
    try {
      await hosts.#addSecondNetwork(layout)
      await body(hosts)
    } finally {
      await processes.stop()
      await network.remove()
    }
  }

  /** Starts a node of the cluster 'shop'. The node provides a service of its own name, which is `h<host>` by default. */
  async start(host: number, { name = `h${host}`, script, env = {}, ...options }: StartOptions): Promise<NodeProcess> {
    const variables = Object.entries(env).map(([key, value]) => `${key}=${value}`)
    const node = this.#processes.fork(name, [...this.#network.enter(host), 'env', ...variables])
    await node.request('start', { cluster: 'shop', name, insecure: true, ...options }, script)
    await node.request('provide', name)
    this.#nodes.push(node)
    return node
  }

  /** Starts one node on every host. */
  startAll(options: StartOptions): Promise<NodeProcess[]> {
    return Promise.all(Array.from({ length: this.#network.size }, (_, index) => this.start(index + 1, options)))
  }

  /** Waits for a round in which every node calls every node. */
  async untilCallable(): Promise<void> {
    let failures: readonly string[] = []
    const call = async (from: NodeProcess, { name }: NodeProcess): Promise<string[]> => {
      const result = await from.request('attempt', name, 'who', [], { timeout: 2_000 })
      return result.ok ? [] : [`${from.name} to ${name}: ${result.code}`]
    }
    const poll = async (): Promise<boolean> => {
      failures = (await Promise.all(this.#nodes.flatMap((from) => this.#nodes.map((to) => call(from, to))))).flat()
      return failures.length === 0
    }
    await until('every node calls every node', poll, { every: 500, within: 120_000, show: () => failures })
  }

  /** Runs a command on a host, and returns the lines of its stdout, whatever its exit code is. */
  async outputOf(host: number, words: readonly string[]): Promise<string[]> {
    const [command = '', ...args] = [...this.#network.enter(host), ...words]
    const { stdout } = await promisify(execFile)(command, args).catch((error: { stdout: string }) => error)
    return stdout.trim().split('\n')
  }

  /** Runs `ip` commands on a host. Host 0 is the switch. */
  ip(host: number, ...commands: readonly string[]): void {
    this.#network.run(host, ['ip', '-batch', '-'], `${commands.join('\n')}\n`)
  }

  async #addSecondNetwork({ isConnected, commands }: Layout): Promise<void> {
    this.ip(0, 'link add br1 up type bridge')
    for (let host = 1; host <= this.#network.size; host++) {
      this.#network.addInterface(host, 'eth1', `q${host}`)
      this.ip(0, `link set q${host} up ${isConnected ? 'master br1' : ''}`)
      this.ip(host, ...commands(host))
    }
    // Node.js lists an interface only once the kernel has reported its carrier, which can take a second.
    for (let host = 1; host <= this.#network.size; host++) {
      const isUp = async (): Promise<boolean> =>
        (await this.outputOf(host, ['ip', 'link'])).filter((line) => line.includes('state UP')).length === 2
      await until(`both interfaces of host ${host} are up`, isUp, { every: 200 })
    }
  }
}
