/** The address that nodes advertise on hosts with several networks. The tests mostly wait, so they run concurrently. */
import { fileURLToPath } from 'node:url'
import { describe, expect, it } from 'vitest'
import { networkMissing } from '../../harness/switched-hosts.ts'
import { tryParseHostPort } from '../../src/base/address.ts'
import {
  CLOSED_PUBLIC_NETWORK,
  DOCKER_BRIDGE,
  MultihomedHosts,
  OPEN_PUBLIC_NETWORK,
  PRIVATE_IPV6,
} from '../support/network/multihomed-hosts.ts'
import type { NodeProcess } from '../support/nodes/node-process.ts'
import type { SeedScript } from '../support/nodes/scripted-seeds.ts'
import { longerForRelease } from '../support/suite-size.ts'
import { holdsFor, until } from '../support/until.ts'

/** `npm run test:full` builds this file first. */
const PROGRAM = fileURLToPath(new URL('../../dist/cli.js', import.meta.url))
const PRIVATE = ['10.77.0.1', '10.77.0.2']
const PUBLIC = ['203.0.113.1', '203.0.113.2']
const LATE_NAME: SeedScript = { source: 'dns', addresses: [] }
/** A node tests its address every 3 s, and moves after three failed tests. */
const MOVE_MS = 20_000

function distinctHosts(addresses: readonly string[]): string[] {
  return [...new Set(addresses.map((address) => tryParseHostPort(address)?.host ?? address))].sort()
}

/** Returns the IP addresses that these nodes now advertise for gossip and for RPC. */
async function advertisedBy(nodes: readonly NodeProcess[]): Promise<string[]> {
  const inspections = await Promise.all(nodes.map((node) => node.request('inspect')))
  return distinctHosts(inspections.flatMap(({ address, rpcAddress }) => [address, rpcAddress]))
}

async function publishSeeds(nodes: readonly NodeProcess[], addresses: readonly string[]): Promise<void> {
  await Promise.all(nodes.map((node) => node.request('publishSeeds', addresses)))
}

/** Checks that the nodes keep these IP addresses, and that no member event has ever had another address. */
async function expectNoMove(nodes: readonly NodeProcess[], hosts: readonly string[]): Promise<void> {
  await holdsFor(
    `the nodes advertise ${hosts}`,
    MOVE_MS,
    async () => (await advertisedBy(nodes)).join() === hosts.join(),
  )
  const events = await Promise.all(nodes.map((node) => node.request('heard')))
  expect(distinctHosts(events.flatMap(({ addresses }) => addresses))).toEqual(hosts)
}

describe.skipIf(networkMissing('ss') !== undefined).concurrent('on hosts with several networks', () => {
  it('nodes with a late seed name leave their identical bridge addresses', { repeats: longerForRelease(0, 2) }, () =>
    MultihomedHosts.use(6, DOCKER_BRIDGE, async (hosts) => {
      const nodes = await hosts.startAll({ script: LATE_NAME })
      expect(await advertisedBy(nodes)).toEqual(['172.18.0.3'])
      const overlay = nodes.map((_node, index) => `10.77.0.${index + 1}`)
      await publishSeeds(nodes, overlay)
      await hosts.untilCallable()
      expect(await advertisedBy(nodes)).toEqual(overlay)
    }),
  )

  it('nodes with a late seed name move to a private IPv6 network', () =>
    MultihomedHosts.use(2, PRIVATE_IPV6, async (hosts) => {
      const nodes = await hosts.startAll({ bind: '[::]:7946', script: LATE_NAME })
      expect(await advertisedBy(nodes)).toEqual(['2001:db8:1::2', '2001:db8:2::2'])
      await publishSeeds(nodes, ['fd77::1', 'fd77::2'])
      await hosts.untilCallable()
      expect(await advertisedBy(nodes)).toEqual(['fd77::1', 'fd77::2'])
    }))

  it('workers with a seeds function leave a closed public address, although they reach each other there', () =>
    MultihomedHosts.use(2, CLOSED_PUBLIC_NETWORK, async (hosts) => {
      const script: SeedScript = { source: 'function', addresses: PRIVATE.map((host) => `${host}:7946-7947`) }
      const options = { bind: '0.0.0.0:7946-7947', script }
      const nodes = await Promise.all(
        [1, 1, 2, 2].map((host, index) => hosts.start(host, { ...options, name: `w${index}` })),
      )
      await hosts.untilCallable()
      expect(await advertisedBy(nodes)).toEqual(PRIVATE)
    }))

  it('nodes keep a public address that works, although they joined through the private network', () =>
    MultihomedHosts.use(2, OPEN_PUBLIC_NETWORK, async (hosts) => {
      const nodes = await hosts.startAll({ script: LATE_NAME })
      await publishSeeds(nodes, PRIVATE)
      await hosts.untilCallable()
      await expectNoMove(nodes, PUBLIC)
    }))

  it('workers keep a working address when the only seed, which they joined through another network, dies', () =>
    MultihomedHosts.use(2, OPEN_PUBLIC_NETWORK, async (hosts) => {
      const seed = await hosts.start(1, {})
      // The seed must never answer a probe, because an answer would confirm the address of the workers.
      hosts.ip(0, 'link set q1 nomaster')
      const options = { bind: '0.0.0.0:7946-7947', seeds: [] }
      const workers = await Promise.all(['a', 'b'].map((name) => hosts.start(2, { ...options, name })))
      await Promise.all(workers.map((worker) => worker.request('join', ['10.77.0.1:7946'])))
      hosts.ip(1, 'link set eth0 down')
      await seed.kill()
      const isKept = async (): Promise<boolean> => (await advertisedBy(workers)).join() === '203.0.113.2'
      await holdsFor('the workers advertise their public address', MOVE_MS, isKept)
    }))

  it('a node keeps a configured address that nobody can reach', () =>
    MultihomedHosts.use(2, CLOSED_PUBLIC_NETWORK, async (hosts) => {
      const seed = await hosts.start(1, { bind: '10.77.0.1:7946' })
      const node = await hosts.start(2, { advertise: '203.0.113.2' })
      await node.request('join', ['10.77.0.1:7946'])
      await expectNoMove([seed, node], ['10.77.0.1', '203.0.113.2'])
    }))

  it('nodes with a network in bind never advertise another address', () =>
    MultihomedHosts.use(2, DOCKER_BRIDGE, async (hosts) => {
      const nodes = await hosts.startAll({ bind: '10.77.0.0/16:7946', rpc: { bind: '0.0.0.0:0' }, script: LATE_NAME })
      expect(await advertisedBy(nodes)).toEqual(PRIVATE)
      await publishSeeds(nodes, PRIVATE)
      await hosts.untilCallable()
      hosts.ip(2, 'address flush dev eth0')
      await expectNoMove(nodes, PRIVATE)
    }))

  // The RPC port makes the first lookup, and the gossip port makes the second.
  it.each([1, 2])('gossip and RPC use the same address if DNS lookup %i is slow', (slowLookup) =>
    MultihomedHosts.use(2, CLOSED_PUBLIC_NETWORK, async (hosts) => {
      await hosts.start(1, { bind: '10.77.0.1:7946' })
      const node = await hosts.start(2, { script: { source: 'dns', addresses: ['10.77.0.1'], slowLookup } })
      expect(await advertisedBy([node])).toHaveLength(1)
      await hosts.untilCallable()
      expect(await advertisedBy([node])).toEqual(['10.77.0.2'])
    }),
  )

  it('doctor names the nodes that advertise the same address, and gives no firewall advice', () =>
    MultihomedHosts.use(3, DOCKER_BRIDGE, async (hosts) => {
      // The address is configured, so that the nodes do not move while doctor runs.
      await Promise.all([1, 2].map((host) => hosts.start(host, { advertise: '172.18.0.3', seeds: PRIVATE })))
      const seeds = PRIVATE.flatMap((host) => ['--seed', `${host}:7946`])
      // Host 1 reaches its own node at the shared address, whereas host 3 reaches no node there.
      const outputs = [1, 3].map((host) =>
        hosts.outputOf(host, [process.execPath, PROGRAM, 'doctor', '--json', '--cluster', 'shop', ...seeds]),
      )
      for (const lines of await Promise.all(outputs)) {
        const text = expect.stringMatching(
          /'h[12]'.* 'h[12]' advertise the same address, 172\.18\.0\.3:7946: set 'bind'/,
        )
        expect(lines.map((line) => JSON.parse(line))).toContainEqual(
          expect.objectContaining({ check: 'addresses', ok: false, text }),
        )
        expect(lines.join('\n')).not.toMatch(/firewall|allow (it|TCP|UDP)/i)
      }
    }))

  it('a network in bind skips temporary and deprecated addresses, and the address of a virtual router', () =>
    MultihomedHosts.use(1, DOCKER_BRIDGE, async (hosts) => {
      const settings = 'cd /proc/sys/net/ipv6/conf/eth0 && echo 2 > use_tempaddr && echo 0 > accept_dad'
      await hosts.outputOf(1, ['sh', '-c', settings])
      hosts.ip(
        1,
        'address add fd01::1/64 dev eth0 nodad mngtmpaddr',
        'address add fd02::1/64 dev eth0 nodad',
        'address add fd02::100/128 dev eth0 nodad preferred_lft 0',
        'link set eth1 address 00:00:5e:00:01:04',
        'address add 10.77.0.100/32 dev eth1',
      )
      await until('the kernel has made a temporary address', async () =>
        (await hosts.outputOf(1, ['ip', '-6', 'address', 'show', 'temporary'])).join().includes('fd01:'),
      )
      const networks = ['[fd01::/16]', '[fd02::/16]', '10.77.0.0/24']
      const bound = networks.map(async (network, index) =>
        advertisedBy([await hosts.start(1, { name: `n${index}`, bind: `${network}:0` })]),
      )
      expect(await Promise.all(bound)).toEqual([['fd01::1'], ['fd02::1'], ['10.77.0.1']])
    }))

  it('a node does not start unless exactly one interface is in each of its networks', () =>
    MultihomedHosts.use(1, DOCKER_BRIDGE, async (hosts) => {
      hosts.ip(1, 'address add 10.88.0.1/24 dev eth1')
      const variables = { bind: 'SHOAL_BIND', 'rpc.bind': 'SHOAL_RPC_BIND', 'health.bind': 'SHOAL_HEALTH_BIND' }
      const checks = Object.entries(variables).map(async ([option, variable]) => {
        const start = (network: string): Promise<NodeProcess> =>
          hosts.start(1, { env: { [variable]: `${network}:8000` } })
        await expect(start('10.0.0.0/8')).rejects.toThrow(
          new RegExp(`${option}: several .*10.77.0.1 on eth0, 10.88.0.1 on eth1`),
        )
        await expect(start('192.168.0.0/16')).rejects.toThrow(
          new RegExp(`${option}: .*no address in the network 192.168.0.0/16.*10.77.0.1.*172.18.0.3`),
        )
      })
      await Promise.all(checks)
    }))

  it.each([
    { layout: DOCKER_BRIDGE, network: '10.77.0.0/16', own: '10.77.0.1' },
    { layout: PRIVATE_IPV6, network: '[fd00::/8]', own: '[fd77::1]' },
  ])('workers whose variables have $network and port ranges listen only in that network', ({ layout, network, own }) =>
    MultihomedHosts.use(1, layout, async (hosts) => {
      const env = {
        SHOAL_BIND: `${network}:7946-7947`,
        SHOAL_RPC_BIND: `${network}:8000-8001`,
        SHOAL_HEALTH_BIND: `${network}:9000-9001`,
      }
      for (const name of ['a', 'b']) await hosts.start(1, { name, env })
      await hosts.untilCallable()
      const sockets = await hosts.outputOf(1, ['ss', '--no-header', '--listening', '--numeric', '--tcp', '--udp'])
      const listening = new Set(sockets.map((line) => line.split(/\s+/)[4]))
      expect(listening).toEqual(new Set([7946, 7947, 8000, 8001, 9000, 9001].map((port) => `${own}:${port}`)))
    }),
  )
})
