/**
 * The client side of the RPC transport: sends call attempts to other nodes over one connection per node. It owns the
 * `Peer` of each node, the periodic sweep that fails expired calls, and the listeners on users' abort signals.
 * `peer.ts` decides when a connection is opened and closed.
 */
import { AbortWatch } from '../../../base/abort-watch.ts'
import { tryParseHostPort } from '../../../base/address.ts'
import type { Clock } from '../../../base/clock.ts'
import type { RpcError } from '../../../base/errors.ts'
import type { Random } from '../../../base/random.ts'
import { TaskBatcher } from '../../../base/task-batcher.ts'
import { type Attempt, type CallRequest, type OnOutcome, stopsNestedCalls } from '../../api/call-request.ts'
import type { Candidate, CircuitTarget, PeerEvidence } from '../../api/directory.ts'
import { argumentsError } from '../../codec/serialized-arguments.ts'
import { closeStreams } from '../../streams/user-streams.ts'
import { CLOSE_MS } from '../../wire/limits.ts'
import { type ChannelContext, createChannelContext, type Transport } from '../channel.ts'
import { type Dial, dialTcp } from '../socket.ts'
import { SweepTimer } from '../sweep-timer.ts'
import { type AttemptOwner, RemoteAttempt } from './attempt.ts'
import { Peer, type PeerStats, type PeerTarget } from './peer.ts'
import { ReaderHeartbeat } from './reader-heartbeat.ts'

interface PeersOptions extends Transport {
  readonly random: Random
  /** Whether this caller is not a member, so that providers end its streams unless it answers their pings. */
  readonly isClient?: boolean
  readonly hasUserSignals?: () => boolean
  readonly dial?: Dial | undefined
  /** Whether membership has found that node's process to be busy. Calls in flight to a busy node are kept. */
  readonly isBusy?: ((node: string) => boolean) | undefined
  readonly onStatedName?: ((node: string) => void) | undefined
  /** Receives what connections reveal about a peer's health. `answered` is reported at most every 200 ms per peer. */
  readonly onEvidence?: ((target: CircuitTarget, evidence: PeerEvidence) => void) | undefined
  /** Called with false when the connection to a peer stalls, and with true when the peer answers a ping or a dial. */
  readonly onReachable?: ((target: PeerTarget, isReachable: boolean) => void) | undefined
}

/** The state of the connections that a node has opened for its calls. */
export interface PeersStats {
  /** Calls that wait for their reply. */
  readonly inFlight: number
  /** Streams that have begun. */
  readonly streams: number
  readonly connections: number
  readonly peers: readonly PeerStats[]
  /** What was dropped or went wrong, by reason. */
  readonly drops: Readonly<Record<string, number>>
}

const EVIDENCE_MS = 200

export class Peers implements AttemptOwner {
  onOutcome: OnOutcome | undefined
  /** Rewrites the headers of every call to another node. */
  addHeaders: ((headers: CallRequest['headers']) => CallRequest['headers']) | undefined
  readonly #options: PeersOptions
  readonly #clock: Clock
  readonly #context: ChannelContext
  readonly #aborts = new AbortWatch<RemoteAttempt>((attempt) => attempt.cancel())
  /** The peer that new calls go to, by node name. */
  readonly #peers = new Map<string, Peer>()
  /** The peer of the last call. This saves a lookup, since most calls go to the same node as the call before. */
  #last: Peer | undefined
  /** Peers for earlier boots or addresses of nodes, which may still have calls in flight. */
  readonly #retired = new Set<Peer>()
  #inFlight = 0
  #streams = 0
  readonly #sweeper: SweepTimer
  readonly #heartbeat: ReaderHeartbeat
  /** Batches the work of failing calls. */
  readonly #failureBatches: TaskBatcher
  /**
   * Batches the work of sending or failing over queued calls. It is separate, so that failures do not wait behind it.
   */
  readonly #sendBatches: TaskBatcher
  #closing: Promise<void> | undefined
  #onAllClosed: (() => void) | undefined

  constructor(options: PeersOptions) {
    this.#options = options
    const { clock, identity, limits, codec, memory, flusher } = options
    this.#clock = clock
    this.#failureBatches = new TaskBatcher(clock)
    this.#sendBatches = new TaskBatcher(clock)
    this.#sweeper = new SweepTimer({ clock, sweep: () => this.#sweep() })
    const mayYield = (): boolean => options.hasUserSignals?.() !== true
    this.#heartbeat = new ReaderHeartbeat(clock, limits.stallMs / 2, mayYield, () => {
      for (const peer of this.#all()) peer.pingIfStreaming()
    })
    const context = createChannelContext({ clock, identity, limits, codec, memory, flusher }, this.#sweeper)
    this.#context = { ...context, beforeRead: options.isClient === true ? this.#heartbeat.beforeRead : undefined }
  }

  /** Calls one remote instance. Rejects at most one sweep (25 ms) after the deadline. */
  readonly attempt: Attempt = (candidate, request, now = this.#clock.monotonicMs(), onFailed) => {
    const attempt = new RemoteAttempt(candidate, request, this)
    attempt.headers = this.addHeaders?.(request.headers) ?? request.headers
    const answer = new Promise((resolve, reject) => attempt.setResolvers(resolve, reject))
    this.#inFlight++
    try {
      this.#start(attempt, candidate, now)
    } catch (error) {
      // This is a stack overflow, so no function can be called here. Remove the call from the counters directly.
      if (!attempt.isSettled) {
        attempt.isSettled = true
        this.#inFlight--
        if (attempt.peer !== undefined) {
          attempt.peer.pending--
          if (candidate.load !== undefined) candidate.load.pending--
        }
      }
      throw error
    }
    return onFailed === undefined ? answer : answer.then(undefined, onFailed)
  }

  readonly runBatched = (work: () => void): void => this.#failureBatches.run(work)

  /** Whether any calls are in flight that the process should wait for. */
  isCalling(): boolean {
    const peers = this.#all()
    const unawaited = peers.reduce((sum, peer) => sum + peer.countUnawaited(), 0)
    return this.#inFlight + this.#streams > unawaited || peers.some((peer) => peer.isDeliveringOneWayCalls())
  }

  /** Makes `isCalling` true until the callees have read the one-way calls that have resolved so far, or are lost. */
  confirmOneWayCalls(): void {
    for (const peer of this.#all()) peer.confirmOneWayCalls()
    if (this.isCalling()) this.#requestSweep()
  }

  pending(node: string): number {
    let count = this.#peers.get(node)?.pending ?? 0
    for (const peer of this.#retired) if (peer.target.node === node) count += peer.pending
    return count
  }

  /**
   * Pings the connections to a node that membership declared dead, and closes those that do not respond in `probeMs`.
   */
  probe(node: string): void {
    for (const peer of this.#all()) if (peer.target.node === node) peer.probe()
    this.#requestSweep()
  }

  /** Lets the calls that wait for a connection to these peers try another instance. */
  reroute(isOutdated: (target: PeerTarget) => boolean, changedService?: string): void {
    for (const peer of this.#all()) if (peer.pending > 0 && isOutdated(peer.target)) peer.reroute(changedService)
  }

  /** Pings or dials a peer in the background. `onReachable` reports its answer. */
  checkReachable(target: PeerTarget): void {
    if (this.#closing !== undefined) return
    this.#peerFor(target)?.checkReachable(this.#clock.monotonicMs())
    this.#requestSweep()
  }

  /** Makes new calls open new connections. Calls in flight continue on the existing ones. */
  renewConnections(): void {
    for (const peer of this.#peers.values()) peer.renew()
    this.#requestSweep()
  }

  stats(): PeersStats {
    return {
      inFlight: this.#inFlight,
      streams: this.#streams,
      connections: this.#connectionCount(),
      peers: this.#all().map((peer) => peer.stats()),
      drops: this.#context.counters.snapshot(),
    }
  }

  /** Fails all calls with CLOSED and closes the connections. Resolves when they are gone, within about a second. */
  close(): Promise<void> {
    this.#closing ??= new Promise((resolve) => {
      this.#sweeper.stop()
      const destroyTimer = this.#clock.setTimeout(() => {
        for (const peer of this.#all()) peer.destroy()
      }, CLOSE_MS)
      this.#onAllClosed = () => {
        this.#clock.clearTimer(destroyTimer)
        resolve()
      }
      for (const peer of this.#all()) peer.close()
      this.#connectionClosed()
    })
    return this.#closing
  }

  begun({ request }: RemoteAttempt): void {
    request.begunAt = this.#clock.monotonicMs()
    this.#inFlight--
    this.#streams++
  }

  settled(attempt: RemoteAttempt, error: RpcError | undefined): void {
    if (attempt.hasBegun) this.#streams--
    else this.#inFlight--
    this.onOutcome?.(attempt.request, attempt.target, error)
    if (attempt.peer !== undefined) {
      attempt.peer.pending--
      attempt.target.load?.ended(attempt, error, this.#clock.monotonicMs)
    }
    const { signal, parent } = attempt.request
    if (signal !== undefined) this.#aborts.remove(signal, attempt)
    parent?.nested.delete(attempt)
  }

  /** Rare cases are in functions of their own, so that V8 can inline the common path. */
  #start(attempt: RemoteAttempt, candidate: Candidate, now: number): void {
    const { signal, deadlineAt, parent, stream, cast } = attempt.request
    if (this.#closing !== undefined || signal?.aborted === true || stopsNestedCalls(parent) || deadlineAt <= now) {
      this.#refuse(attempt)
      return
    }
    const payload = tryPayloadOf(attempt)
    if (payload === undefined) return
    const peer = this.#peerFor(candidate)
    if (peer === undefined) {
      attempt.refuse('UNREACHABLE', 'no', `the address '${candidate.address}' is not of the form host:port`)
      return
    }
    // This comes before `attempt.peer` is set, so that after a stack overflow either both counters changed or neither.
    candidate.load?.began(attempt, now, stream !== true && !cast)
    attempt.peer = peer
    peer.pending++
    peer.send(attempt, payload, now)
    if (signal !== undefined && !attempt.isSettled) this.#aborts.add(signal, attempt)
    if (parent !== undefined && !attempt.isSettled) parent.nested.add(attempt)
    // Frequent sweeps start at once for the short timeout of a dial, and for the ping that confirms a one-way call.
    this.#requestSweep(attempt.payload === undefined && !cast ? deadlineAt : undefined)
  }

  #refuse(attempt: RemoteAttempt): void {
    if (this.#closing !== undefined) attempt.refuse('CLOSED', 'no', 'this node was closed')
    else if (stopsNestedCalls(attempt.request.parent))
      attempt.refuse('CANCELLED', 'no', 'the calling handler was cancelled before the call was sent')
    else if (attempt.request.signal?.aborted)
      attempt.refuse('CANCELLED', 'no', 'the signal was aborted before the call was sent')
    else attempt.refuse('DEADLINE_EXCEEDED', 'no', 'the deadline had passed before the call was sent')
  }

  #knownPeer(node: string): Peer | undefined {
    if (this.#last?.target.node !== node) this.#last = this.#peers.get(node)
    return this.#last
  }

  /** Returns `undefined` if the address is malformed. */
  #peerFor(candidate: PeerTarget): Peer | undefined {
    const { node, bootId, address } = candidate
    const known = this.#knownPeer(node)
    if (known?.target.address === address && known.target.bootId === bootId) return known
    return this.#newPeer(candidate)
  }

  #newPeer(candidate: PeerTarget): Peer | undefined {
    const hostPort = tryParseHostPort(candidate.address)
    if (hostPort === undefined) return undefined
    const known = this.#peers.get(candidate.node)
    if (known !== undefined) {
      this.#retired.add(known)
      known.retire()
    }
    const { node, bootId, address } = candidate
    const target = { node, bootId, address }
    const onEvidence = this.#createEvidenceReporter(target)
    const peer = new Peer({
      target,
      random: this.#options.random,
      onEvidence,
      onReachable: (isReachable) => this.#options.onReachable?.(target, isReachable),
      mayDial: () => this.#mayDial(),
      onClosed: () => this.#connectionClosed(),
      runBatched: (work) => this.#sendBatches.run(work),
      connection: {
        ...this.#context,
        address: hostPort,
        dial: this.#options.dial ?? dialTcp,
        target,
        isOnlyCall: () => this.#inFlight <= 1,
        isBusy: () => this.#options.isBusy?.(node) === true,
        onStatedName: this.#options.onStatedName,
        onAnswer: () => onEvidence('answered'),
      },
    })
    this.#peers.set(node, peer)
    this.#last = peer
    return peer
  }

  #createEvidenceReporter(target: CircuitTarget): (evidence: PeerEvidence) => void {
    let answeredAt = Number.NEGATIVE_INFINITY
    return (evidence) => {
      if (evidence === 'answered') {
        const now = this.#clock.monotonicMs()
        if (now - answeredAt < EVIDENCE_MS) return
        answeredAt = now
      }
      this.#options.onEvidence?.(target, evidence)
    }
  }

  #mayDial(): boolean {
    if (this.#connectionCount() < this.#options.limits.outgoingConnectionsMax) return true
    let longestIdle: Peer | undefined
    for (const peer of this.#peers.values()) {
      const since = peer.idleSince()
      if (since !== undefined && since < (longestIdle?.idleSince() ?? Number.POSITIVE_INFINITY)) longestIdle = peer
    }
    longestIdle?.retire()
    return longestIdle !== undefined
  }

  #connectionCount(): number {
    return this.#all().reduce((sum, peer) => sum + peer.connectionCount, 0)
  }

  #connectionClosed(): void {
    if (this.#onAllClosed !== undefined && this.#connectionCount() === 0) this.#onAllClosed()
  }

  #all(): Peer[] {
    return [...this.#peers.values(), ...this.#retired]
  }

  #requestSweep(at?: number): void {
    if (this.#closing === undefined) this.#sweeper.start(at)
  }

  #sweep(): number | undefined {
    if (this.#closing !== undefined) return undefined
    const now = this.#clock.monotonicMs()
    let nextAt = Number.POSITIVE_INFINITY
    for (const peer of this.#all()) {
      nextAt = Math.min(nextAt, peer.sweep(now))
      if (!peer.isForgettable(now)) continue
      if (this.#last === peer) this.#last = undefined
      if (!this.#retired.delete(peer)) this.#peers.delete(peer.target.node)
    }
    const hasPeers = this.#peers.size + this.#retired.size > 0
    this.#heartbeat.activeAt = hasPeers ? now : undefined
    return hasPeers ? nextAt : undefined
  }
}

/** Fails the attempt and returns `undefined` if its arguments cannot be sent. */
function tryPayloadOf(attempt: RemoteAttempt): Uint8Array | undefined {
  try {
    return attempt.request.sent.bytes()
  } catch (error) {
    closeStreams(attempt.request.args)
    attempt.fail(argumentsError(error, attempt.node))
    return undefined
  }
}
