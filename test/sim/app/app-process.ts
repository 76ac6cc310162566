/** One process of a generated application. It runs the handlers and the traffic of the plan, and records what they do. */
import { ABANDONED } from '../../../src/base/errors.ts'
import { budgetOf } from '../../../src/base/memory-budget.ts'
import type { Random } from '../../../src/base/random.ts'
import { EarlyEvents } from '../../../src/events/subscriptions/early-events.ts'
import {
  type CallContext,
  type Client,
  currentCall,
  type EventDelivery,
  isRpcError,
  type NodeClock,
  RpcError,
  type ShoalError,
  type ShoalNode,
} from '../../../src/index.ts'
import { cronCoordinator, runOnce } from '../../../src/once/index.ts'
import { AppCaller, type Caller, contractOf } from './app-caller.ts'
import type { Counter, Moment } from './app-counters.ts'
import {
  type Accounts,
  type AppJob,
  type AppJobRun,
  type AppOperation,
  type HandlerRun,
  type History,
  itemsOf,
  type ProcessRecord,
} from './app-history.ts'
import { type Endpoint, type Plan, pick, type Step } from './app-plan.ts'

/** What all processes of one simulation share. */
export interface World {
  readonly plan: Plan
  readonly random: Random
  readonly history: History
  readonly count: (counter: Counter) => void
  readonly log: (line: string) => void
  readonly onMoment: (moment: Moment, process: Caller) => void
}

/** A job has a new ID after each interval. */
const JOB_INTERVAL_MS = 1_500
const CLOCK_SKEW_MS_MAX = 300
const BACKLOG_MS = 3_000
const BACKLOG_DATA = new Uint8Array(2 ** 22)
/** All of these groups receive a large export, and only the first group receives a small export. */
const BACKLOG_GROUPS = 16

export class AppProcess implements Caller {
  readonly node: ShoalNode
  readonly stub: Client['stub']
  readonly clock: NodeClock
  readonly replica: number
  readonly record: ProcessRecord
  /** The number of handlers, jobs and operations that have not ended. */
  pending = 0
  /** When this process last sent a confirmation for each job ID. Empty if the application has no middleware. */
  readonly confirmedAt: Map<string, number> = new Map()
  readonly #world: World
  readonly #caller: AppCaller
  readonly #inFlight = new Map<Endpoint, number>()
  /** The accounts of the memory budget that were ever charged. */
  readonly #charged = new Set<string | object>()
  #isStopping = false

  constructor(world: World, node: ShoalNode, replica: number) {
    const { plan, history } = world
    this.#world = world
    this.node = node
    this.replica = replica
    const process = `${node.name}#${history.processes.length}`
    this.record = { process, version: 'current', zone: plan.zones[replica], freezes: [], minorities: [] }
    history.processes.push(this.record)
    this.stub = node.stub.bind(node) as Client['stub']
    this.clock = node.clock
    this.#caller = new AppCaller(world, this)
    const budget = budgetOf(node)
    const charge = budget.charge.bind(budget)
    budget.charge = (account, ...bytes) => {
      // A node keeps its first events for 30 s, which is longer than many simulations take.
      if (!(account instanceof EarlyEvents)) this.#charged.add(account)
      charge(account, ...bytes)
    }
  }

  get isStopping(): boolean {
    return this.#isStopping
  }

  async start(): Promise<void> {
    const { node } = this
    const { plan, history, count } = this.#world
    node.on('fault', (error) => {
      if (this.#hasCrashed) return
      this.#log(`reports ${(error as ShoalError).code}: ${error.message}`)
      history.faults.push(error as ShoalError)
    })
    node.onDeadLetter(({ data, reason }) => {
      if (this.#hasCrashed) return
      this.#log(`gives up ${data}: ${reason}`)
      this.#operation(data as string).isDeadLetter = true
      if (reason === 'retries-exhausted') count('limit: retries of an event')
    })
    cronCoordinator(node) // makes the node a participant of `shoal/once`
    const own = plan.endpoints.filter(({ kind, replicas }) => kind !== 'job' && replicas.includes(this.replica))
    await Promise.all(own.map((each) => (isEvent(each) ? this.#subscribe(each) : this.#provide(each))))
  }

  /** Joins the groups of the exports for a second. The other processes remember the groups after that. */
  async visitBacklogGroups(): Promise<void> {
    const { node } = this
    const join = (group: string, index: number) =>
      node.subscribe(index === 0 ? 'export.*' : 'export.large', () => {}, { group, retries: 1 })
    const joined = await Promise.all(this.#backlogGroups().map(join))
    await node.clock.sleep(1_000)
    await Promise.all(joined.map((subscription) => subscription.stop()))
  }

  /** The first group is one of the application, because a backlog stops only the events of its own group. */
  #backlogGroups(): string[] {
    const first = this.#world.plan.endpoints.find(({ kind }) => kind === 'retried event') as Endpoint
    return Array.from({ length: BACKLOG_GROUPS }, (_, index) => (index === 0 ? first.name : `archive-${index}`))
  }

  /** Starts operations and scheduled jobs until the time `endsAt`, or until the process stops. */
  async sendTraffic(endsAt: number): Promise<void> {
    const { plan, random } = this.#world
    const { clock } = this.node
    const repeat = async (intervalMs: () => number, action: () => void): Promise<void> => {
      while ((await clock.sleep(intervalMs())) && clock.now() < endsAt && !this.#isStopping) action()
    }
    const sendBurst = (): void => {
      const step = pick(random, plan.traffic)
      const sizes = plan.hasBursts && isEvent(step.endpoint) ? [1, 20] : [1, 1, 1, 3]
      for (let left = pick(random, sizes); left > 0; left--) this.#perform(step).catch(() => {})
    }
    const runJobs = (): void => {
      for (const step of plan.traffic) if (step.endpoint.kind === 'job') this.#perform(step).catch(() => {})
    }
    const untilNextJob = (): number => JOB_INTERVAL_MS - (clock.now() % JOB_INTERVAL_MS) + CLOCK_SKEW_MS_MAX * random()
    if (plan.hasBacklog) void clock.sleep(1_000 * random()).then(() => this.#fillHeldEvents())
    await Promise.all([repeat(() => 1_400 * random(), sendBurst), repeat(untilNextJob, runJobs)])
  }

  accounts(): Accounts {
    const { inFlight, inFlightByService, cancelledRunning, overdue } = this.node.inspect().rpc.handlers
    const amounts: Record<string, number> = { ...inFlightByService, inFlight, cancelledRunning, overdue }
    for (const account of this.#charged) {
      const name = `bytes for ${typeof account === 'string' ? account : account.constructor.name}`
      amounts[name] ||= budgetOf(this.node).heldBy(account)
    }
    return { process: this.record.process, amounts }
  }

  async shutDown(drain: number): Promise<void> {
    this.#isStopping = true
    await this.node.leave({ drain })
    if ([...this.#inFlight.values()].some((running) => running > 0)) this.#world.count('limit: drain time')
    this.recordExit('shutdown')
    await this.node.close()
  }

  /** From now on, the application code of this process does nothing. */
  recordExit(how: 'crash' | 'shutdown'): void {
    const at = this.node.clock.now()
    this.#isStopping = true
    this.record.exit = { how, at, hasAdopted: this.node.inspect().events.adopted > 0 }
    for (const run of this.#world.history.jobs.flatMap(({ runs }) => runs))
      if (run.process === this.record && run.outcome === undefined) Object.assign(run, { outcome: 'lost', endedAt: at })
  }

  /** Rejects with the error of the job's work. */
  async runJob(job: AppJob): Promise<void> {
    const { plan, count } = this.#world
    const { node, record } = this
    const endpoint = plan.endpoints.find(({ name }) => job.id.startsWith(`${name}:`)) as Endpoint
    const calledAt = node.clock.now()
    const work = async ({ signal }: { signal: AbortSignal }): Promise<void> => {
      this.#assertRunning()
      const askedAt = this.confirmedAt.get(job.id) ?? calledAt
      const run: AppJobRun = { node: node.name, process: record, calledAt, askedAt, startedAt: node.clock.now() }
      job.runs.push(run)
      this.#log(`starts ${job.id}`)
      try {
        await this.#work(endpoint, signal)
        // A job that has read its signal, and returns after the abort, has failed.
        run.outcome ??= signal.aborted ? 'aborted' : 'succeeded'
        if (run.outcome === 'succeeded') count('succeeded: job')
      } catch (error) {
        run.outcome ??= signal.aborted ? 'aborted' : 'failed'
        throw error
      } finally {
        run.endedAt ??= node.clock.now()
        this.#log(`ends ${job.id}: ${run.outcome}`)
      }
    }
    const options = { retry: job.retry, ...(plan.quorum === undefined ? {} : { quorum: plan.quorum }) }
    const { reason } = await runOnce(node, job.id, work, options)
    if (reason === 'not-allowed' && job.hasQuorum && !this.#isStopping) count('limit: quorum')
  }

  #provide(endpoint: Endpoint): Promise<unknown> {
    const { random, count, onMoment } = this.#world
    const process = this
    const handle = async (id: string): Promise<string[]> => {
      if (random() < endpoint.refusalRate) {
        count('handler refused a call')
        throw new RpcError('UNAVAILABLE', 'the database is down', { executed: 'no' })
      }
      await this.#execute(endpoint, id)
      return itemsOf(id)
    }
    const handlers = {
      call: handle,
      async *download(id: string) {
        for (const item of await handle(id)) {
          const sentAt = process.node.clock.now()
          onMoment('stream item', process)
          yield item
          if (process.node.clock.now() > sentAt && endpoint.window < itemsOf(id).length) count('limit: stream window')
        }
      },
      async upload(id: string, items: AsyncIterable<string>) {
        await handle(id)
        const received: string[] = []
        for await (const item of items) received.push(item)
        return received
      },
    }
    return this.node.provide(contractOf(endpoint), handlers, { maxInFlight: endpoint.maxInFlight })
  }

  #subscribe(endpoint: Endpoint): Promise<unknown> {
    const { name, kind, maxInFlight, retries } = endpoint
    const handle = (id: string, _event: string, delivery: EventDelivery): Promise<void> => {
      this.#operation(id).deliveryIds.push(delivery.id)
      return this.#execute(endpoint, id)
    }
    return this.node.subscribe(name, handle, { group: name, maxInFlight, retries: kind === 'event' ? 0 : retries })
  }

  /** Records the side effect of a handler, and then does its work. */
  async #execute(endpoint: Endpoint, id: string): Promise<void> {
    const { count, onMoment } = this.#world
    this.#assertRunning()
    const operation = this.#operation(id)
    operation.executors.push(this.record)
    this.#log(`runs ${id}`)
    onMoment('handler', this)
    const running = (this.#inFlight.get(endpoint) ?? 0) + 1
    this.#inFlight.set(endpoint, running)
    if (running === endpoint.maxInFlight && running > 1)
      count(isEvent(endpoint) ? 'limit: maxInFlight of a subscriber' : 'limit: maxInFlight of a service')
    this.pending++
    const run = operation.mayBeAbandoned ? this.#watchRun(id) : undefined
    try {
      const signal = this.#world.random() < 0.5 ? currentCall()?.signal : undefined
      await this.#work(endpoint, signal, run)
      // An event handler that has read its signal, and returns after the abort, has failed.
      if (!(isEvent(endpoint) && signal?.aborted)) operation.handledAt ??= this.node.clock.now()
    } finally {
      if (run !== undefined) run.endedAt = this.clock.now()
      this.pending--
      this.#inFlight.set(endpoint, (this.#inFlight.get(endpoint) ?? 1) - 1)
      onMoment('reply', this)
    }
  }

  #watchRun(id: string): HandlerRun {
    const { history, count } = this.#world
    const call = currentCall() as CallContext
    const deadline = this.clock.now() + call.remaining()
    const run: HandlerRun = { id, process: this.record, deadline, isAbandoned: false, unlimitedUntil: 0 }
    history.handlerRuns.push(run)
    call.signal.addEventListener('abort', () => {
      if (call.signal.reason.cause !== ABANDONED || run.endedAt !== undefined) return
      run.isAbandoned = true
      this.#log(`is abandoned by the caller of ${id}`)
      count(`handler abandoned: ${call.caller.node === this.node.name ? 'local' : 'remote'} call`)
    })
    return run
  }

  /** Records how a step of a watched handler has ended. */
  async #watchStep(run: HandlerRun, step: Step, performed: Promise<void>): Promise<void> {
    const { count } = this.#world
    const { kind } = step.endpoint
    const hasDeadline = kind !== 'job' && !isEvent(step.endpoint) && !(kind === 'call' && step.isOneWay)
    const isLater = run.isAbandoned
    const error = await performed.catch((thrown: unknown) => thrown)
    if (!hasDeadline) run.unlimitedUntil = this.clock.now()
    if (!hasDeadline || !run.isAbandoned) return
    if (isLater && error === undefined) count('handler abandoned: a later call succeeded')
    if (isRpcError(error, 'DEADLINE_EXCEEDED') && this.clock.now() >= run.deadline)
      count('handler abandoned: a call reached the deadline')
    if (isRpcError(error, 'CANCELLED') && step.cancelAfterMs === undefined) run.hasCancelledCall = true
  }

  async #work(endpoint: Endpoint, signal: AbortSignal | undefined, run?: HandlerRun): Promise<void> {
    const { random, count } = this.#world
    await this.node.clock.sleep(endpoint.workMsMax * random(), { signal })
    if (run !== undefined) run.unlimitedUntil = this.clock.now()
    signal?.throwIfAborted()
    const perform = (step: Step): Promise<void> => {
      const performed = this.#perform(step)
      if (run !== undefined) void this.#watchStep(run, step, performed)
      return performed.catch((error: unknown) => {
        const { kind } = step.endpoint
        const isBacklog = isEvent(step.endpoint) && isRpcError(error, 'OVERLOADED')
        count(isBacklog ? 'escaped: OVERLOADED of publish' : `escaped: error of ${kind}`)
        throw error
      })
    }
    if (endpoint.hasParallelSteps) await Promise.all(endpoint.steps.map(perform))
    else for (const step of endpoint.steps) await perform(step)
    this.#assertRunning()
    if (random() < endpoint.failureRate) throw new Error(`${endpoint.name} failed`)
  }

  /** Rejects with the unchanged error of the operation. */
  async #perform(step: Step): Promise<void> {
    this.#assertRunning()
    const { endpoint } = step
    this.pending++
    try {
      if (endpoint.kind === 'job') await this.runJob(this.#currentJob(endpoint))
      else if (isEvent(endpoint)) await this.#caller.request(step, (...args) => this.#publish(step, ...args))
      else await this.#caller.request(step)
    } finally {
      this.pending--
    }
  }

  async #publish(step: Step, operation: AppOperation, signal: AbortSignal | undefined): Promise<'ok' | 'accepted'> {
    const { endpoint, timeout, localFirst, isHandled } = step
    const wait = isHandled ? { handled: [endpoint.name], signal } : {}
    const { id, groups } = await this.node.publish(endpoint.name, operation.id, {
      receipt: true,
      timeout,
      localFirst,
      ...wait,
    })
    // A node that started while the group had no member does not know the group, and the receipt says so.
    if (groups.includes(endpoint.name)) operation.eventId = id
    return isHandled ? 'ok' : 'accepted'
  }

  /**
   * Fills the limit for held events with exports that wait for groups without members. An event counts once for each
   * group but is encoded only once, which keeps this cheap. Each export is half as large as the one before.
   */
  #fillHeldEvents(): void {
    if (this.#isStopping) return
    for (let bytes = 2 ** 26; bytes >= 1; bytes /= 2) {
      const [event, count] = bytes >= 2 ** 12 ? ['export.large', BACKLOG_GROUPS] : ['export.small', 1]
      const data = BACKLOG_DATA.subarray(0, bytes / count)
      const handled = this.#backlogGroups().slice(0, count)
      this.node.publish(event, data, { handled, timeout: BACKLOG_MS }).catch((error: unknown) => {
        // An invalid call would leave the limit untested.
        if (isRpcError(error, 'INVALID_ARGUMENT')) throw error
      })
    }
  }

  #currentJob({ name, retries, workMsMax }: Endpoint): AppJob {
    const { history, plan } = this.#world
    const id = `${name}:${Math.floor(this.node.clock.now() / JOB_INTERVAL_MS)}`
    const known = history.jobs.find((job) => job.id === id)
    if (known !== undefined) return known
    const hasQuorum = plan.quorum !== undefined
    const job: AppJob = { id, retry: retries > 1, hasQuorum, behaviour: 'obeys', durationMs: workMsMax, runs: [] }
    history.jobs.push(job)
    return job
  }

  /** The ID of an operation ends with its position in the history. */
  #operation(id: string): AppOperation {
    return this.#world.history.operations[Number(id.split(':')[1])] as AppOperation
  }

  get #hasCrashed(): boolean {
    return this.record.exit?.how === 'crash'
  }

  /** The test network cannot stop the promises of a process that has exited. */
  #assertRunning(): void {
    if (this.record.exit !== undefined) throw new Error('the process has exited')
  }

  #log(line: string): void {
    this.#world.log(`${this.record.process} ${line}`)
  }
}

function isEvent({ kind }: Endpoint): boolean {
  return kind === 'event' || kind === 'retried event'
}
