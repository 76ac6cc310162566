/**
 * Remembers the addresses that this host has had, to recognise the members that run on it. After a laptop has lost or
 * changed its network, those members are still listed at an address that no longer exists.
 */
import { BoundedMap } from '../../base/bounded-map.ts'
import { isLoopback } from './interfaces.ts'

/** The number of addresses that are remembered besides the current ones. */
const FORMER_ADDRESSES_MAX = 256

export class HostHistory {
  #current: ReadonlySet<string> = new Set()
  readonly #former = new BoundedMap<string, true>(FORMER_ADDRESSES_MAX)
  #knowsOtherHosts = false

  /** True once a seed or live member has been seen on another host, even if that member is now dead. */
  get knowsOtherHosts(): boolean {
    return this.#knowsOtherHosts
  }

  /**
   * Records the addresses that the host has now. An empty list is ignored, because every host has a loopback address.
   * It means that the interfaces could not be read, for example because the process has no file descriptors left.
   */
  handleAddresses(addresses: readonly string[]): void {
    if (addresses.length === 0) return
    const previous = this.#current
    this.#current = new Set(addresses)
    for (const host of previous) if (!this.#current.has(host)) this.#former.set(host, true)
  }

  /** Records the IP addresses of the other live members and of the seeds. */
  handlePeers(hosts: readonly string[]): void {
    this.#knowsOtherHosts ||= hosts.some((host) => !this.has(host) && !this.#former.has(host))
  }

  has(host: string): boolean {
    return isLoopback(host) || this.#current.has(host)
  }

  /** Whether this host had the address, and no longer has it. */
  hasLost(host: string): boolean {
    return this.#former.has(host) && !this.has(host)
  }
}
