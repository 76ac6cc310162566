/**
 * A host that behaves like Windows with Hyper-V: it hands out free ports in ascending order, and refuses blocks of
 * reserved ports with EACCES, separately for TCP and UDP.
 */
import type { ListenOptions } from 'node:net'
import { expect, it } from 'vitest'
import { seededRandom } from '../../../src/base/random.ts'
import type { Sockets } from '../../../src/base/runtime.ts'
import type { NodeOptions } from '../../../src/index.ts'
import { startNode } from '../../../src/node/create-node.ts'
import { MemoryHost } from '../../../src/testing/memory-host.ts'
import { MemoryNetwork } from '../../../src/testing/memory-network.ts'
import { SimulatedLinks } from '../../../src/testing/simulated-links.ts'
import { VirtualTime } from '../../../src/testing/virtual-time.ts'

type IsReserved = (port: number, protocol: 'tcp' | 'udp') => boolean

/** Starts and closes a node, and returns its gossip port and its RPC port. */
async function portsOf(options: NodeOptions, isReserved: IsReserved): Promise<number[]> {
  const pace = new VirtualTime()
  const links = new SimulatedLinks({ latencyMs: 0, jitterMs: 0, loss: 0 }, seededRandom(1))
  const host = new MemoryHost(new MemoryNetwork(pace.clock, links), new Map(), '127.0.0.1')
  const denied = Object.assign(new Error('bind EACCES'), { code: 'EACCES' })
  let nextPort = 50_000
  const sockets: Sockets = {
    connect: (to) => host.connect(to),
    bindDatagrams: (at) => {
      if (isReserved(at.port, 'udp')) throw denied
      return host.bindDatagrams(at)
    },
    createServer: (onConnection) => {
      const server = host.createServer(onConnection)
      const listen = server.listen.bind(server)
      const listenUnlessReserved = (at: ListenOptions, onListening?: () => void): unknown => {
        const port = at.port || nextPort++
        if (!isReserved(port, 'tcp')) return listen({ ...at, port }, onListening)
        process.nextTick(() => server.emit('error', denied))
        return server
      }
      return Object.assign(server, { listen: listenUnlessReserved })
    },
  }
  try {
    const runtime = { clock: pace.clock, random: seededRandom(1), sockets }
    const starting = startNode({ cluster: 'test', ...options }, runtime)
    await Promise.all([starting, pace.advance(5_000)])
    const node = await starting
    const [self] = node.members()
    await node.close()
    return [self?.address, self?.rpcAddress].map((address) => Number(address?.split(':')[1]))
  } finally {
    pace.close()
  }
}

it('port 0 finds a port beyond thousands of ports that are reserved for UDP or TCP', async () => {
  const isReserved: IsReserved = (port, protocol) =>
    protocol === 'udp' ? port >= 50_000 && port < 53_000 : port >= 53_000 && port < 56_000
  const [gossip = 0] = await portsOf({ bind: '127.0.0.1:0' }, isReserved)
  expect([gossip > 0, isReserved(gossip, 'udp'), isReserved(gossip, 'tcp')]).toEqual([true, false, false])
})

it('port 0 gives up with EACCES if the host refuses every UDP port', async () => {
  const ports = portsOf({ bind: '127.0.0.1:0' }, (_port, protocol) => protocol === 'udp')
  await expect(ports).rejects.toMatchObject({ code: 'EACCES' })
})

it('the ranges of gossip and RPC skip reserved ports', async () => {
  const reserved = ['udp 7000', 'tcp 7001', 'tcp 8000']
  const options = { bind: '127.0.0.1:7000-7005', rpc: { bind: '127.0.0.1:8000-8005' } }
  expect(await portsOf(options, (port, protocol) => reserved.includes(`${protocol} ${port}`))).toEqual([7002, 8001])
})

it('a fixed port that is reserved is not replaced by another port', async () => {
  const ports = portsOf({ bind: '127.0.0.1:7946' }, (port, protocol) => port === 7946 && protocol === 'udp')
  await expect(ports).rejects.toThrow("bind '127.0.0.1:7946' cannot be used (EACCES)")
})
