/** Another process gets the address of a member whose host has vanished without closing its connections. */
import { expect, it } from 'vitest'
import { seededRandom } from '../../../../src/base/random.ts'
import { faultOf } from '../../../../src/membership/fault.ts'
import { Membership, type MembershipOptions } from '../../../../src/membership/index.ts'
import { MemoryHost } from '../../../../src/testing/memory-host.ts'
import { MemoryNetwork } from '../../../../src/testing/memory-network.ts'
import { SimulatedLinks } from '../../../../src/testing/simulated-links.ts'
import { VirtualTime } from '../../../../src/testing/virtual-time.ts'
import { KEY_A, KEY_B } from '../../../support/membership/gossip-encryption.ts'

it.for([
  ['other keys', { keys: [KEY_B] }],
  ['no keys', { keys: undefined }],
  ['another cluster name', { cluster: 'staging' }],
] as const)('a node with %s at the address of a lost member does not delay the detection', async ([, own], context) => {
  const time = new VirtualTime()
  context.onTestFinished(() => time.close())
  const links = new SimulatedLinks({ latencyMs: 1, jitterMs: 0, loss: 0 }, seededRandom(1))
  const network = new MemoryNetwork(time.clock, links)
  const hosts = new Map<string, MemoryHost>()
  const messages: string[] = []
  const start = async (id: number, options: Partial<MembershipOptions> = {}): Promise<Membership> => {
    const host = new MemoryHost(network, hosts, `10.0.0.${id}`)
    const starting = Membership.start({
      cluster: 'shop',
      name: `node-${id}`,
      bind: `${host.address}:7946`,
      keys: [KEY_A],
      tags: { _b: '0'.repeat(20) }, // The boot id marks a shoal node, whose failure is verified.
      runtime: { clock: host.loop.clock, random: seededRandom(id), sockets: host },
      onNotice: (notice) => void messages.push(faultOf(notice)?.message ?? ''),
      ...options,
    })
    await time.advance(10)
    return starting
  }
  const first = await start(1)
  for (const id of [2, 3]) void (await start(id)).join(['10.0.0.1:7946'])
  await time.advance(90_000)
  const state = (): string | undefined => first.members().find(({ name }) => name === 'node-3')?.state
  expect(state()).toBe('alive')

  hosts.get('10.0.0.3')?.loop.freeze()
  await start(3, { name: 'stranger', ...own })
  await time.advance(5_000)
  expect(state()).toBe('dead')

  await time.advance(60_000)
  if ('keys' in own) expect(messages.join()).toContain('another deployment')
  expect(messages.join()).not.toMatch(/share a key|missing key|same keys|is split/)
})
