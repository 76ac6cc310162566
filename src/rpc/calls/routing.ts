/**
 * Makes one round of a call over the instances of its service. The directory lists the instances, the circuit breakers
 * move failing ones to the end, and the retry budget limits attempts that would only add load.
 *
 * Most calls succeed on the first instance. Otherwise `failover.ts` tries the others, and a call that finds all of them
 * at their concurrency limit waits in `slot-queue.ts`. `retry.ts` starts further rounds.
 */
import type { AbortWatch } from '../../base/abort-watch.js'
import { type Clock, timerSetter } from '../../base/clock.js'
import { isRpcError, RpcError } from '../../base/errors.js'
import type { CallCounter } from '../api/call-counters.js'
import { callError, rejectCall } from '../api/call-failure.js'
import type { Attempt, Cancellable } from '../api/call-request.js'
import type { Candidate, Directory, Selection } from '../api/directory.js'
import { ignoreStreamErrors } from '../api/user-streams.js'
import { type Call, countingFailure, type NodeResult } from './call.js'
import type { Circuits } from './circuits.js'
import { Failover, type FailoverOptions } from './failover.js'
import type { RetryBudget } from './retry-budget.js'
import { type FailedTry, isArgumentRefusal, isAtLimit, mayTryAgain } from './retry-rule.js'
import { lastTryAt } from './slot-lane.js'
import { SlotQueue } from './slot-queue.js'
import type { WaitingCalls } from './waiting-calls.js'

export interface RoutingOptions {
  readonly directory: Directory
  readonly attempt: Attempt
  readonly circuits: Circuits
  readonly budget: RetryBudget
  readonly clock: Clock
  readonly waiting: WaitingCalls
  /** Watches the signals of users. */
  readonly aborts: AbortWatch<Cancellable>
}

const NONE: readonly Candidate[] = []

export class Routing {
  readonly #options: RoutingOptions
  readonly #attempt: Attempt
  readonly #now: () => number
  readonly #failover: FailoverOptions
  readonly #queue: SlotQueue

  constructor(options: RoutingOptions) {
    const { attempt, clock, circuits, budget, waiting, aborts } = options
    const now = clock.monotonicMs
    this.#options = options
    this.#attempt = attempt
    this.#now = now
    this.#failover = {
      attempt,
      now,
      setTimer: timerSetter(clock),
      aborts,
      listInstances: (call) => this.#candidates(call),
      mayFailOver: (call, failed, next) => this.#mayFailOver(call, failed, next),
      mayHedge: () => budget.tryTake(now()),
      onOutperformed: ({ service }, slow) => circuits.recordFailure(service, slow, now()),
      onAtLimit: (call, refusal) => this.#wait(call, refusal),
    }
    this.#queue = new SlotQueue({
      clock,
      waiting,
      onBusy: (isBusy) => {
        circuits.listener = isBusy ? this.#queue : undefined
      },
    })
  }

  /**
   * Resolves with the first answer. Pass `counter` only if this is the call's only round, because `retry.ts` counts the
   * other calls. `startedAt` saves a clock read.
   */
  run(call: Call, counter?: CallCounter, startedAt?: number): Promise<unknown> {
    if (counter !== undefined) counter.calls++
    if (call.cast) call.onRefused = this.#oneWayFailover(call)
    const { directory, circuits, budget } = this.#options
    budget.recordCall()
    const isFastPath = call.hostService === undefined && call.hedgeMs === undefined && circuits.listener === undefined
    const now = startedAt ?? this.#now()
    const first = isFastPath ? directory.first?.(call.service, call.method, call.selection, now) : undefined
    if (first !== undefined && (isKeyed(call.selection) || circuits.admit(call.service, first, now, call.deadlineAt)))
      return this.#attempt(first, call, startedAt).then(undefined, this.#failureHandler(first, call, NONE, counter))
    const candidates = this.#candidates(call, now)
    // A new call must not overtake calls that are already queued for the same instances.
    if (this.#queue.hasCallsAhead(call, slotCandidates(call, candidates)))
      return countingFailure(this.#wait(call, undefined, candidates), call, counter)
    if (call.hedgeMs !== undefined && candidates.length > 1)
      return countingFailure(new Failover(this.#failover, call, candidates).hedge(call.hedgeMs), call, counter)
    return this.#try(call, candidates, counter, startedAt)
  }

  /** The number of calls that are waiting for a concurrency slot. */
  get waiting(): number {
    return this.#queue.size
  }

  /** Calls all instances in parallel. With `nodes` and no filter, each unknown node gets a failed result. */
  runAll(call: Call, counter: CallCounter): Promise<NodeResult[]> {
    const { nodes, version, where, zone } = call.selection
    const listed = this.#options.directory.candidates(call.service, undefined, call.selection, this.#now())
    const isNamed = nodes !== undefined && version === undefined && where === undefined && zone !== 'only'
    const known = new Map(listed.map((candidate) => [candidate.node, candidate]))
    return Promise.all(
      Array.from(isNamed ? new Set(nodes) : known.keys(), async (node): Promise<NodeResult> => {
        const candidate = known.get(node)
        counter.calls++
        try {
          const alone = { ...call, selection: { nodes: [node] } }
          return {
            node,
            ok: true,
            value: await this.#try(alone, candidate === undefined ? NONE : [candidate], counter),
          }
        } catch (error) {
          if (!isRpcError(error)) throw error
          return { node, ok: false, error: callError(call, error) }
        }
      }),
    )
  }

  /** Rejects with the last failure and all `attempts`, or with NO_INSTANCES if there are no candidates. */
  #try(call: Call, candidates: readonly Candidate[], counter?: CallCounter, now?: number): Promise<unknown> {
    const first = candidates[0]
    if (first === undefined) {
      ignoreStreamErrors(call.args)
      const error = noInstances(call, this.#options.directory, this.#options.clock.monotonicMs())
      counter?.addFailure(error)
      return rejectCall(call, error)
    }
    // The rest of this function is a fast path for a single local instance. Unless the call may wait there, that
    // instance refuses synchronously, so no other instance can have appeared and failover has nothing to do.
    if (!first.local || candidates.length > 1 || call.forceRemote === true || call.mayWait === true)
      return this.#attempt(first, call, now).then(undefined, this.#failureHandler(first, call, candidates, counter))
    const { circuits } = this.#options
    const { refusals } = circuits
    call.tally = counter // The attempt counts a failure itself: another promise would slow down every local call.
    const answer = this.#attempt(first, call, now)
    if (circuits.refusals === refusals) return answer
    return answer.then(undefined, (error: unknown) => {
      if (isRpcError(error) && isAtLimit(error))
        return countingFailure(this.#wait({ ...call, tally: undefined }, error), call, counter)
      throw error
    })
  }

  /** Returns the rejection handler for the attempt on `first`, which either fails the call or starts a failover. */
  #failureHandler(
    first: Candidate,
    call: Call,
    candidates: readonly Candidate[],
    counter?: CallCounter,
  ): (error: unknown) => Promise<unknown> {
    return (error) => {
      if (isRpcError(error) && !mayTryAgain(error, call) && !isArgumentRefusal(error)) {
        counter?.addRejection(error, call.listed)
        throw callError(call, error)
      }
      return countingFailure(new Failover(this.#failover, call, candidates).afterFailure(first, error), call, counter)
    }
  }

  /**
   * Returns the handler for a one-way call that is refused after it was sent. The handler tries each other instance
   * once.
   */
  #oneWayFailover(call: Call): (error: unknown) => void {
    let tried: Set<string | undefined> | undefined
    const refusedBy = new Set<string | undefined>()
    const failOver = (error: unknown): void => {
      if (!isRpcError(error) || this.#now() >= call.deadlineAt) return
      const isOfVersion = isArgumentRefusal(error)
      if (!isOfVersion && !mayTryAgain(error, { ...call, idempotent: false })) return
      tried ??= new Set()
      tried.add(error.node)
      const listed = this.#candidates(call)
      if (isOfVersion) refusedBy.add(listed.find(({ node }) => node === error.node)?.version)
      const next = listed.find(({ node, version }) => tried?.has(node) === false && !refusedBy.has(version))
      if (next === undefined) return
      tried.add(next.node)
      this.#attempt(next, call).catch(failOver)
    }
    return failOver
  }

  #wait(call: Call, refusal: RpcError | undefined, candidates = this.#candidates(call)): Promise<unknown> {
    // With `mayWait`, another refusal goes back to the queue instead of queueing the call a second time.
    const send = (): Promise<unknown> => this.#try({ ...call, mayWait: true }, this.#candidates(call))
    const answer = this.#queue.wait({ call, candidates: slotCandidates(call, candidates), send }, refusal)
    return answer.then(undefined, (error: unknown) => rejectCall(call, error))
  }

  #candidates(call: Call, now: number = this.#now()): readonly Candidate[] {
    const { service, selection, hostService, deadlineAt } = call
    const { directory, circuits } = this.#options
    const method = hostService === undefined ? call.method : undefined
    const listed = directory.candidates(hostService ?? service, method, selection, now)
    const isAsListed = selection.nodes !== undefined || isKeyed(selection) || circuits.isClear
    return isAsListed ? listed : circuits.reorder(service, listed, now, deadlineAt)
  }

  /**
   * Whether a failed call may fail over to `next`. The attempt uses the retry budget if `next` is also at its
   * concurrency limit, or if the call may already have run twice. A call with an affinity key waits for its own
   * instance instead of leaving an overloaded one.
   */
  #mayFailOver(call: Call, { from, error, maybeCount }: FailedTry, next: Candidate): boolean {
    const { service, selection } = call
    const { circuits, budget } = this.#options
    const now = this.#now()
    if (error.code === 'OVERLOADED') {
      const isShedding = error.limit === 'adaptive'
      circuits.recordAtLimit(service, from, now, isShedding)
      if (isKeyed(selection)) return false
      const isNextAtLimit = circuits.isAtLimit(service, next, now)
      // Asking another instance that sheds load, or asking with no time left, would only cost that instance time.
      if (isShedding) return !isNextAtLimit && now < lastTryAt(call)
      if (!isNextAtLimit) return true
    } else if (error.executed === 'no' || maybeCount < 2) return true
    return budget.tryTake(now)
  }
}

/**
 * Whether the call has affinity to one instance, which it leaves only if that instance is unresponsive or unavailable.
 */
function isKeyed({ policy, nodes }: Selection): boolean {
  return policy === 'key' && nodes === undefined
}

/** Returns the instances on which a queued call can use a free slot. */
function slotCandidates({ selection }: Call, candidates: readonly Candidate[]): readonly Candidate[] {
  return isKeyed(selection) ? candidates.slice(0, 1) : candidates
}

const NODES_SHOWN = 8

/**
 * The error for a call without an instance. It says whether none is known or the options exclude all, and suggests a
 * fix.
 */
function noInstances({ service, selection, hostService }: Call, directory: Directory, now: number): RpcError {
  const name = hostService ?? service
  const whyAlone = selection.nodes === undefined ? directory.whyAlone?.() : undefined
  const hint = otherMajorHint(name, selection, directory, now) ?? whyAlone ?? suggestedFix(selection)
  return new RpcError('NO_INSTANCES', `${missing(name, selection)}; ${hint}`, { executed: 'no' })
}

/** A hint about the option `versions`, but only if that option is what excluded the running instances. */
function otherMajorHint(service: string, selection: Selection, directory: Directory, now: number): string | undefined {
  const { major, ...anyMajor } = selection
  if (major === undefined || directory.candidates(service, undefined, anyMajor, now).length === 0) return undefined
  return `only other major versions are running, and this node has versions: 'major', so the contract needs major version ${major}`
}

function missing(service: string, { nodes, version, where, zone }: Selection): string {
  const filters = [
    ...(zone === 'only' ? [' in the zone of this node'] : []),
    ...(version === undefined ? [] : [` with a version in '${version}'`]),
    ...(where === undefined ? [] : [` that 'where' accepts`]),
  ].join(' and')
  if (nodes === undefined) return `no running instance of '${service}'${filters} is known`
  if (nodes.length === 0) return `'nodes' is empty, so no instance of '${service}' can be called`
  const named = nodes.slice(0, NODES_SHOWN).join(`', '`)
  const rest = nodes.length > NODES_SHOWN ? ` and ${nodes.length - NODES_SHOWN} more` : ''
  if (filters === '') return `none of the nodes '${named}'${rest} is known to accept calls`
  return `no instance of '${service}'${filters} is known on '${named}'${rest}`
}

function suggestedFix({ nodes, version, where, zone }: Selection): string {
  if (version !== undefined || where !== undefined || zone === 'only') return 'use getInstances() to list all instances'
  if (nodes !== undefined) return 'check the names with members(), or omit nodes to call any instance'
  return 'wait for the service with waitForServices, or check that a node of this cluster provides it'
}
