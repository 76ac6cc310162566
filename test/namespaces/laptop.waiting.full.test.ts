/** A cluster on one laptop, which loses its Wi-Fi, changes its network and sleeps. */
import { expect, it } from 'vitest'
import { networkMissing, SwitchedHosts } from '../../harness/switched-hosts.ts'
import { type NodeProcess, NodeProcesses } from '../support/nodes/node-process.ts'
import { pause, until } from '../support/until.ts'

const SLEEP_MS = 3_000

/** Waits until every node lists all nodes at this host, and can call each of them. */
async function untilConnected(nodes: readonly NodeProcess[], host: string): Promise<void> {
  let addresses: readonly (string | undefined)[] = []
  const hasMoved = async (): Promise<boolean> => {
    const inspections = await Promise.all(nodes.map((node) => node.request('inspect')))
    const members = inspections.flatMap(({ members }) => members.filter(({ state }) => state === 'alive'))
    addresses = members.flatMap(({ address, rpcAddress }) => [address, rpcAddress])
    return members.length === nodes.length ** 2 && addresses.every((address) => address?.startsWith(`${host}:`))
  }
  await until(`all nodes are listed at ${host}`, hasMoved, { within: 25_000, show: () => addresses })
  for (const from of nodes) {
    for (const { name } of nodes) {
      const call = async (): Promise<boolean> => (await from.request('attempt', name, 'who', [], { timeout: 2_000 })).ok
      await until(`${from.name} calls ${name} at ${host}`, call)
    }
  }
}

it.skipIf(networkMissing() !== undefined)('a cluster on one host follows every change of its network', async () => {
  const [network, processes] = await Promise.all([SwitchedHosts.make(1), NodeProcesses.prepare()])
  const ip = (...commands: string[]): void => network.run(1, ['ip', '-batch', '-'], `${commands.join('\n')}\n`)
  const connect = (subnet: string): void =>
    ip('address flush dev wifi', `address add ${subnet}.20/24 dev wifi`, `route add default via ${subnet}.1`)
  try {
    // eth0 stands for Docker's bridge. It is listed first and always has an address, but not the default route.
    ip('link add wifi type veth peer name router', 'link set wifi up', 'link set router up')
    connect('192.168.1')
    const nodes: NodeProcess[] = []
    for (const name of ['a', 'b', 'c']) {
      const options = { bind: '0.0.0.0:7946-7950', insecure: true }
      const { process } = await processes.start(name, options, network.enter(1))
      await process.request('provide', name)
      nodes.push(process)
    }
    // The seeds of these workers have the first address, so the seeds cannot reunite the cluster.
    await untilConnected(nodes, '192.168.1.20')

    ip('address flush dev wifi')
    await untilConnected(nodes, '127.0.0.1')
    connect('192.168.2')
    await untilConnected(nodes, '192.168.2.20')
    connect('192.168.3')
    await untilConnected(nodes, '192.168.3.20')

    for (const node of nodes) node.pause()
    connect('192.168.1')
    await pause(SLEEP_MS)
    for (const node of nodes) node.resume()
    await untilConnected(nodes, '192.168.1.20')
    // A node may have been running code when it was paused, so only one of them must recognise the sleep.
    const heard = await Promise.all(nodes.map((node) => node.request('heard')))
    expect(heard.flatMap(({ faults }) => faults)).toContainEqual(expect.stringContaining('the machine probably slept'))
  } finally {
    await processes.stop()
    await network.remove()
  }
})
