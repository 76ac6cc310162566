/**
 * The exchanges of state that this node has begun and that have not ended: how many there may be, and which joins are late. The
 * end of a late join is not waited for, but its stream stays open: a seed that a hundred nodes ask at once may need longer, and
 * to ask it again would only slow it down.
 */
import { type HostPort, isSameEndpoint } from '../../base/address.js'

export interface Exchange {
  readonly to: HostPort
  /** With a node of which nothing need be known. Its end is reported. */
  readonly isJoin: boolean
  readonly peer: string | undefined
  /** With a member that may be dead, so a failure is expected. */
  readonly healing: boolean
  /** Only fetches the list for the user's hook to judge. The peer is not told of us yet. */
  readonly looking: boolean
  /** The peer may name others to ask instead. */
  readonly mayRefer: boolean
  /** Asked one after the other if this fails: the peer was named by a busy one. */
  readonly next?: readonly HostPort[]
}

export interface RunningExchange extends Exchange {
  /** The id under which the end of a join is to be reported; undefined once it was reported as late. */
  reportId: number | undefined
  /** When a join is late. */
  readonly dueAt: number
  /** When a join began, or a fetch in a crowd. Undefined for other exchanges. */
  readonly askedAt: number | undefined
}

/** Exchanges at once, joins not counted. */
const EXCHANGES_MAX = 64
/** Exchanges at once, all counted, beyond which a join fails. */
export const JOINS_MAX = 256

export class Exchanges {
  readonly #running = new Map<number, RunningExchange>()

  add(id: number, exchange: RunningExchange): void {
    this.#running.set(id, exchange)
  }

  /** Takes out one that has ended. Undefined if it was none of these. */
  take(id: number): RunningExchange | undefined {
    const exchange = this.#running.get(id)
    this.#running.delete(id)
    return exchange
  }

  /** Takes out all joins to this address, since one answer counts for all. Returns the ids under which they are to be reported. */
  takeJoinsTo(to: HostPort): number[] {
    const ids: number[] = []
    for (const [id, { isJoin, to: other, reportId }] of this.#running) {
      if (!isJoin || !isSameEndpoint(other, to)) continue
      this.#running.delete(id)
      if (reportId !== undefined) ids.push(reportId)
    }
    return ids
  }

  get hasRoomForJoin(): boolean {
    return this.#running.size < JOINS_MAX
  }

  /** False while one with this member is under way. Joins have a limit of their own: silent seeds must not stop all others. */
  hasRoomFor(member: string): boolean {
    let others = 0
    for (const { peer, isJoin } of this.#running.values()) {
      if (peer === member) return false
      if (!isJoin) others++
    }
    return others < EXCHANGES_MAX
  }

  /** True while the end of a join is to be reported. */
  get isJoining(): boolean {
    return this.nextDeadline() !== undefined
  }

  /** A node there has taken a connection, and may still answer. */
  isLate(to: HostPort): boolean {
    for (const { isJoin, reportId, to: other } of this.#running.values())
      if (isJoin && reportId === undefined && isSameEndpoint(other, to)) return true
    return false
  }

  /** When the next join is late. */
  nextDeadline(): number | undefined {
    let next: number | undefined
    for (const { reportId, dueAt } of this.#running.values())
      if (reportId !== undefined && (next === undefined || dueAt < next)) next = dueAt
    return next
  }

  /** The ids of the joins that are late by now, each once. */
  takeLate(now: number): number[] {
    const ids: number[] = []
    for (const exchange of this.#running.values()) {
      if (exchange.reportId === undefined || exchange.dueAt > now) continue
      ids.push(exchange.reportId)
      exchange.reportId = undefined
    }
    return ids
  }
}
