/** Nodes on loopback addresses whose advertised names change. All lookups are fake. */
import { createSocket } from 'node:dgram'
import { connect, createServer } from 'node:net'
import { pipeline } from 'node:stream'
import { afterEach, expect, it, onTestFinished } from 'vitest'
import { fakeLookup } from '../../support/network/fake-lookup.ts'
import { memberOf, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const [OWN, MAPPED] = ['127.0.0.21', '127.0.0.22']
const nodes = new TestNodes()
afterEach(() => nodes.close())

function forward(protocol: 'gossip' | 'rpc', address: string): void {
  const port = Number(address.split(':')[1])
  const server = createServer((socket) => pipeline(socket, connect(port, OWN), socket, () => {})).listen(port, MAPPED)
  onTestFinished(() => void server.close())
  if (protocol === 'rpc') return
  const udp = createSocket('udp4', (bytes) => udp.send(bytes, port, OWN)).bind(port, MAPPED)
  onTestFinished(() => void udp.close())
}

it.runIf(process.platform === 'linux').each([
  ['gossip', MAPPED, OWN],
  ['rpc', OWN, MAPPED],
] as const)('%s stays where peers reach it, while the other port follows its name', async (reached, gossip, rpc) => {
  let record = MAPPED
  const lookup = fakeLookup(() => [record])
  const peer = await nodes.start('peer')
  const options = { bind: `${OWN}:0`, seeds: [], advertise: 'gossip.test', rpc: { advertise: 'rpc.test' } }
  const node = await nodes.start('node', options)
  forward(reached, reached === 'rpc' ? node.rpcAddress : node.address)
  await node.provide('echo', { get: () => 'ok' })
  await node.join([peer.address])
  const echo = peer.stub<{ get(): string }>('echo')
  if (reached === 'rpc') await echo.get()
  // The acks of monitor pings arrive even if the advertised address is wrong.
  await until('the peer answers', () => memberOf(node, 'peer')?.udpReachable === true)
  record = OWN
  lookup.mockClear()
  for (const name of ['gossip.test', 'rpc.test'])
    await until(`${name} was looked up twice`, () => lookup.mock.calls.filter(([each]) => each === name).length >= 2)
  expect([node.address, node.rpcAddress].map((address) => address.split(':')[0])).toEqual([gossip, rpc])
  await until('the peer knows both addresses', () => {
    const member = memberOf(peer, 'node')
    return member?.state === 'alive' && member.address === node.address && member.rpcAddress === node.rpcAddress
  })
  expect(await echo.get()).toBe('ok')
})
