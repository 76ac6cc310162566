/** A node whose only seed accepts connections but is too busy to reply, as in a mass start. Runs in virtual time. */
import { afterEach, expect, it } from 'vitest'
import { EMPTY_BYTES } from '../../../../src/base/bytes.ts'
import { seededRandom } from '../../../../src/base/random.ts'
import type { Notice } from '../../../../src/membership/core/effects.ts'
import { Membership } from '../../../../src/membership/index.ts'
import { Envelope } from '../../../../src/membership/net/envelope.ts'
import { encodePushPull } from '../../../../src/membership/wire/encode.ts'
import { MemoryHost } from '../../../../src/testing/memory-host.ts'
import { MemoryNetwork } from '../../../../src/testing/memory-network.ts'
import { SimulatedLinks } from '../../../../src/testing/simulated-links.ts'
import { VirtualTime } from '../../../../src/testing/virtual-time.ts'

const PORT = 7_946
const pace = new VirtualTime()
afterEach(() => pace.close())

it('a node joins a seed that replies after 40 s, using two connections and without reporting a failure', async () => {
  const network = new MemoryNetwork(
    pace.clock,
    new SimulatedLinks({ latencyMs: 1, jitterMs: 0, loss: 0 }, seededRandom(1)),
  )
  const hosts = new Map<string, MemoryHost>()
  const [a, b] = [new MemoryHost(network, hosts, '10.0.0.1'), new MemoryHost(network, hosts, '10.0.0.2')]
  const record = { name: 'a', addr: Uint8Array.of(10, 0, 0, 1), port: PORT, meta: EMPTY_BYTES, incarnation: 1 }
  const nodes = [{ ...record, state: 0, vsn: Uint8Array.of(1, 5, 2, 0, 0, 0) } as const]
  const list = encodePushPull({ type: 'pushPull', join: false, nodes, userState: EMPTY_BYTES })
  let connections = 0
  const server = a.createServer((socket) => {
    connections++
    socket.on('error', () => {}).resume()
    void pace.clock.setTimeout(() => socket.end(new Envelope('shop').wrapReply(list)), 40_000)
  })
  server.listen({ host: a.address, port: PORT })
  const notices: Notice[] = []
  const starting = Membership.start({
    name: 'b',
    cluster: 'shop',
    bind: `${b.address}:${PORT}`,
    seeds: [`${a.address}:${PORT}`],
    runtime: { clock: pace.clock, random: seededRandom(2), sockets: b },
    onNotice: (notice) => notices.push(notice),
  })
  await pace.advance(1)
  const membership = await starting
  void membership.joinSeeds()
  await pace.advance(39_000)
  expect(membership.whyOut()).toBeDefined()
  expect(connections).toBe(2)
  await pace.advance(2_000)
  expect([membership.whyOut(), membership.member('a')?.state, notices]).toEqual([undefined, 'alive', []])
  void membership.close()
  await pace.advance(1)
})
