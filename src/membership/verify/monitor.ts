/**
 * Monitors a few other shoal nodes, to notice a crash at once.
 *
 * The problem: with random probing alone, several probe intervals can pass before any member probes a crashed node.
 *
 * The rule: the hashes of their names place all shoal nodes on a ring, and each node monitors its three predecessors.
 * It keeps an idle TCP connection to each of them and pings them in turn. When a process exits, its OS closes the
 * connections in both directions. A closed connection or a missed ping only starts a verification (`verifier.ts`), and
 * never decides anything.
 *
 * The connection is a TCP ping that both sides leave open. A peer without this feature closes it after the ack.
 * `test/sim/failure-detection/verification.test.ts` measures the detection time.
 */
import type { HostPort } from '../../base/address.ts'
import { type MemberEntry, observeAck, validateAddress } from '../core/member.ts'
import { NEVER, type Timer } from '../core/timers.ts'
import type { Prober } from '../probe/probe.ts'
import type { SwimContext } from '../state/context.ts'
import type { State } from '../state/state.ts'
import { encodeMessage } from '../wire/encode.ts'
import { MONITORED_COUNT, predecessorsOf } from './ring.ts'
import { hasJustStarted, type Verifier } from './verifier.ts'

/** An event of a monitor connection: its ping was answered, it could not be established, or it has closed. */
export type MonitorEvent = 'open' | 'failed' | 'ended'

interface MonitorParts {
  readonly state: State
  readonly verifier: Verifier
  readonly prober: Prober
  readonly load: { readonly lastBurstAt: number }
}

/** A monitored member, with the address that it had when monitoring began. */
interface Target extends HostPort {
  readonly entry: MemberEntry
  readonly pingTimer: Timer
  /** The sequence number of the ping in flight. */
  seqNo: number | undefined
  /** Undefined unless a connection is open or being opened. */
  connectionId: number | undefined
  isOpen: boolean
  openedAt: number
  reconnectAt: number
  /** Doubles whenever the connection closes, because the peer may not keep connections open. */
  backoffMs: number
}

const BACKOFF_MS_MIN = 1_000
const BACKOFF_MS_MAX = 300_000
/** A connection that stayed open for this long resets the backoff. */
const STABLE_MS = 30_000
/**
 * In a mass start the ring changes with every member, so a node keeps its connections until arrivals pause for this
 * long.
 */
const SETTLE_MS = 1_000

export class Monitor {
  readonly #context: SwimContext
  readonly #parts: MonitorParts
  readonly #targets = new Map<string, Target>()
  #nextPingAt: number
  #turn = 0
  /** The revision of the member table for which the targets were selected. */
  #selectedRevision = -1

  constructor(context: SwimContext, parts: MonitorParts) {
    this.#context = context
    this.#parts = parts
    this.#nextPingAt = parts.prober.nextProbeAt
    context.timers.poll('monitor', this)
  }

  /** A new member may be one of this node's predecessors on the ring. */
  handleMemberJoined(now: number): void {
    if (!this.#context.self.leaving) this.#updateConnections(now)
  }

  handleConnectionEvent(id: number, event: MonitorEvent, now: number): void {
    const target = this.#targets.values().find(({ connectionId }) => connectionId === id)
    if (target === undefined) return
    const { entry } = target
    if (target.isOpen && now - target.openedAt >= STABLE_MS) target.backoffMs = BACKOFF_MS_MIN
    target.isOpen = event === 'open'
    if (target.isOpen) {
      target.openedAt = now
      validateAddress(entry, target)
      return
    }
    target.connectionId = undefined
    target.reconnectAt = now + target.backoffMs
    target.backoffMs = Math.min(BACKOFF_MS_MAX, 2 * target.backoffMs)
    entry.monitorAckAt = Number.NEGATIVE_INFINITY
    if (event === 'ended' || hasJustStarted(entry, now))
      this.#parts.verifier.handleClosedConnection(entry, 'outbound', now)
  }

  nextDeadline(): number {
    let next = this.#nextPingAt
    for (const { connectionId, reconnectAt } of this.#targets.values())
      if (connectionId === undefined) next = Math.min(next, reconnectAt)
    return next
  }

  handleTimeout(now: number): void {
    this.#updateConnections(now)
    if (this.#nextPingAt > now) return
    // The ping is sent together with a probe, because waking an idle process costs more than sending a packet.
    const { probeIntervalMs } = this.#context.config
    const { nextProbeAt } = this.#parts.prober
    const earliestAt = now + probeIntervalMs / 2
    this.#nextPingAt = Math.max(earliestAt, nextProbeAt < earliestAt ? nextProbeAt + probeIntervalMs : nextProbeAt)
    const targets = [...this.#targets.values()]
    const target = targets[this.#turn++ % Math.max(1, targets.length)]
    if (target !== undefined && this.#mayPing(target, now)) this.#ping(target, now)
  }

  /** Closes all connections when this node has left, including those through which it joined. */
  stop(): void {
    for (const target of this.#targets.values()) this.#remove(target)
    this.#context.outbound.emit({ type: 'unwatch' })
    this.#selectedRevision = -1
  }

  #updateConnections(now: number): void {
    if (this.#selectedRevision !== this.#parts.state.revision && !this.#isSettling(now)) this.#selectTargets(now)
    for (const target of this.#targets.values())
      if (target.connectionId === undefined && target.reconnectAt <= now) this.#connect(target)
  }

  #isSettling(now: number): boolean {
    if (now - this.#parts.load.lastBurstAt >= SETTLE_MS) return false
    const connected = [...this.#targets.values()].filter(({ connectionId }) => connectionId !== undefined)
    return connected.length >= MONITORED_COUNT
  }

  #selectTargets(now: number): void {
    const { members, self } = this.#context
    this.#selectedRevision = this.#parts.state.revision
    const selected = predecessorsOf(self.name, members.values(), MONITORED_COUNT)
    for (const target of this.#targets.values()) {
      const { entry, host, port } = target
      if (!selected.includes(entry) || entry.host !== host || entry.port !== port) this.#remove(target)
    }
    for (const entry of selected) if (!this.#targets.has(entry.name)) this.#add(entry, now)
  }

  #add(entry: MemberEntry, now: number): void {
    const target: Target = {
      entry,
      host: entry.host,
      port: entry.port,
      pingTimer: this.#context.timers.create('monitorPing', NEVER, (at) => {
        this.#endPing(target)
        this.#parts.verifier.verify(entry, 'failed-probe', at)
      }),
      seqNo: undefined,
      connectionId: undefined,
      isOpen: false,
      openedAt: now,
      reconnectAt: now,
      backoffMs: BACKOFF_MS_MIN,
    }
    this.#targets.set(entry.name, target)
  }

  #remove(target: Target): void {
    const { entry, connectionId: id } = target
    this.#targets.delete(entry.name)
    this.#endPing(target)
    target.pingTimer.dispose()
    entry.monitorAckAt = Number.NEGATIVE_INFINITY
    if (id !== undefined) this.#context.outbound.emit({ type: 'unwatch', id })
  }

  #connect(target: Target): void {
    const { acks, config, outbound } = this.#context
    const { host, port, entry } = target
    const source = outbound.source()
    const bytes = encodeMessage({ type: 'ping', seqNo: acks.nextSeqNo(), node: entry.name, source, stays: true })
    const id = outbound.nextExchangeId()
    target.connectionId = id
    outbound.emit({ type: 'watch', id, to: { host, port }, bytes, timeoutMs: config.streamTimeoutMs })
  }

  /** Pings would cause false alarms while this node is unhealthy, and right after the member has joined. */
  #mayPing({ isOpen, seqNo, entry }: Target, now: number): boolean {
    if (!isOpen || seqNo !== undefined || now - entry.joinedAt < 2 * SETTLE_MS) return false
    return entry.state === 'alive' && entry.udpReachable !== false && this.#context.awareness.score === 0
  }

  /** The ping is kept small: it has no source field and carries no gossip. */
  #ping(target: Target, now: number): void {
    const { acks, config, outbound } = this.#context
    const { entry } = target
    target.seqNo = acks.expect({
      onAck: (at) => {
        this.#endPing(target)
        if (observeAck(entry, target, at - now) && target.isOpen) entry.monitorAckAt = at
      },
    })
    target.pingTimer.set(now + config.probeTimeoutMs / 2)
    outbound.sendBare(entry, { type: 'ping', seqNo: target.seqNo, node: entry.name, source: undefined })
    this.#parts.prober.handleMonitorPing()
  }

  #endPing(target: Target): void {
    this.#context.acks.remove(target.seqNo)
    target.seqNo = undefined
    target.pingTimer.set(NEVER)
  }
}
