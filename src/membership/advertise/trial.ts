/**
 * Tests an address that this node has chosen by itself.
 *
 * The problem: a node that knows no seed address at its start advertises the default route. Its peers may have made the
 * same mistake, and the routes to their addresses then confirm it.
 *
 * The rule: only addresses that have answered count. These are the members on other hosts that have answered at their
 * advertised addresses or, if there are none, the seeds through which this node has joined. If no route to them uses
 * the advertised address, and no member on another host answers a ping, the node moves. An address that has worked once
 * is not tested again. A join from outside does not count, or a stray node could move a seed.
 */
import { formatHostPort, type HostPort, tryParseHostPort } from '../../base/address.js'
import { BoundedMap } from '../../base/bounded-map.js'
import type { Member } from '../core/member.js'
import type { HostHistory } from './host-history.js'

interface TrialOptions {
  /** Returns the other live members. */
  readonly peers: () => readonly Member[]
  /** Whether the member has ever answered at its advertised address, over TCP or UDP. */
  readonly hasAnswered: (name: string) => boolean
  /** Pings the alive ones of these members, whose acks go to the advertised address. */
  readonly pingAny: (members: () => readonly Member[]) => Promise<boolean>
  /** Returns `own` if the route to one of the hosts uses it, and otherwise the source address of the first route. */
  readonly routedAddress: (own: string, hosts: readonly string[]) => Promise<string | undefined>
}

const SEEDS_MAX = 16
/** Tests are 3 s apart, so a network that starts a few seconds late moves no node. */
const FAILED_TESTS = 3

export class AddressTrial {
  readonly #options: TrialOptions
  readonly #seeds = new BoundedMap<string, HostPort>(SEEDS_MAX)
  #confirmed: string | undefined
  #failures = 0

  constructor(options: TrialOptions) {
    this.#options = options
  }

  /** The addresses through which this node has joined since its address was last confirmed. */
  get seeds(): HostPort[] {
    return [...this.#seeds.values()]
  }

  handleJoin(own: string, seed: HostPort): void {
    if (own !== this.#confirmed) this.#seeds.set(formatHostPort(seed), seed)
  }

  /** Returns the address to advertise instead of `own`, or `own` to keep it. Returns undefined if nothing is proven. */
  async judge(own: string, history: HostHistory): Promise<string | undefined> {
    const { peers, hasAnswered, pingAny, routedAddress } = this.#options
    if (own === this.#confirmed || peers().length === 0) return undefined
    // A member on this host reaches every address of the host, so it proves nothing.
    const isRemote = (host: string): boolean => !history.has(host) && !history.hasLost(host)
    const remote = (): readonly Member[] => peers().filter((peer) => isRemote(hostOf(peer)))
    const reached = (): readonly Member[] => remote().filter(({ name }) => hasAnswered(name))
    const route = (): Promise<string | undefined> => {
      const hosts = reached().length > 0 ? reached().map(hostOf) : this.seeds.map(({ host }) => host)
      return routedAddress(own, hosts.filter(isRemote))
    }
    const routed = await route()
    // A member that has just joined may not have been pinged yet, so its silence means nothing.
    if (routed === undefined) return reached().length === 0 && remote().some(isAlive) ? own : undefined
    if (routed === own && reached().length === 0) return own
    if (routed === own || (await pingAny(remote))) {
      this.#confirmed = own
      this.#failures = 0
      this.#seeds.clear()
      return undefined
    }
    // The failed pings have started probes, which also try TCP. A member that is busy or gone is no reason to move.
    const isRefuted =
      reached().length > 0
        ? reached().some(isAlive)
        : ++this.#failures >= FAILED_TESTS && peers().some(({ state, busy }) => state === 'suspect' && !busy)
    return isRefuted ? route() : undefined
  }
}

function hostOf({ address }: Member): string {
  return tryParseHostPort(address)?.host ?? ''
}

export function isAlive({ state }: Member): boolean {
  return state === 'alive'
}
