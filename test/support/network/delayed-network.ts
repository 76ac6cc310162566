/**
 * An overlay network with configurable latency, for kernels without netem. Each host gets a TUN interface at 10.88.0.n,
 * and `socat` tunnels its packets through the relay in `delay-relay.ts`.
 */

import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { type ManagedProcess, ProcessOwner } from '../../../harness/process.ts'
import type { SwitchedHosts } from '../../../harness/switched-hosts.ts'
import { until } from '../until.ts'
import type { Delay, RelayRequests } from './delay-relay.ts'

const RELAY = fileURLToPath(new URL('./delay-relay.ts', import.meta.url))
const PORT = 7_000
/** A packet and its tunnel headers must fit the MTU of the underlying Ethernet. */
const MTU = 1_460

export class DelayedNetwork {
  readonly #owner: ProcessOwner
  readonly #relay: ManagedProcess<RelayRequests>

  private constructor(owner: ProcessOwner, relay: ManagedProcess<RelayRequests>) {
    this.#owner = owner
    this.#relay = relay
  }

  /** Brings the overlay up on all hosts, initially without delay. */
  static async over(network: SwitchedHosts): Promise<DelayedNetwork> {
    const owner = new ProcessOwner()
    const relay = owner.fork<RelayRequests>(RELAY, {
      wrapper: network.enter(0),
      execArgv: [],
      args: [network.switchAddress, String(PORT)],
      stderr: 'inherit',
    })
    const hosts = Array.from({ length: network.size }, (_, index) => index + 1)
    for (const host of hosts) carry(owner, network, host)
    const made = new DelayedNetwork(owner, relay)
    try {
      await relay.request('setDelay', { delayMs: 0, jitterMs: 0 })
      for (const host of hosts) await until(`host ${host} has its second address`, () => hasAddress(network, host))
      return made
    } catch (error) {
      await made.remove()
      throw error
    }
  }

  static address(host: number): string {
    return `10.88.0.${host}`
  }

  set(delay: Delay): void {
    void this.#relay.request('setDelay', delay)
  }

  async remove(): Promise<void> {
    await this.#owner.stop()
  }
}

/** Starts the tunnel of one host. `--pdeathsig` kills the tunnel if this process dies. */
function carry(owner: ProcessOwner, network: SwitchedHosts, host: number): void {
  const tun = `TUN:${DelayedNetwork.address(host)}/24,up,tun-name=tun0,iff-no-pi`
  const relay = `UDP4-DATAGRAM:${network.switchAddress}:${PORT},bind=${network.address(host)}:${PORT}`
  const bound = ['setpriv', '--pdeathsig', 'KILL', 'socat', tun, relay]
  const [file = '', ...args] = [...network.enter(host), ...bound]
  owner.spawn(file, args, { stdio: ['ignore', 'ignore', 'inherit'] })
}

function hasAddress(network: SwitchedHosts, host: number): boolean {
  const [file = '', ...args] = [...network.enter(host), 'ip', 'link', 'set', 'tun0', 'mtu', String(MTU)]
  return spawnSync(file, args).status === 0
}
