/**
 * Builds a test network from Linux network namespaces: hosts connected to a switch by veth pairs, with nftables rules
 * to inject faults.
 *
 * The namespaces are anonymous. Each is held by a process that exits when its stdin closes, so the namespaces disappear
 * however the test's process ends, and nothing is left in /run/netns or in the root namespace.
 */

import { execFileSync, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readlinkSync } from 'node:fs'
import { ManagedProcess } from './process.ts'

const NETWORK = '10.77.0'

/**
 * Returns the reason why this machine cannot build such a network, or `undefined` if it can. The reason is also written
 * to stderr, because tests are then skipped.
 */
export function networkMissing(...tools: readonly string[]): string | undefined {
  const probe = [
    'ip link set lo up',
    'nft list ruleset >/dev/null',
    ...tools.map((tool) => `command -v ${tool} >/dev/null || { echo no ${tool} >&2; false; }`),
  ]
  const { error, status, stderr } = spawnSync('unshare', ['-n', 'sh', '-ec', probe.join('\n')], { encoding: 'utf8' })
  if (error === undefined && status === 0) return undefined
  const reason = `Linux, root, unshare, ${['ip', 'nft', ...tools].join(', ')} are needed: ${error?.message ?? stderr.trim()}`
  process.stderr.write(`\n!!! tests in network namespaces are skipped: ${reason}\n\n`)
  return reason
}

/** One network namespace, which exists as long as its holder process runs. */
class Namespace {
  readonly #holder: ManagedProcess
  /** A command prefix that runs a command inside the namespace. */
  readonly enter: readonly string[]

  private constructor(holder: ManagedProcess) {
    this.#holder = holder
    this.enter = ['nsenter', `--net=/proc/${holder.pid}/ns/net`]
  }

  static async make(): Promise<Namespace> {
    const holder = new ManagedProcess('unshare', ['-n', 'sh', '-c', 'echo ready; exec cat >/dev/null'], {
      stdio: ['pipe', 'pipe', 'inherit'],
    })
    await once(holder.child.stdout as NodeJS.ReadableStream, 'data')
    const own = readlinkSync('/proc/self/ns/net')
    if (readlinkSync(`/proc/${holder.pid}/ns/net`) === own)
      throw new Error('unshare did not create a new network namespace')
    return new Namespace(holder)
  }

  get pid(): number | undefined {
    return this.#holder.pid
  }

  run(command: readonly string[], input = ''): void {
    const [file, ...args] = [...this.enter, ...command] as [string, ...string[]]
    execFileSync(file, args, { input, stdio: ['pipe', 'ignore', 'inherit'] })
  }

  async remove(): Promise<void> {
    await this.#holder.kill()
  }
}

/**
 * The filter hook on a host. A drop at `output` fails the send with EPERM. A drop at `input` is invisible to the
 * sender.
 */
export type Hook = 'input' | 'output'

/** Hosts are numbered from 1; host `n` is 10.77.0.n, and its port of the switch is `p<n>`. */
export class SwitchedHosts {
  readonly #switch: Namespace
  readonly #hosts: readonly Namespace[]

  private constructor(network: Namespace, hosts: readonly Namespace[]) {
    this.#switch = network
    this.#hosts = hosts
  }

  static async make(count: number): Promise<SwitchedHosts> {
    const [network, ...hosts] = await Promise.all(Array.from({ length: count + 1 }, () => Namespace.make()))
    const made = new SwitchedHosts(network as Namespace, hosts)
    made.#wire()
    return made
  }

  get size(): number {
    return this.#hosts.length
  }

  address(host: number): string {
    return `${NETWORK}.${host}`
  }

  /** The address of the switch itself, for programs that run in its namespace. */
  get switchAddress(): string {
    return `${NETWORK}.254`
  }

  /** Returns the command prefix that runs a command on this host. Host 0 is the switch. */
  enter(host: number): readonly string[] {
    return this.#at(host).enter
  }

  /** Runs a command on this host and waits for it to finish. */
  run(host: number, command: readonly string[], input?: string): void {
    this.#at(host).run(command, input)
  }

  /** Replaces the nftables rules for packets that the switch forwards. Passing no rules heals the network. */
  fault(...rules: readonly string[]): void {
    this.#filter(0, 'bridge', 'forward', rules)
  }

  /** Replaces the nftables rules for packets that a host sends or receives. */
  faultAt(host: number, hook: Hook, ...rules: readonly string[]): void {
    this.#filter(host, 'inet', hook, rules)
  }

  /** Partitions the network, so that no packet passes between the two sides. */
  partition(sideA: readonly number[], sideB: readonly number[]): void {
    this.fault(between(sideA, sideB, 'drop'), between(sideB, sideA, 'drop'))
  }

  heal(): void {
    this.fault()
  }

  /**
   * Gives every host permanent ARP entries for all others. A partition then causes only timeouts, whereas a failed ARP
   * request causes an ICMP error. Permanent entries are also exempt from the size limit of the kernel's ARP table.
   */
  pinArpEntries(): void {
    const hosts = this.#hosts.map((_namespace, index) => index + 1)
    const macOf = (host: number): string => `02:00:00:00:00:${host.toString(16).padStart(2, '0')}`
    for (const host of hosts) {
      const entries = hosts
        .filter((other) => other !== host)
        .map((other) => `neigh replace ${this.address(other)} lladdr ${macOf(other)} dev eth0 nud permanent\n`)
      this.run(host, ['ip', '-batch', '-'], `link set eth0 address ${macOf(host)}\n${entries.join('')}`)
    }
  }

  /** Gives a host another interface. Its other end is `port` in the switch's namespace, which belongs to no bridge. */
  addInterface(host: number, name: string, port: string): void {
    this.run(host, ['ip', '-batch', '-'], `link add ${name} up type veth peer name ${port} netns ${this.#switch.pid}\n`)
  }

  /** Takes the host's interface down or up. The host keeps its address. */
  setLink(host: number, state: 'up' | 'down'): void {
    this.run(host, ['ip', 'link', 'set', 'eth0', state])
  }

  async remove(): Promise<void> {
    await Promise.all([this.#switch, ...this.#hosts].map((namespace) => namespace.remove()))
  }

  #at(host: number): Namespace {
    const namespace = host === 0 ? this.#switch : this.#hosts[host - 1]
    if (namespace === undefined) throw new Error(`there is no host ${host}`)
    return namespace
  }

  /** Replaces the rules in one nft transaction, so that the old rules apply until the new rules do. */
  #filter(host: number, family: 'bridge' | 'inet', hook: string, rules: readonly string[]): void {
    const table = `table ${family} fault_${hook}`
    const chain = `chain faults {\ntype filter hook ${hook} priority 0; policy accept;\n${rules.join('\n')}\n}`
    this.run(host, ['nft', '-f', '-'], `${table}\ndelete ${table}\n${table} {\n${chain}\n}\n`)
  }

  #wire(): void {
    const bridge = ['link set lo up', 'link add br0 type bridge mcast_snooping 0 forward_delay 0', 'link set br0 up']
    this.#switch.run(['ip', '-batch', '-'], `${bridge.join('\n')}\naddr add ${this.switchAddress}/24 dev br0\n`)
    for (const [index, host] of this.#hosts.entries()) {
      const port = `p${index + 1}`
      const lines = [
        'link set lo up',
        `link add eth0 type veth peer name ${port} netns ${this.#switch.pid}`,
        `addr add ${this.address(index + 1)}/24 dev eth0`,
        'link set eth0 up',
      ]
      host.run(['ip', '-batch', '-'], `${lines.join('\n')}\n`)
      this.#switch.run(['ip', 'link', 'set', port, 'master', 'br0', 'up'])
    }
  }
}

/**
 * Builds a rule for packets from the hosts `from` to the hosts `to`. `what` holds further conditions and the action.
 */
export function between(from: readonly number[], to: readonly number[], what: string): string {
  const ports = (hosts: readonly number[]): string => `{ ${hosts.map((host) => `"p${host}"`).join(', ')} }`
  return `iifname ${ports(from)} oifname ${ports(to)} ${what}`
}
