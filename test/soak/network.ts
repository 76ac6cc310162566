/** The network of the soak: hosts in network namespaces, whose packets are delayed, reordered and sometimes lost. */
import { SwitchedHosts } from '../../harness/switched-hosts.ts'
import { DelayedNetwork } from '../support/network/delayed-network.ts'

/** The conditions of every link, in each direction. They last for the whole run. */
export const LINK = { delayMs: 10, jitterMs: 5, lossPercent: 1 } as const

const LOSS_RULE = `iifname "tun0" numgen random mod 100 < ${LINK.lossPercent} drop`

/**
 * Starts the relay and the tunnels in sessions of their own, like the nodes. Linux can share CPU time equally among
 * sessions. In one session with other busy programs, the relay would add seconds of delay to every link.
 */
function inOwnSessions(hosts: SwitchedHosts): SwitchedHosts {
  const used: Pick<SwitchedHosts, 'size' | 'switchAddress' | 'address' | 'enter'> = {
    size: hosts.size,
    switchAddress: hosts.switchAddress,
    address: (host) => hosts.address(host),
    enter: (host) => ['setsid', ...hosts.enter(host)],
  }
  return used as SwitchedHosts
}

/** Packets are dropped where they arrive, so the sender gets no error. */
export class SoakNetwork {
  readonly #hosts: SwitchedHosts
  readonly #overlay: DelayedNetwork

  private constructor(hosts: SwitchedHosts, overlay: DelayedNetwork) {
    this.#hosts = hosts
    this.#overlay = overlay
  }

  static async make(size: number): Promise<SoakNetwork> {
    const hosts = await SwitchedHosts.make(size)
    const overlay = await DelayedNetwork.over(inOwnSessions(hosts))
    overlay.set(LINK)
    const network = new SoakNetwork(hosts, overlay)
    network.heal()
    return network
  }

  address(host: number): string {
    return DelayedNetwork.address(host)
  }

  /** Returns the command prefix that runs a command on this host. */
  enter(host: number): readonly string[] {
    return this.#hosts.enter(host)
  }

  /** Drops all packets from the hosts `from` to the hosts `to`. */
  block(from: readonly number[], to: readonly number[]): void {
    const rule = `ip saddr { ${from.map((host) => this.address(host)).join(', ')} } drop`
    for (const host of to) this.#hosts.faultAt(host, 'input', LOSS_RULE, rule)
  }

  /** Removes all blocks. The delay and the loss remain. */
  heal(): void {
    for (let host = 1; host <= this.#hosts.size; host++) this.#hosts.faultAt(host, 'input', LOSS_RULE)
  }

  async remove(): Promise<void> {
    await this.#overlay.remove()
    await this.#hosts.remove()
  }
}
