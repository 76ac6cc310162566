/**
 * The simulated links of a test network. Decides the fate and delay of each packet from the latency, loss and
 * partitions that the test has set.
 */
import type { Random } from '../base/random.ts'

interface LinkConditions {
  latencyMs: number
  /** Random extra latency for each packet, up to this much. Later packets can overtake earlier ones. */
  jitterMs: number
  /** Share of datagrams and stream segments that are lost, from 0 to 1. */
  loss: number
}

type PacketFate = 'passes' | 'lost' | 'cut'

type Cut = (from: string, to: string) => boolean

export class SimulatedLinks {
  readonly conditions: LinkConditions
  readonly #random: Random
  readonly #cuts: Cut[] = []

  constructor(conditions: LinkConditions, random: Random) {
    this.conditions = conditions
    this.#random = random
  }

  /** Drops packets from one set of addresses to the other. The opposite direction stays open. */
  cut(from: ReadonlySet<string>, to: ReadonlySet<string>): void {
    this.#cuts.push((source, target) => from.has(source) && to.has(target))
  }

  /** Drops packets between the groups. All other addresses, later ones included, form one more group. */
  partition(groups: readonly ReadonlySet<string>[]): void {
    const groupOf = (address: string): number => groups.findIndex((group) => group.has(address))
    this.#cuts.push((from, to) => groupOf(from) !== groupOf(to))
  }

  heal(): void {
    this.#cuts.length = 0
  }

  /** Whether packets can pass in both directions. */
  areConnected(a: string, b: string): boolean {
    return !this.#isCut(a, b) && !this.#isCut(b, a)
  }

  /**
   * Decides whether one packet is delivered, lost at random, or dropped by a partition. Packets within a host are
   * always delivered.
   */
  fateOf(from: string, to: string): PacketFate {
    if (from === to) return 'passes'
    if (this.#isCut(from, to)) return 'cut'
    const { loss } = this.conditions
    return loss > 0 && this.#random() < loss ? 'lost' : 'passes'
  }

  delayMs(from: string, to: string): number {
    const { latencyMs, jitterMs } = this.conditions
    if (from === to) return 0
    return jitterMs === 0 ? latencyMs : latencyMs + jitterMs * this.#random()
  }

  #isCut(from: string, to: string): boolean {
    return from !== to && this.#cuts.some((cut) => cut(from, to))
  }
}
