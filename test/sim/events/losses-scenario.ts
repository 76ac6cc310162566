/**
 * Generates a cluster that sends events and one-way calls through deploys, crashes, stalls, partitions, packet loss and
 * overload, and records what its user can see. `losses-ledger.ts` checks the record.
 *
 * Workers subscribe and serve calls. Every process sends, but only one kind of call and one kind of event that is not
 * held, so that each of its counters belongs to one kind.
 */

import { type Random, randomInt, seededRandom, shuffle } from '../../../src/base/random.ts'
import { type Client, defineService, event, isShoalError, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import {
  type CallKind,
  type EventKind,
  type History,
  isCall,
  KEPT_MS,
  LOST_CALLS,
  noCounters,
  type ProcessRecord,
  type Run,
  type Work,
} from './losses-ledger.ts'

type Role = 'worker' | 'web' | 'client'
type Payload = [index: number, padding?: Uint8Array | undefined]

interface Process extends ProcessRecord {
  readonly role: Role
  readonly peer: ShoalNode | Client
  readonly node: ShoalNode | undefined
  readonly events: Exclude<EventKind, 'required'>
  readonly calls: CallKind
  /** The names of the workers that have received an event of this process, which proves that it knew them. */
  readonly known: Set<string>
  knowsRetriedGroup: boolean
  state: 'running' | 'frozen' | 'leaving' | 'gone'
  deadLetters: number
  /** The losses that faults have reported so far. */
  readonly reported: { calls: number; events: number }
}

const Orders = defineService('orders', { version: '1.0.0' }, { required: event<Payload>({ groups: ['required'] }) })
/** A publisher counts the events for a dead subscriber for five minutes. */
const DEAD_SUBSCRIBER_MS = 300_000
const PADDING = new Uint8Array(2 ** 21)
const SILENT = { debug() {}, info() {}, warn() {}, error() {} }

export async function simulateLosses(seed: number, log: (line: string) => void = () => {}): Promise<History> {
  const random = seededRandom(seed)
  const net = createTestNetwork({ seed, latencyMs: 10 * random(), jitterMs: 5 * random() })
  try {
    return await net.run(new Scenario(net, random, log).run(), { timeout: 3_600_000 })
  } finally {
    await net.close()
  }
}

class Scenario {
  readonly #net: TestNetwork
  readonly #random: Random
  readonly #log: (line: string) => void
  readonly #processes: Process[] = []
  readonly #work: Work[] = []
  readonly #isClean: boolean
  readonly #throwChance: number
  readonly #slowChance: number
  #started = 0
  #pauseMs = 250
  #isSending = true

  constructor(net: TestNetwork, random: Random, log: (line: string) => void) {
    this.#net = net
    this.#random = random
    this.#log = (line) => log(`${Math.round(net.now())} ms: ${line}`)
    this.#isClean = random() < 0.2
    this.#throwChance = this.#isClean ? 0 : this.#pick([0, 0.05, 0.3])
    this.#slowChance = this.#isClean ? 0 : this.#pick([0, 0.05, 0.3])
  }

  async run(): Promise<History> {
    const net = this.#net
    const extras = (['worker', 'worker', 'web', 'client'] as const).filter(() => this.#random() < 0.5)
    for (const role of ['worker', 'web', ...extras] as const) await this.#start(role)
    await net.sleep(1_000)
    const sending = this.#keepSending()
    await net.sleep(1_000)
    if (this.#isClean) for (const old of shuffle(this.#running(), this.#random)) await this.#deploy(old)
    else {
      await Promise.all([this.#disturb(), this.#disturb()])
      if (this.#random() < 0.12) await this.#expireGroups()
    }
    await net.sleep(1_000)
    this.#isSending = false
    await sending
    await net.sleep(this.#isClean ? 1_000 : this.#pick([0, 5_000, 35_000]))
    for (const each of this.#running().reverse()) await this.#stop(each, 1_000)
    return { isClean: this.#isClean, processes: this.#processes, work: this.#work }
  }

  async #start(role: Role, reusedName?: string): Promise<void> {
    const number = ++this.#started
    const name = reusedName ?? `${role}-${number}`
    const id = reusedName === undefined ? name : `${name}#${number}`
    const faults: ProcessRecord['faults'] = []
    const reported = { calls: 0, events: 0 }
    const onFault = (code: unknown, message: string): void => {
      const count = /^one-way calls were lost or not confirmed \((\d+)/.exec(message)?.[1]
      reported.calls += Number(count ?? 0)
      faults.push({ code: count === undefined ? String(code) : LOST_CALLS, at: this.#net.now() })
      if (code !== 'REMOTE') this.#log(`${id} emits ${String(code)}: ${message}`)
    }
    const write = (message: string, { code }: Record<string, unknown>): unknown => code && onFault(code, message)
    const logger = { ...SILENT, warn: write, error: write }
    const starting = role === 'client' ? this.#net.client({ name, logger }) : this.#net.node({ name, logger: SILENT })
    const peer = await starting.catch((error: unknown) => {
      if (this.#isClean || !isShoalError(error, 'JOIN_FAILED')) throw error
    })
    if (peer === undefined) return
    const node = role === 'client' ? undefined : (peer as ShoalNode)
    const process: Process = {
      ...{ id, name, role, peer, node, faults, counters: noCounters() },
      events: this.#pick(['broadcast', 'group', 'retried'] as const),
      calls: this.#isClean ? 'balanced' : this.#pick(['balanced', 'queued'] as const),
      ...{ known: new Set(), knowsRetriedGroup: false, state: 'running', deadLetters: 0, reported },
    }
    this.#log(`${id} starts and sends ${process.events} events and ${process.calls} calls`)
    node?.metrics() // starts the measurement of handlers
    node?.on('fault', (fault) => {
      if (process.crashedAt !== undefined) return
      onFault(isShoalError(fault) && fault.code, fault.message)
      if (isShoalError(fault, 'EVENT_LOST')) reported.events = node.inspect().events.lost
    })
    node?.onDeadLetter(({ data }) => {
      if (process.crashedAt !== undefined) return
      process.deadLetters++
      this.#workOf(data as Payload).isDeadLetter = true
    })
    if (node !== undefined && role === 'worker') await this.#serve(process, node)
    this.#processes.push(process)
  }

  async #serve(process: Process, node: ShoalNode): Promise<void> {
    const handle = (payload: Payload): Promise<void> => this.#handle(process, payload)
    const maxInFlight = this.#isClean ? 1_000 : this.#pick([2, 8, 1_000])
    await Promise.all([
      node.subscribe('broadcast', handle, { maxInFlight }),
      node.subscribe('group', handle, { maxInFlight, group: 'group' }),
      node.subscribe('retried', handle, { maxInFlight, group: 'retried', retries: this.#pick([1, 3]) }),
      node.subscribe('orders.required', handle, { maxInFlight, group: 'required' }),
      node.provide('balanced', { handle }),
      node.provide('queued', { handle }, { maxInFlight: this.#pick([1, 4]) }),
    ])
  }

  async #handle(process: Process, payload: Payload): Promise<void> {
    const work = this.#workOf(payload)
    const sender = work.sender as Process
    const run: Run = { on: process, end: 'unfinished' }
    if (process.state === 'gone') return
    work.runs.push(run)
    if (work.kind === sender.events && process.leftAt === undefined) sender.known.add(process.name)
    await this.#net.sleep(this.#random() * (this.#random() < this.#slowChance ? 12_000 : 200))
    if ((process as Process).state === 'gone') return
    run.end = this.#random() < this.#throwChance ? 'threw' : 'handled'
    if (run.end === 'threw') throw new Error('the handler failed')
  }

  async #keepSending(): Promise<void> {
    while (this.#isSending) {
      const senders = this.#processes.filter(
        ({ state }) => state === 'running' || (state === 'leaving' && !this.#isClean),
      )
      const sender = senders[randomInt(this.#random, senders.length)]
      if (sender !== undefined) {
        const kinds = [sender.calls, sender.calls, sender.events, sender.events, 'required'] as const
        this.#send(sender, sender.role === 'client' ? sender.calls : this.#pick(kinds), this.#random() < 0.05 ? 12 : 1)
      }
      await this.#net.sleep(this.#pauseMs * this.#random())
    }
  }

  #send(sender: Process, kind: Work['kind'], count: number, padding?: Uint8Array): void {
    const stats = sender.node?.inspect()
    const lostEvents = (stats?.events.lost ?? 0) - sender.deadLetters
    const countedBefore = isCall(kind)
      ? sumOf(stats?.rpc.lost ?? { 'one-way-logged': sender.reported.calls }, /^one-way-/)
      : lostEvents
    for (let sent = 0; sent < count; sent++) {
      const at = this.#net.now()
      const work: Work = {
        ...{ kind, sender, at, countedBefore, targets: this.#targetsOf(sender, kind), runs: [] },
        ...{ result: 'pending', unanswered: new Set(), isHeld: false, isDeadLetter: false },
      }
      const payload: Payload = [this.#work.push(work) - 1, padding]
      const settle = (result: Work['result']) => (): void => {
        if (sender.crashedAt === undefined) work.result = result
      }
      const sending = isCall(kind) ? this.#call(sender, work, payload) : this.#publish(sender, work, payload)
      sending.then(settle('resolved'), settle('rejected'))
    }
  }

  /** The targets that the sender certainly knows. The receipt of an event may show more. */
  #targetsOf({ known, knowsRetriedGroup }: Process, kind: Work['kind']): Set<string> {
    const workers = this.#processes.filter(({ role }) => role === 'worker')
    if (kind === 'queued') return new Set([this.#pick(workers.slice(-3)).name])
    const remembered = [...known].filter((name) => {
      const { crashedAt = Number.POSITIVE_INFINITY } = workers.findLast((each) => each.name === name) ?? {}
      // A worker that was stalled or partitioned may have been declared dead before it crashed.
      return this.#net.now() < crashedAt + DEAD_SUBSCRIBER_MS - KEPT_MS
    })
    if (kind === 'broadcast') return new Set(remembered)
    const isUnknown = (kind === 'group' && remembered.length === 0) || (kind === 'retried' && !knowsRetriedGroup)
    return new Set(isUnknown ? [] : [kind])
  }

  async #call({ peer }: Process, { kind, targets }: Work, payload: Payload): Promise<void> {
    const options = kind === 'queued' ? { oneWay: true, nodes: [...targets], retries: 0 } : { oneWay: true }
    await peer.stub<{ handle(payload: Payload): void }>(kind, options).handle(payload)
  }

  async #publish(sender: Process, work: Work, payload: Payload): Promise<void> {
    const { kind, targets } = work
    const node = sender.node as ShoalNode
    const { groups, missed } = await (kind === 'required'
      ? node.publish(Orders.events.required, payload, { receipt: true })
      : node.publish(kind, payload, { receipt: true }))
    if (sender.crashedAt !== undefined) return
    for (const group of groups) targets.add(group)
    for (const { group, node, why } of missed) {
      const hasLeft = this.#processes.some(({ name, leftAt }) => name === node && leftAt !== undefined)
      if (group !== undefined || !hasLeft) targets.add(group ?? node)
      if (why.includes('not answered yet')) work.unanswered.add(group ?? node)
    }
    work.resolvedAt = this.#net.now()
    work.isHeld = (kind === 'retried' || kind === 'required') && groups.includes(kind)
    sender.knowsRetriedGroup ||= kind === 'retried' && work.isHeld
  }

  async #disturb(): Promise<void> {
    const net = this.#net
    for (let steps = 1 + randomInt(this.#random, 3); steps > 0; steps--) {
      await net.sleep(2_000 * this.#random())
      const running = this.#running()
      if (running.length === 0) continue
      const victim = this.#pick(running)
      const step = this.#pick(['deploy', 'deploy', 'deploy', 'crash', 'stall', 'partition', 'cut', 'loss'] as const)
      const ms = this.#pick([1_500, 6_000, 15_000, 40_000]) * (0.5 + this.#random() / 2)
      this.#log(`${step} of ${victim.id} (${Math.round(ms)} ms)`)
      if (step === 'deploy') await this.#deploy(victim)
      else if (step === 'crash') {
        this.#crash(victim)
        await net.sleep(ms / 4)
        await this.#start(victim.role, this.#random() < 0.5 ? victim.name : undefined)
      } else if (step === 'stall') {
        victim.state = 'frozen'
        net.freeze(victim.peer)
        await net.sleep(ms)
        net.thaw(victim.peer)
        victim.state = 'running'
      } else {
        const others = running.filter((each) => each !== victim).map(({ peer }) => peer)
        if (step === 'partition') net.partition([victim.peer])
        else if (step === 'loss') net.setLoss(0.3 * this.#random())
        else if (this.#random() < 0.5) net.cut(victim.peer, others)
        else net.cut(others, victim.peer)
        await net.sleep(ms)
        net.heal()
        net.setLoss(0)
      }
    }
  }

  async #deploy(old: Process): Promise<void> {
    const startsFirst = this.#isClean || this.#random() < 0.5
    if (startsFirst) {
      await this.#start(old.role)
      await this.#net.sleep(1_000)
    }
    if (old.state !== 'running') return
    await this.#stop(old, this.#isClean ? 5_000 : this.#pick([0, 100, 2_000]))
    if (!startsFirst) await this.#start(old.role, this.#random() < 0.5 ? old.name : undefined)
  }

  /** Removes all workers for over five minutes. Meanwhile one publisher may fill the backlog of the required group. */
  async #expireGroups(): Promise<void> {
    this.#log('all workers go away')
    for (const worker of this.#running().filter(({ role }) => role === 'worker')) {
      if (this.#random() < 0.3) this.#crash(worker)
      else await this.#stop(worker, 100)
    }
    const publisher = this.#running().find(({ role }) => role !== 'client')
    if (publisher !== undefined && this.#random() < 0.3) this.#send(publisher, 'required', 36, PADDING)
    this.#pauseMs = 10_000
    await this.#net.sleep(310_000)
    this.#pauseMs = 250
    await this.#net.sleep(12_000)
    await this.#start('worker')
  }

  async #stop(process: Process, drain: number): Promise<void> {
    this.#log(`${process.id} leaves with a drain of ${drain} ms`)
    process.state = 'leaving'
    process.leftAt = this.#net.now()
    for (const { known } of this.#processes) known.delete(process.name)
    await (process.node?.shutdown({ drain }) ?? process.peer.close())
    this.#finish(process)
  }

  #crash(process: Process): void {
    this.#finish(process)
    process.crashedAt = this.#net.now()
    this.#net.crash(process.peer)
  }

  /** Reads the final metrics of a process. */
  #finish(process: Process): void {
    process.state = 'gone'
    process.counters.lostCalls = process.reported.calls // A client has no metrics, but its log counts the calls.
    if (process.node === undefined) return
    const { held, adopted } = process.node.inspect().events
    const samples = process.node.metrics().matchAll(/^(shoal\w*|\w+_count)(\{.*\})? (\S+)$/gm)
    const metrics = Object.fromEntries(
      Array.from(samples, ([, name, labels = '', value]) => [name + labels, Number(value)]),
    )
    const lost = sumOf(metrics, /^shoal_events_missed.*"lost"/)
    Object.assign(process.counters, {
      lostEvents: lost - process.deadLetters,
      lostCalls: sumOf(metrics, /^shoal_rpc_dropped.*"one-way-(refused|unconfirmed)"/),
      droppedCalls: sumOf(metrics, /^shoal_rpc_dropped.*"cast-(overloaded|deadline-exceeded|draining)"/),
      failedEvents: sumOf(metrics, /^messaging_process_duration\w*_count.*error_type=/),
      failedCalls: sumOf(
        metrics,
        /^rpc_server\w*_count.*"(balanced|queued)\/handle".*error_type="(REMOTE|DEADLINE_EXCEEDED)"/,
      ),
      cutOffEvents: sumOf(metrics, /^shoal_rpc_dropped.*"cut-off-event"/),
      cutOffCalls: sumOf(metrics, /^shoal_rpc_dropped.*"cut-off-one-way"/),
      heldEvents: held,
    })
    process.hasAdopted = adopted > 0
    process.unreported = lost - process.reported.events + process.counters.lostCalls - process.reported.calls
    this.#log(`${process.id} is gone: ${JSON.stringify(process.counters)}`)
  }

  #running(): Process[] {
    return this.#processes.filter(({ state }) => state === 'running')
  }

  #workOf([index]: Payload): Work {
    return this.#work[index] as Work
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[randomInt(this.#random, choices.length)] as T
  }
}

function sumOf(values: Readonly<Record<string, number>>, pattern: RegExp): number {
  return Object.entries(values).reduce((sum, [name, value]) => sum + (pattern.test(name) ? value : 0), 0)
}
