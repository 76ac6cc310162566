/** Checks the advertised address periodically, and decides when the node moves to another address of its host. */
import { formatHostPort, type HostPort } from '../../base/address.ts'
import type { Clock, Timer } from '../../base/clock.ts'
import type { Notice } from '../core/effects.ts'
import { HostHistory } from './host-history.ts'
import { isLoopback } from './interfaces.ts'
import { hostOf } from './trial.ts'

interface AddressMonitorOptions {
  readonly clock: Clock
  readonly advertised: () => HostPort
  /** True if the address follows the host's address, and false if the user has configured it. */
  readonly follows: boolean
  /** Returns the IP addresses of the other live members. */
  readonly peers: () => readonly string[]
  /** Returns the IP addresses of the seeds. */
  readonly seeds: () => readonly string[]
  /** Whether any other live member answers over UDP. */
  readonly isAnswered: () => boolean
  /** Returns the address that the answers of other nodes call for, or undefined if they prove nothing. */
  readonly judge: (own: string, history: HostHistory) => Promise<string | undefined>
  /** Returns the addresses that the host has now. */
  readonly localAddresses: () => readonly string[]
  /** Returns the host's address on the default route, if there is such a route. */
  readonly tryDefaultAddress: () => Promise<string | undefined>
  /** Returns the local source address of the route to the first reachable one of these hosts. */
  readonly tryAddressTowards: (hosts: readonly string[]) => Promise<string | undefined>
  readonly onMoved: (host: string) => void
  /** Called after the notice of a move, whose listener updates the RPC address in this node's tags. */
  readonly afterMove: (history: HostHistory) => void
  readonly onNotice: (notice: Notice) => void
}

type MoveCause = 'gone' | 'elsewhere' | 'found'

const INTERVAL_MS = 3_000
/** How often a host without a network is checked for one. */
export const NETWORK_POLL_MS = 250
/** The maximum number of hosts whose route is looked up in one check. */
const HOSTS_MAX = 16
/**
 * A loopback address never disappears, and becomes a problem only when a remote member joins, so it is checked less
 * often.
 */
const LOOPBACK_INTERVAL_MS = 20_000

/**
 * Detects that other nodes cannot reach the advertised address: the host has lost it, it is a loopback address, or
 * replies to it go elsewhere. An address that was chosen automatically is replaced, and a configured one is reported.
 */
export class AddressMonitor {
  readonly #options: AddressMonitorOptions
  #timer: Timer
  readonly #history = new HostHistory()
  /** The address that the host has lost, while an address that no peer or seed has led to is advertised in its place. */
  #replaced: string | undefined
  /** The address whose problem was last reported, so that it is reported only once. */
  #reportedAddress: string | undefined
  #closed = false

  constructor(options: AddressMonitorOptions) {
    this.#options = options
    const { host } = options.advertised()
    this.#history.handleAddresses(options.localAddresses())
    const intervalMs = isLoopback(host) ? LOOPBACK_INTERVAL_MS : INTERVAL_MS
    this.#timer = options.clock.setInterval(() => void this.#check(), intervalMs)
  }

  /**
   * Returns true if a `udp-blocked` notice must be withheld because the advertised address is, or may be, the real
   * cause. Members send their acks to the advertised address, so a wrong address looks like blocked UDP.
   */
  explains(notice: Notice): boolean {
    if (notice.kind !== 'udp-blocked') return false
    const { advertised, follows, isAnswered, localAddresses } = this.#options
    const { host } = advertised()
    const peer = hostOf(notice)
    if (isLoopback(host)) return !isLoopback(peer)
    this.#history.handleAddresses(localAddresses())
    if (this.#history.hasLost(host)) return true
    if (!follows || isAnswered()) return false
    void this.#checkRouteTo(peer, notice)
    return true
  }

  close(): void {
    this.#closed = true
    this.#options.clock.clearTimer(this.#timer)
  }

  async #check(): Promise<void> {
    const { advertised, follows, peers, seeds, localAddresses } = this.#options
    const history = this.#history
    const { host } = advertised()
    if (isLoopback(host) && this.#replaced === undefined) {
      if (peers().some((peer) => !isLoopback(peer))) this.#report('loopback')
      return
    }
    history.handleAddresses(localAddresses())
    if (history.has(host)) this.#reportedAddress = undefined
    if (!follows) {
      // An address that the host has never had may belong to a port mapping.
      if (history.hasLost(host)) this.#report('gone')
      return
    }
    if (!history.knowsOtherHosts) history.handlePeers([...peers(), ...seeds()])
    if (isLoopback(host) || this.#regained() !== undefined) await this.#follow(host, 'found')
    else if (!history.has(host)) await this.#follow(host, 'gone')
    else await this.#checkReplies(host)
  }

  async #checkReplies(host: string): Promise<void> {
    const { advertised, isAnswered, judge } = this.#options
    const proven = await judge(host, this.#history)
    if (proven === host || host !== advertised().host) return
    if (proven !== undefined) this.#move(proven, 'elsewhere')
    else if (!isAnswered()) await this.#follow(host, 'elsewhere')
  }

  async #follow(host: string, cause: MoveCause): Promise<void> {
    const { peers, seeds, tryAddressTowards } = this.#options
    const routed = await routedAddress(host, [...peers(), ...seeds()], tryAddressTowards)
    const to = routed ?? (await this.#addressWithoutRoute(host, cause))
    if (host !== this.#options.advertised().host) return
    if (routed !== undefined || to === this.#replaced) this.#replaced = undefined
    else if (to !== undefined && cause === 'gone') this.#replaced = host
    if (to === host) return
    if (to !== undefined) this.#move(to, cause)
    else if (cause === 'gone') this.#report('offline')
  }

  /** Returns the replaced address if the host has it again. */
  #regained(): string | undefined {
    return this.#replaced !== undefined && this.#history.has(this.#replaced) ? this.#replaced : undefined
  }

  /**
   * Returns the address to use if no route leads to a peer or seed. A node that knows other hosts keeps its address,
   * because those hosts would receive the loopback address as soon as the network returns.
   */
  async #addressWithoutRoute(host: string, cause: MoveCause): Promise<string | undefined> {
    if (cause === 'elsewhere' || (cause === 'gone' && this.#history.knowsOtherHosts)) return undefined
    return this.#regained() ?? (await this.#options.tryDefaultAddress()) ?? (host.includes(':') ? '::1' : '127.0.0.1')
  }

  /**
   * Switches to the address that has a route to this peer, or emits the withheld notice if we advertise that address
   * already.
   */
  async #checkRouteTo(peer: string, notice: Notice): Promise<void> {
    const found = await this.#options.tryAddressTowards([peer])
    if (this.#closed) return
    if (found === undefined || found === this.#options.advertised().host) this.#options.onNotice(notice)
    else this.#move(found, 'elsewhere')
  }

  #move(to: string, problem: MoveCause): void {
    if (this.#closed) return
    const { clock, advertised, peers, onMoved, afterMove, onNotice } = this.#options
    const { host, port } = advertised()
    // Other hosts may join a node without peers as soon as the network returns, and cannot call a loopback address.
    const intervalMs = isLoopback(to) && peers().length === 0 ? NETWORK_POLL_MS : INTERVAL_MS
    clock.clearTimer(this.#timer)
    this.#timer = clock.setInterval(() => void this.#check(), intervalMs)
    onMoved(to)
    const [address, now] = [formatHostPort({ host, port }), formatHostPort({ host: to, port })]
    onNotice({ kind: 'own-address', problem, address, now })
    afterMove(this.#history)
  }

  #report(problem: 'loopback' | 'gone' | 'offline'): void {
    const address = formatHostPort(this.#options.advertised())
    if (this.#closed || this.#reportedAddress === address) return
    this.#reportedAddress = address
    this.#options.onNotice({ kind: 'own-address', problem, address, now: undefined })
  }
}

/**
 * Returns an address that has a route to one of the hosts, preferably `own`. Its interface may come up later than
 * others, such as Docker's bridge.
 */
export async function routedAddress(
  own: string,
  hosts: readonly string[],
  tryAddressTowards: AddressMonitorOptions['tryAddressTowards'],
): Promise<string | undefined> {
  let first: string | undefined
  for (const other of hosts.slice(0, HOSTS_MAX)) {
    const found = await tryAddressTowards([other])
    if (found === own) return own
    first ??= found
  }
  return first
}
