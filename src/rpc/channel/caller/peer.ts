/**
 * Manages the outgoing connections to one peer, that is, one boot of one node at one address. It queues calls until a
 * connection is open, dials a second connection in parallel when the first is stalled or unresponsive, and backs off
 * after a failed dial.
 *
 * Until it closes, each connection has one of three roles. The `#current` connection takes new calls once it is open.
 * The `#rival` is a dial that races the current connection. A `#draining` connection only finishes its calls.
 *
 * | Role           | Event                         | Next role | Effect on the other connections         |
 * |----------------|-------------------------------|-----------|-----------------------------------------|
 * | current, rival | its dial succeeds             | current   | the loser drains if open, or is closed  |
 * | current        | stalls while open             | current   | a rival is dialled, if there is none    |
 * | current        | answers after a stall         | current   | the rival is closed                     |
 * | current        | is unresponsive while open    | draining  | a new dial becomes current              |
 * | current        | its dial is unanswered        | rival     | a new dial becomes current              |
 * | current        | the same, but a rival exists  | closed    | a new dial becomes current              |
 * | current        | receives a going-away frame   | draining  | queued calls cause a new dial           |
 * | current        | closes                        | closed    | the rival becomes current               |
 * | current, rival | `retire` is called            | draining  | none                                    |
 * | draining       | has no calls left             | closed    | none                                    |
 *
 * An unresponsive connection stays current if no new dial is allowed. After `#keepDiallingUntil`, an unanswered dial is
 * closed together with its rival. `#goneAway` and `#unneeded` are not roles: they record why a connection is draining.
 */

import { DebugLog } from '../../../base/log.ts'
import { OUTGOING_CONNECTIONS } from '../../../base/message-phrases.ts'
import { backoffMs, type Random } from '../../../base/random.ts'
import type { CallRequest } from '../../api/call-request.ts'
import type { PeerEvidence } from '../../api/directory.ts'
import { allowsEarlyFailover } from '../../wire/limits.ts'
import type { AttemptHolder, RemoteAttempt } from './attempt.ts'
import {
  type ClientOptions,
  type ClientOwner,
  ClientSide,
  type ConnectionEnd,
  type ConnectionStats,
} from './client-side.ts'
import { AnswerTimes } from './liveness.ts'
import type { RequestRefusal } from './requests.ts'

export interface PeerTarget {
  readonly node: string
  readonly bootId: string
  readonly address: string
}

interface PeerOptions {
  readonly target: PeerTarget
  readonly connection: ClientOptions
  readonly random: Random
  readonly onEvidence: (evidence: PeerEvidence) => void
  /** Called with false when the connection stalls, and with true when the peer answers a ping or a dial. */
  readonly onReachable: (isReachable: boolean) => void
  /** Checked before each dial. Returns false if this node has reached its connection limit. */
  readonly mayDial: () => boolean
  readonly onClosed: () => void
  /** Runs `work` in a batch, so that handling thousands of calls at once does not block the event loop. */
  readonly runBatched: (work: () => void) => void
}

/** The state of the connections to one other node. */
export interface PeerStats extends PeerTarget {
  /** Calls made so far. */
  readonly calls: number
  /** Calls that wait for a connection. */
  readonly waiting: number
  /** Failed dials since the last successful one. */
  readonly failures: number
  readonly connections: readonly ConnectionStats[]
}

/**
 * The limit on connections that take no new calls but still have calls in flight. A peer that has sent a going-away
 * frame on this many is not dialled again: if it did so after every call, each call would cost a connection. An
 * unresponsive connection is not replaced at this limit either.
 */
const DRAINING_MAX = 8
/**
 * Dialling continues for this long after the last call that needed it, or until that call's deadline if that is
 * earlier.
 */
const KEEP_DIALLING_MS = 30_000
const NO_ANSWER = 'no connection within the time limit'
const log = new DebugLog('shoal:connections')

export class Peer implements ClientOwner, AttemptHolder {
  readonly target: PeerTarget
  /** The number of unfinished calls. `Peers` maintains it. */
  pending = 0
  readonly answerTimes: AnswerTimes = new AnswerTimes()
  readonly #options: PeerOptions
  readonly #waiting = new Set<RemoteAttempt>()
  #waitingBytes = 0
  #calls = 0
  /** The connection for new calls, open or being dialled. */
  #current: ClientSide | undefined
  /** A dial that races `#current`, which is then a later dial or a stalled connection. The first to answer is kept. */
  #rival: ClientSide | undefined
  /** Unanswered dials are repeated until this time. */
  #keepDiallingUntil = Number.NEGATIVE_INFINITY
  /** Connections that take no new calls and close when their calls end. */
  readonly #draining = new Set<ClientSide>()
  /** The draining connections on which the callee has sent a going-away frame. */
  readonly #goneAway = new Set<ClientSide>()
  /** True from when a connection becomes unresponsive until any connection responds. */
  #isUnresponsive = false
  /** Calls that were failed over because of that. A call that returns has no other instance, so it is queued. */
  readonly #failedOver = new WeakSet<CallRequest>()
  /** Connections that were closed because no call needed them. An unfinished dial among them has not failed. */
  readonly #unneeded = new WeakSet<ClientSide>()
  #failures = 0
  #retryAt = Number.NEGATIVE_INFINITY
  #lastFailure: Omit<RequestRefusal, 'code'> = { message: '' }

  constructor(options: PeerOptions) {
    this.#options = options
    this.target = options.target
  }

  get connectionCount(): number {
    return this.#draining.size + (this.#current === undefined ? 0 : 1) + (this.#rival === undefined ? 0 : 1)
  }

  /** Counts the calls that the process need not wait for. These include unsent one-way calls to an unresponsive peer. */
  countUnawaited(): number {
    const isUnawaited = (attempt: RemoteAttempt): boolean =>
      !attempt.isAwaited() || (this.#isUnresponsive && attempt.request.cast)
    const waiting = [...this.#waiting].filter(isUnawaited).length
    return this.#connections().reduce((sum, connection) => sum + connection.attempts(isUnawaited).length, waiting)
  }

  pingIfStreaming(): void {
    for (const connection of this.#connections()) connection.pingIfStreaming()
  }

  confirmOneWayCalls(): void {
    for (const connection of this.#connections()) connection.confirmOneWayCalls()
  }

  isDeliveringOneWayCalls(): boolean {
    return this.#connections().some((connection) => connection.isDeliveringOneWayCalls)
  }

  /** When the current connection was last used, or `undefined` if there is none or calls still need it. */
  idleSince(): number | undefined {
    const current = this.#current
    const isNeeded = this.#waiting.size > 0 || (current?.isReady && current.pendingCount > 0)
    return isNeeded ? undefined : current?.lastUsedAt
  }

  /** Whether this peer holds no state that is worth keeping. */
  isForgettable(now: number): boolean {
    // The failure count sets the length of the next backoff, so it must outlive the current backoff.
    const isBackoffForgotten = now >= this.#retryAt + 2 * this.#options.connection.limits.backoffMsMax
    return this.connectionCount === 0 && this.#waiting.size === 0 && isBackoffForgotten
  }

  stats(): PeerStats {
    return {
      ...this.target,
      calls: this.#calls,
      waiting: this.#waiting.size,
      failures: this.#failures,
      connections: this.#connections().map((connection) => connection.stats()),
    }
  }

  /** Sends the call, queues it until the connection is open, or refuses it. */
  send(attempt: RemoteAttempt, payload: Uint8Array, now: number): void {
    this.#calls++
    const current = this.#current
    // Queued calls go first. An idempotent call can be retried, so it need not wait until an idle connection is
    // revalidated.
    const canSendNow = current?.isReady && this.#waiting.size === 0
    if (canSendNow && !current.revalidateIfStale(now, attempt.isIdempotent)) current.send(attempt, payload, now)
    else this.#enqueue(attempt, payload, now)
  }

  #enqueue(attempt: RemoteAttempt, payload: Uint8Array, now: number): void {
    const problem = this.#current === undefined ? this.#dial(now) : undefined
    if (problem !== undefined) {
      attempt.refuse(problem.code, 'no', problem.message, problem.reason)
      return
    }
    const { waitingCallsMax, unsentBytesMax } = this.#options.connection.limits
    if (this.#waiting.size >= waitingCallsMax || this.#waitingBytes + payload.length > unsentBytesMax) {
      attempt.refuse(
        'OVERLOADED',
        'no',
        `${this.#waiting.size} calls are already waiting for a connection to ${attempt.node}`,
      )
      return
    }
    this.#keepDiallingUntil = Math.max(this.#keepDiallingUntil, Math.min(attempt.deadlineAt, now + KEEP_DIALLING_MS))
    if (this.#isUnresponsive && !this.#failedOver.has(attempt.request)) {
      this.#failOver(attempt)
      return
    }
    attempt.holder = this
    attempt.payload = payload
    this.#waiting.add(attempt)
    this.#waitingBytes += payload.length
    if (this.#current?.isReady && !this.#current.revalidateIfStale(now)) this.#sendSoon(attempt, this.#current)
  }

  abort(attempt: RemoteAttempt): void {
    if (this.#dequeue(attempt)) attempt.refuse('CANCELLED', 'no', `${attempt.cancelledBy} before the call was sent`)
  }

  /**
   * Fails expired calls and sweeps the connections. Returns when to sweep again, or `Infinity` if nothing is pending.
   */
  sweep(now: number): number {
    for (const attempt of this.#waiting)
      if (attempt.deadlineAt <= now && this.#dequeue(attempt))
        attempt.refuse('DEADLINE_EXCEEDED', 'no', `no connection to ${attempt.node || 'the node'} before the deadline`)
    if (this.#waiting.size > 0) this.#checkOverdue(now)
    let nextAt = this.#waiting.size > 0 ? now : Number.POSITIVE_INFINITY
    for (const connection of this.#draining) {
      const at = connection.sweep(now)
      if (at === Number.POSITIVE_INFINITY && this.#waiting.size === 0)
        connection.end('CONNECTION_LOST', 'the connection was retired')
      nextAt = Math.min(nextAt, at)
    }
    for (const connection of [this.#rival, this.#current])
      if (connection !== undefined) nextAt = Math.min(nextAt, connection.sweep(now))
    const idleSince = this.idleSince()
    if (idleSince !== undefined && now - idleSince >= this.#options.connection.limits.idleMs) this.retire()
    return nextAt
  }

  /** Applies early failover to queued calls. They were never sent, so they need not be idempotent. */
  #checkOverdue(now: number): void {
    const current = this.#current
    if (current === undefined || !allowsEarlyFailover(this.#options.connection.limits)) return
    const isDue = (attempt: RemoteAttempt): boolean => attempt.isOverdue(now) && !this.#failedOver.has(attempt.request)
    if (current.liveness.isStalled) this.#failOverWaiting(isDue)
    else if ([...this.#waiting].some(isDue)) current.liveness.pingEarly()
  }

  /** Finds out, without a call, whether the peer answers again. `onReachable` reports the answer. */
  checkReachable(now: number): void {
    if (this.#current === undefined) this.#dial(now)
    else if (this.#current.isReady) this.#current.liveness.pingEarly()
  }

  probe(): void {
    const { limits, steadyNow } = this.#options.connection
    const probed = [this.#current, ...this.#draining].flatMap((connection) => connection?.liveness ?? [])
    for (const liveness of probed) liveness.probe()
    if (probed.length === 0 || probed.some((liveness) => liveness.isUnresponsive)) return
    // A connection may expire before a recent call causes a dial, so the verdict counts as an unanswered dial. Such a
    // call cannot have caused the verdict, unless the user has tuned membership to declare a busy process dead at once.
    if (allowsEarlyFailover(limits)) this.answerTimes.dialledAt ??= steadyNow()
  }

  /**
   * Lets the calls that wait for a connection try another instance, once. With `changedService`, this applies instead to
   * the calls of that service that have returned for lack of another instance.
   */
  reroute(changedService?: string): void {
    this.#failOverWaiting(({ request }) =>
      this.#failedOver.has(request) ? request.service === changedService : changedService === undefined,
    )
  }

  /** Like `retire`, and also ends the backoff, because the next dial may succeed where the last one failed. */
  renew(): void {
    this.retire()
    this.#retryAt = Number.NEGATIVE_INFINITY
  }

  /** Stops using the current connection for new calls. Calls in flight continue on it. */
  retire(): void {
    const retired = [this.#rival, this.#current]
    this.#rival = undefined
    this.#current = undefined
    for (const connection of retired) {
      if (connection === undefined) continue
      this.#draining.add(connection)
      if (connection.pendingCount > 0 || this.#waiting.size > 0) continue
      this.#unneeded.add(connection)
      connection.end('CONNECTION_LOST', 'the connection was idle')
    }
  }

  /** Fails all calls, except that one-way calls which were only waiting for a pong are sent without it. */
  close(): void {
    for (const attempt of [...this.#waiting])
      if (attempt.request.cast && this.#current !== undefined) this.#sendWaiting(attempt, this.#current)
    this.#refuseWaiting({ code: 'CLOSED', message: 'this node was closed' })
    for (const connection of this.#connections()) connection.end('CLOSED', 'this node was closed')
  }

  /** Closes all connections without waiting for the other side. */
  destroy(): void {
    for (const connection of this.#connections()) connection.destroy()
  }

  connectionReady(connection: ClientSide): void {
    this.#log('is open')
    this.#failures = 0
    this.#isUnresponsive = false
    this.#pickWinningDial(connection)
    if (connection === this.#current) this.#options.onReachable(true)
    for (const attempt of [...this.#waiting]) this.#sendSoon(attempt, connection)
  }

  /** If the connection is not ready by the time the batch runs, the call stays queued for another connection. */
  #sendSoon(attempt: RemoteAttempt, connection: ClientSide): void {
    this.#options.runBatched(() => this.#sendWaiting(attempt, connection))
  }

  #sendWaiting(attempt: RemoteAttempt, connection: ClientSide): void {
    const { payload } = attempt
    if (!connection.isReady || payload === undefined || !this.#dequeue(attempt)) return
    connection.send(attempt, payload, this.#options.connection.now())
  }

  connectionLeaving(connection: ClientSide): void {
    if (this.#current !== connection) return
    this.#current = undefined
    this.#draining.add(connection)
    this.#goneAway.add(connection)
    this.#dialForWaiting()
  }

  /** A router may have forgotten the connection, so a new one is dialled. Calls use the old one until that succeeds. */
  connectionStalled(connection: ClientSide): void {
    if (connection !== this.#current) return
    this.#log('is stalled')
    this.#options.onReachable(false)
    if (!connection.wasReady || this.#rival !== undefined || this.#draining.size >= DRAINING_MAX) return
    if (this.#dial(this.#options.connection.now()) !== undefined) return
    this.#rival = this.#current
    this.#current = connection
  }

  connectionAnswered(connection: ClientSide): void {
    if (connection !== this.#current) return
    const rival = this.#rival
    this.#rival = undefined
    if (rival !== undefined) this.#abandon(rival)
    this.#options.onReachable(true)
  }

  connectionUnresponsive(connection: ClientSide): void {
    this.#log('is unresponsive')
    if (!this.#respondsOnNewerConnection(connection)) {
      this.#isUnresponsive = true
      this.#options.onEvidence('silent')
    }
    if (connection === this.#current) this.#dialInParallel(connection)
    else if (!connection.wasReady && connection !== this.#rival) {
      // The dial was retired while calls waited for it. Route them again, because the node may have a new address.
      this.#failOverWaiting()
      connection.end('CONNECTION_LOST', NO_ANSWER)
    } else if (this.#current === undefined) this.#failOverWaiting()
  }

  connectionClosed(connection: ClientSide, end: ConnectionEnd): void {
    const isPeerHealthy = this.#respondsOnNewerConnection(connection)
    this.#draining.delete(connection)
    this.#goneAway.delete(connection)
    if (this.#rival === connection) this.#rival = undefined
    if (this.#current === connection) {
      this.#current = this.#rival
      this.#rival = undefined
    }
    if (end.errorCode === 'ECONNREFUSED') this.#options.onEvidence('refused')
    else if (!isPeerHealthy && end.unexpected && (end.wasReady || end.errorCode === 'ECONNRESET'))
      this.#options.onEvidence('reset')
    if (end.wasReady || end.isAfterPause || this.#unneeded.has(connection)) this.#dialForWaiting()
    else if (this.#current === undefined) this.#dialFailed(end.message, end.reason)
    // Nothing listens on that port, so the parallel dial would be refused too, only later.
    else if (end.errorCode === 'ECONNREFUSED' && !this.#current.wasReady)
      this.#current.end('CONNECTION_LOST', end.message)
    this.#options.onClosed()
    this.#log(`${end.wasReady ? 'closed' : 'failed'}: ${end.message}`)
  }

  #log(what: string): void {
    const { node, address } = this.target
    log.write(this.#options.connection.identity.node, `connection to '${node}' at ${address} ${what}`)
  }

  #connections(): ClientSide[] {
    return [this.#current, this.#rival, ...this.#draining].filter((connection) => connection !== undefined)
  }

  /** Whether the peer responds on a connection that is newer than this one. */
  #respondsOnNewerConnection(connection: ClientSide): boolean {
    return connection !== this.#current && this.#current?.isReady === true
  }

  /**
   * Makes the dial that succeeded the current connection and abandons the other dial. Older connections with an
   * unanswered ping must now respond soon, or they count as silently dropped.
   */
  #pickWinningDial(ready: ClientSide): void {
    const dials = [this.#rival, this.#current]
    if (!dials.includes(ready)) return
    this.#rival = undefined
    this.#current = ready
    const loser = dials.find((dial) => dial !== ready)
    if (loser?.wasReady === true) this.#draining.add(loser)
    else if (loser !== undefined) this.#abandon(loser)
    for (const connection of this.#draining) connection.liveness.noteNewerConnectionAnswered()
  }

  /**
   * Dials again because the current connection is unresponsive. An open connection keeps its calls in flight, and new
   * calls wait for the new connection. An unfinished dial continues in parallel. Queued calls fail over, and return if
   * there is no other instance.
   */
  #dialInParallel(unresponsive: ClientSide): void {
    const { now, limits } = this.#options.connection
    const at = now()
    this.#failOverWaiting()
    if (unresponsive.wasReady) {
      if (this.#draining.size >= DRAINING_MAX) return
      this.#keepDiallingUntil = at + limits.silenceMs
    } else if (at >= this.#keepDiallingUntil) {
      this.#rival?.end('CONNECTION_LOST', NO_ANSWER)
      unresponsive.end('CONNECTION_LOST', NO_ANSWER)
      return
    }
    if (this.#dial(at) !== undefined) return
    if (unresponsive.wasReady) this.#draining.add(unresponsive)
    else if (this.#rival === undefined) this.#rival = unresponsive
    else this.#abandon(unresponsive)
  }

  #abandon(dial: ClientSide): void {
    this.#draining.add(dial)
    dial.end('CONNECTION_LOST', NO_ANSWER)
  }

  /** Starts a dial. Returns the reason if dialling is not possible now. */
  #dial(now: number): RequestRefusal | undefined {
    if (now < this.#retryAt) {
      const wait = Math.ceil(this.#retryAt - now)
      const message = `no connection to ${this.target.node}, the next attempt is in ${wait} ms; the last one failed: ${this.#lastFailure.message}`
      return { code: 'UNREACHABLE', message, reason: this.#lastFailure.reason }
    }
    if (this.#goneAway.size >= DRAINING_MAX) {
      const message = `${this.target.node} has announced a shutdown on ${this.#goneAway.size} connections that still have unanswered calls`
      return { code: 'UNREACHABLE', message }
    }
    if (!this.#options.mayDial()) {
      const { outgoingConnectionsMax } = this.#options.connection.limits
      const message = `this node has reached its limit of ${outgoingConnectionsMax} ${OUTGOING_CONNECTIONS}, and all are in use: raise 'rpc.maxOutgoingConnections', or 'ulimit -n' for a shoal command`
      return { code: 'OVERLOADED', message }
    }
    try {
      this.#current = new ClientSide(this.#options.connection, this)
      return undefined
    } catch (error) {
      const message = error instanceof Error ? error.message : 'the address cannot be used'
      this.#dialFailed(message)
      return { code: 'UNREACHABLE', message }
    }
  }

  /** Dials for the calls that were still queued when the previous connection ended. */
  #dialForWaiting(): void {
    if (this.#current !== undefined || this.#waiting.size === 0) return
    const problem = this.#dial(this.#options.connection.now())
    if (problem !== undefined) this.#refuseWaiting(problem)
  }

  #dialFailed(message: string, reason?: string): void {
    const { limits, now } = this.#options.connection
    this.#lastFailure = { message, reason }
    this.#retryAt = now() + backoffMs(this.#failures++, limits.backoffMs, limits.backoffMsMax, this.#options.random)
    this.#refuseWaiting({ code: 'UNREACHABLE', message, reason })
  }

  #failOverWaiting(isDue: (attempt: RemoteAttempt) => boolean = () => true): void {
    for (const attempt of [...this.#waiting])
      if (isDue(attempt) && this.#dequeue(attempt)) this.#options.runBatched(() => this.#failOver(attempt))
  }

  /** Lets the call try another instance. If there is none, the call returns to this peer. */
  #failOver(attempt: RemoteAttempt): void {
    this.#failedOver.add(attempt.request)
    attempt.failOver('UNREACHABLE', 'no', NO_ANSWER)
  }

  #refuseWaiting({ code, message, reason }: RequestRefusal): void {
    for (const attempt of [...this.#waiting]) if (this.#dequeue(attempt)) attempt.refuse(code, 'no', message, reason)
  }

  /** Removes a call from the queue. False if it was not in it. */
  #dequeue(attempt: RemoteAttempt): boolean {
    if (!this.#waiting.delete(attempt)) return false
    this.#waitingBytes -= attempt.payload?.length ?? 0
    attempt.payload = undefined
    return true
  }
}
