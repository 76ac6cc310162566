/**
 * Carries packets between the simulated hosts: applies the link conditions to each packet, schedules its arrival and
 * counts the traffic. Hosts and sockets handle the contents.
 */
import type { Clock } from '../base/clock.ts'
import type { SimulatedLinks } from './simulated-links.ts'

/** Traffic so far. Datagrams and stream segments are both packets. */
interface TrafficCounts {
  packets: number
  lost: number
  cut: number
  connections: number
}

export class MemoryNetwork {
  readonly clock: Clock
  readonly links: SimulatedLinks
  readonly counts: TrafficCounts = { packets: 0, lost: 0, cut: 0, connections: 0 }

  constructor(clock: Clock, links: SimulatedLinks) {
    this.clock = clock
    this.links = links
  }

  /** Counts a packet and decides whether it arrives. */
  trySend(from: string, to: string): boolean {
    this.counts.packets++
    const fate = this.links.fateOf(from, to)
    if (fate === 'passes') return true
    this.counts[fate]++
    return false
  }

  /**
   * Calls `run` when a packet that is sent now would arrive. Without latency, `run` follows the events that are already
   * queued.
   */
  afterDelay(from: string, to: string, run: () => void): void {
    const delayMs = this.links.delayMs(from, to)
    if (delayMs === 0) this.clock.setImmediate(run)
    else this.clock.setTimeout(run, delayMs)
  }
}

export function systemError(code: string, message: string): Error {
  return Object.assign(new Error(message), { code })
}
