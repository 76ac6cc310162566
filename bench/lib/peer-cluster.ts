/** A cluster of real processes of one membership system, which times how long its nodes take to observe an event. */
import type { SwitchedHosts } from '../../harness/switched-hosts.ts'
import { type Random, shuffle } from '../../src/base/random.ts'
import { machineMs } from './clock.ts'
import type { LineProcess, PeerProcesses } from './line-process.ts'
import type { MemberPeer } from './member-peers.ts'

export type MembershipMeasurement = 'boot' | 'join' | 'leave' | 'kill' | 'one-host' | 'third-of-hosts'

export interface MembershipSink {
  readonly step: (what: string) => void
  /** Records the ms from the action until the last other node observed it. */
  readonly record: (peer: string, measurement: MembershipMeasurement, ms: number) => void
  readonly miss: (what: string) => void
  /** Records how often a running node was reported as gone. */
  readonly falseDeaths: (peer: string, count: number) => void
}

const LIMIT_MS = 120_000
const START_AT_ONCE = 4

interface Member {
  readonly name: string
  readonly process: LineProcess
  readonly startedAt: number
  /** The number of the member's host, if the cluster has a network. */
  readonly host: number
}

export class PeerCluster {
  static #count = 0
  readonly #peer: MemberPeer
  readonly #processes: PeerProcesses
  readonly #sink: MembershipSink
  readonly #network: SwitchedHosts | undefined
  readonly #members: Member[] = []
  readonly #ended = new Set<string>()
  #seeds = ''
  #hostsUsed = 0

  /** With `network`, each node runs on a host of its own. Otherwise all nodes use loopback. */
  constructor(peer: MemberPeer, processes: PeerProcesses, sink: MembershipSink, network?: SwitchedHosts) {
    this.#peer = peer
    this.#processes = processes
    this.#sink = sink
    this.#network = network
  }

  /**
   * Starts the seed alone, and the other nodes a few at a time. Otherwise a machine with few cores would mostly measure
   * process startup.
   */
  async boot(nodes: number): Promise<void> {
    await this.#add()
    let left = nodes - 1
    const starters = Array.from({ length: START_AT_ONCE }, async () => {
      while (left-- > 0) await this.#add()
    })
    await Promise.all(starters)
    const lastAt = Math.max(...this.#members.map(({ startedAt }) => startedAt))
    const spreads = this.#members.map(({ name }) => this.#lastObservedAt('boot', 'join', { name, from: 0 }))
    const times = await Promise.all(spreads)
    if (!times.includes(undefined))
      this.#sink.record(this.#peer.name, 'boot', Math.max(...(times as number[])) - lastAt)
  }

  async joinOne(): Promise<Member> {
    const member = await this.#add()
    await this.#measure('join', 'join', { name: member.name, from: member.startedAt })
    return member
  }

  async leaveOne(member: Member): Promise<void> {
    this.#end(member)
    const from = await this.#peer.leave(member.process)
    await this.#measure('leave', 'gone', { name: member.name, from })
    await member.process.end()
  }

  async killOne(): Promise<void> {
    const victim = this.#members.at(-1)
    if (victim === undefined || this.#members.length < 2) return
    this.#end(victim)
    const from = victim.process.signal('SIGKILL')
    await this.#measure('kill', 'gone', { name: victim.name, from })
  }

  /**
   * Simulates a power failure of `count` random hosts. The switch drops their packets before their processes are killed,
   * so no other node sees a connection close.
   */
  async loseHosts(measurement: MembershipMeasurement, count: number, random: Random): Promise<void> {
    const network = this.#network
    if (network === undefined) throw new Error('a cluster on loopback cannot lose hosts')
    const victims = shuffle([...this.#members], random).slice(0, count)
    for (const victim of victims) this.#end(victim)
    const remaining = this.#members.map(({ host }) => host)
    const lost = Array.from({ length: network.size }, (_, i) => i + 1).filter((host) => !remaining.includes(host))
    const from = machineMs()
    network.partition(lost, remaining)
    for (const victim of victims) victim.process.signal('SIGKILL')
    const times = await Promise.all(
      victims.map(({ name }) => this.#lastObservedAt(measurement, 'gone', { name, from })),
    )
    if (!times.includes(undefined))
      this.#sink.record(this.#peer.name, measurement, Math.max(...(times as number[])) - from)
  }

  falseDeaths(): number {
    const seen = this.#members.flatMap(({ process }) => process.seen)
    return seen.filter(({ what, name }) => what === 'gone' && !this.#ended.has(name)).length
  }

  async #add(): Promise<Member> {
    const number = PeerCluster.#count++
    const host = ++this.#hostsUsed
    const spec = { name: `n${number}`, number, host: this.#network?.address(host), seeds: this.#seeds }
    const launch = this.#peer.launch(spec)
    const [command, ...args] = [...(this.#network?.enter(host) ?? []), launch.command, ...launch.args]
    const process = this.#processes.start({ ...launch, command: command as string, args })
    const { address, at } = await this.#peer.start(process, spec)
    if (this.#seeds === '') this.#seeds = address
    const member = { name: spec.name, process, startedAt: at, host }
    this.#members.push(member)
    return member
  }

  #end(member: Member): void {
    this.#members.splice(this.#members.indexOf(member), 1)
    this.#ended.add(member.name)
  }

  async #measure(measurement: MembershipMeasurement, what: string, of: { name: string; from: number }): Promise<void> {
    const lastAt = await this.#lastObservedAt(measurement, what, of)
    if (lastAt !== undefined) this.#sink.record(this.#peer.name, measurement, lastAt - of.from)
  }

  /** Resolves with the time at which the last other node observed the event. */
  async #lastObservedAt(
    measurement: MembershipMeasurement,
    what: string,
    { name, from }: { name: string; from: number },
  ): Promise<number | undefined> {
    const untilMs = machineMs() + LIMIT_MS
    const others = this.#members.filter((member) => member.name !== name)
    const seen = await Promise.all(others.map(({ process }) => process.observedAt({ what, name, at: from }, untilMs)))
    const times = seen.filter((at) => at !== undefined)
    if (times.length === others.length) return Math.max(...times)
    const missing = others.length - times.length
    this.#sink.miss(
      `${this.#peer.name}, ${measurement}: ${missing} of ${others.length} nodes did not observe the event within ${LIMIT_MS} ms`,
    )
    return undefined
  }
}
