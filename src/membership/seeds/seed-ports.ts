/**
 * Decides on which ports a seed is tried when port ranges are in use. Workers that share a range move between its ports
 * as they are replaced, so no single port of the range is certain to have a node.
 */
import { formatHostPort, type HostPort } from '../../base/address.ts'
import { addressesIn, formatRange, type HostPortRange } from '../../base/port-range.ts'
import type { Seeds } from './seed.ts'

/**
 * Workers take the lowest free port, so low ports are tried first. They are tried in groups, because a reload can leave
 * the very lowest ports vacant on every host.
 */
export const PORTS_PER_GROUP = 4

/** Whether `ownRange` is a range that contains the port. */
export function isWorkerPort(port: number, ownRange: HostPortRange | undefined): boolean {
  return ownRange?.lastPort !== undefined && port >= ownRange.port && port <= ownRange.lastPort
}

/** A worker without seeds looks for the other workers of its host, instead of starting a cluster of its own. */
export function seedsOrOtherWorkers(seeds: Seeds, ownRange: HostPortRange, advertised: HostPort): Seeds {
  const hasSeeds = typeof seeds === 'function' || seeds.length > 0
  return hasSeeds || ownRange.lastPort === undefined ? seeds : [formatRange({ ...ownRange, host: advertised.host })]
}

/** Expands the port ranges of one seed lookup. */
export class SeedPorts {
  readonly #ownRange: HostPortRange | undefined
  /** The group of each address that came from a range. */
  readonly #groups = new Map<string, number>()

  /** `ownRange` is the `bind` option of this node. */
  constructor(ownRange: HostPortRange | undefined) {
    this.#ownRange = ownRange
  }

  /**
   * Returns the addresses that a resolved seed stands for, without those that another range has already given. A single
   * port inside this node's own range stands for that whole range.
   */
  expand(seed: HostPortRange): readonly HostPort[] {
    const isWidened = seed.lastPort === undefined && isWorkerPort(seed.port, this.#ownRange)
    const range = isWidened ? { ...seed, ...this.#ownRange, host: seed.host } : seed
    if (range.lastPort === undefined) return [seed]
    const added = addressesIn(range).filter((address) => !this.#groups.has(formatHostPort(address)))
    for (const address of added)
      this.#groups.set(formatHostPort(address), Math.floor((address.port - range.port) / PORTS_PER_GROUP))
    return added
  }

  /** Addresses with a lower number are tried first. */
  groupOf(address: HostPort): number {
    return this.#groups.get(formatHostPort(address)) ?? 0
  }
}
