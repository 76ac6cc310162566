/** How many seed names a node resolves at once. Runs in virtual time. */
import { expect, it, onTestFinished } from 'vitest'
import { seededRandom } from '../../../../src/base/random.ts'
import { Membership, type Resolver } from '../../../../src/membership/index.ts'
import { MemoryHost } from '../../../../src/testing/memory-host.ts'
import { MemoryNetwork } from '../../../../src/testing/memory-network.ts'
import { SimulatedLinks } from '../../../../src/testing/simulated-links.ts'
import { VirtualTime } from '../../../../src/testing/virtual-time.ts'

/** How long the OS waits for a silent name server. It is longer than a round waits for a lookup. */
const SILENT_MS = 20_000

/** Starts a member whose seeds are three silent names and the name `seed`, and another member at that name. */
async function start() {
  const time = new VirtualTime()
  const { clock } = time
  const network = new MemoryNetwork(clock, new SimulatedLinks({ latencyMs: 1, jitterMs: 0, loss: 0 }, seededRandom(1)))
  const hosts = new Map<string, MemoryHost>()
  const members: Membership[] = []
  const lookups = { started: 0, open: 0, openMax: 0, seedHost: '10.0.0.1' }
  const resolver: Resolver = {
    lookup: async (name) => {
      lookups.started++
      lookups.openMax = Math.max(lookups.openMax, ++lookups.open)
      await new Promise<void>((resolve) => clock.setTimeout(resolve, name === 'seed' ? 1 : SILENT_MS))
      lookups.open--
      if (name !== 'seed') throw new Error('EAI_AGAIN')
      return [lookups.seedHost]
    },
    lookupSrv: async () => [],
  }
  const run = async <T>(work: Promise<T>, limitMs = 1_000): Promise<T> => {
    let isDone = false
    void work.then(() => {
      isDone = true
    })
    await time.until(() => isDone, limitMs)
    expect(isDone).toBe(true)
    return work
  }
  const add = async (host: string, seeds: string[] = []): Promise<Membership> => {
    const runtime = { clock, random: seededRandom(members.length), sockets: new MemoryHost(network, hosts, host) }
    const member = await run(
      Membership.start({ cluster: 'shop', name: host, bind: `${host}:7946`, seeds, resolver, runtime }),
    )
    members.push(member)
    return member
  }
  onTestFinished(async () => {
    await run(Promise.all(members.map((member) => member.close())))
    time.close()
  })
  await add('10.0.0.1')
  const member = await add('10.0.0.2', ['silent-1', 'silent-2', 'silent-3', 'seed'])
  await run(member.joinSeeds('first'))
  return { time, member, lookups, add, run }
}

it('silent seed names do not delay the first join, or a join that the application requests', async () => {
  const { time, member, run } = await start()
  expect(member.members()).toHaveLength(2)
  await time.advance(SILENT_MS + 1_000)
  expect(await run(member.join(['seed']))).toMatchObject([{ error: undefined }])
})

it('a joined node resolves one name at a time, and still finds a seed behind silent names', async () => {
  const { time, member, lookups, add } = await start()
  await time.advance(SILENT_MS + 1_000)
  await add('10.0.0.3')
  Object.assign(lookups, { openMax: 0, seedHost: '10.0.0.3' })
  await time.advance(20 * SILENT_MS)
  expect(lookups.openMax).toBe(1)
  expect(member.members()).toHaveLength(3)
})

it('a closed node does not start the lookups that wait for their turn', async () => {
  const { time, member, lookups, run } = await start()
  await time.advance(SILENT_MS + 1_000)
  await run(member.close())
  const { started } = lookups
  await time.advance(4 * SILENT_MS)
  expect(lookups.started).toBe(started)
})
