/**
 * A node whose advertised address differs from its bound address, as in a container with published ports. In-memory
 * network.
 */
import { afterEach, describe, expect, it } from 'vitest'
import { seededRandom } from '../../../../src/base/random.ts'
import { startNode } from '../../../../src/node/create-node.ts'
import type { NodeOptions } from '../../../../src/node/options/options.ts'
import { resolveOptions } from '../../../../src/node/options/resolve-options.ts'
import type { ShoalNode } from '../../../../src/node/shoal-node.ts'
import { MemoryHost } from '../../../../src/testing/memory-host.ts'
import { MemoryNetwork } from '../../../../src/testing/memory-network.ts'
import { SimulatedLinks } from '../../../../src/testing/simulated-links.ts'
import { VirtualTime } from '../../../../src/testing/virtual-time.ts'

const INSIDE = '172.17.0.2'
const OUTSIDE = '10.0.0.9'
const SHIFT = 20_000

const pace = new VirtualTime()
const hosts = new Map<string, MemoryHost>()
const network = new MemoryNetwork(
  pace.clock,
  new SimulatedLinks({ latencyMs: 0, jitterMs: 0, loss: 0 }, seededRandom(1)),
)
const nodes: ShoalNode[] = []

afterEach(async () => {
  await run(Promise.all(nodes.splice(0).map((node) => node.close())))
  hosts.clear()
})

async function run<T>(work: Promise<T>): Promise<T> {
  let isOver = false
  const over = (): void => {
    isOver = true
  }
  work.then(over, over)
  await pace.until(() => isOver, 60_000)
  return work
}

async function start(address: string, options: NodeOptions): Promise<ShoalNode> {
  const sockets = new MemoryHost(network, hosts, address)
  const runtime = { clock: pace.clock, random: seededRandom(nodes.length), sockets }
  const node = await run(startNode({ cluster: 'test', bind: `${address}:7946`, ...options }, runtime))
  nodes.push(node)
  return node
}

/** Simulates the container's host, which publishes each port of the container at that port plus 20,000. */
function publish(): void {
  const inside = (): MemoryHost | undefined => hosts.get(INSIDE)
  const machine: Pick<MemoryHost, 'admit' | 'receive'> = {
    admit: (dial) => inside()?.admit({ ...dial, to: { ...dial.to, port: dial.to.port - SHIFT } }),
    receive: (port, bytes, from) => inside()?.receive(port - SHIFT, bytes, from),
  }
  hosts.set(OUTSIDE, machine as MemoryHost)
}

describe('the advertised RPC address', () => {
  it('is the host and port of rpc.advertise', async () => {
    publish()
    const provider = await start(INSIDE, {
      name: 'provider',
      advertise: `${OUTSIDE}:27946`,
      rpc: { bind: `${INSIDE}:7947`, advertise: `${OUTSIDE}:27947` },
    })
    await provider.provide('who', { who: () => 'provider' })
    const caller = await start('10.0.0.1', { name: 'caller', seeds: [`${OUTSIDE}:27946`] })
    await run(caller.waitForServices(['who']))
    expect(caller.members().find(({ name }) => name === 'provider')?.rpcAddress).toBe(`${OUTSIDE}:27947`)
    expect(await run(caller.callCb('who', 'who', []))).toBe('provider')
  })

  it('uses the bound port if rpc.advertise has only a host, and the gossip host if it is not set', async () => {
    const rpc = { bind: `${INSIDE}:7947` }
    const rpcAddressOf = (node: ShoalNode): string | undefined => node.members()[0]?.rpcAddress
    const own = await start(INSIDE, { name: 'a', advertise: OUTSIDE, rpc: { ...rpc, advertise: '10.0.0.8' } })
    expect(rpcAddressOf(own)).toBe('10.0.0.8:7947')
    hosts.clear()
    const shared = await start(INSIDE, { name: 'b', advertise: `${OUTSIDE}:27946`, rpc })
    expect(rpcAddressOf(shared)).toBe(`${OUTSIDE}:7947`)
  })

  it('is read from the environment if the option is not set', () => {
    const sources = { env: { SHOAL_RPC_ADVERTISE: '10.0.0.9:1' }, hostname: 'h', random: () => 0.5 }
    expect(resolveOptions({ cluster: 'c' }, sources).rpcAdvertise).toBe('10.0.0.9:1')
    expect(resolveOptions({ cluster: 'c', rpc: { advertise: '10.0.0.8' } }, sources).rpcAdvertise).toBe('10.0.0.8')
  })

  it.each(['0.0.0.0:7947', '10.0.0.9:0', '10.0.0.9:99999', 'a b', '', '[fd00::1]:7947'])(
    'is rejected with an error that names the option if it is %j',
    async (advertise) => {
      const refused = start(INSIDE, { rpc: { advertise } })
      await expect(refused).rejects.toMatchObject({
        code: 'INVALID_OPTION',
        message: expect.stringMatching(/^rpc\.advertise/),
      })
    },
  )
})
