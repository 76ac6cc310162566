/** What member events and standbys cost in a large cluster. Counts operations and messages, in virtual time. */
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { randomInt, seededRandom } from '../../../src/base/random.ts'
import { cronCoordinator, keepOne, runOnce, type Worker } from '../../../src/once/index.ts'
import { LeaseTable } from '../../../src/once/lease-table.ts'
import { Roster } from '../../../src/once/roster.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { FakeCluster } from './fake-cluster.ts'

let net: TestNetwork
let cluster: FakeCluster
beforeEach(async () => {
  net = createTestNetwork()
  cluster = new FakeCluster((await net.node({ name: 'clock' })).clock)
})
afterEach(async () => {
  vi.restoreAllMocks()
  await net.close()
})

describe('a member event', () => {
  it('neither lists nor sorts the 1,000 participants', () => {
    for (let index = 0; index < 1_000; index++) {
      cluster.add(`n${index}`)
      cluster.provide(`n${index}`)
    }
    cronCoordinator(cluster.add('observer'))
    cluster.entriesListed = 0
    const sort = vi.spyOn(Array.prototype, 'sort')
    cluster.setState('n5', 'suspect')
    cluster.setState('n0', 'dead')
    cluster.add('new')
    cluster.provide('new')
    expect([cluster.entriesListed, sort.mock.calls.length]).toEqual([0, 0])
  })

  it("reads an arbiter's leases only if a process is gone", async () => {
    cluster.add('other')
    await net.run(runOnce(cluster.add('arbiter'), 'job', () => {}))
    const all = vi.spyOn(LeaseTable.prototype, 'all')
    cluster.add('new')
    cluster.setState('other', 'suspect')
    expect(all).not.toHaveBeenCalled()
    cluster.setState('other', 'dead')
    expect(all).toHaveBeenCalled()
  })

  it('leaves the participants in order of age, whichever of member and service is known first', () => {
    const random = seededRandom(1)
    const node = cluster.add('observer')
    const roster = new Roster(node)
    node.on('member', ({ member }) => roster.handleMember(member))
    const bootIds = new Map<string, string>()
    const providers = new Set<string>()
    for (let step = 0; step < 500; step++) {
      const name = `n${randomInt(random, 12)}`
      const action = randomInt(random, 5)
      if (action < 2) {
        bootIds.set(name, `${randomInt(random, 8)}`)
        cluster.add(name, bootIds.get(name))
      } else if (action === 2) {
        if (bootIds.delete(name)) cluster.setState(name, 'dead')
      } else {
        if (!providers.delete(name)) providers.add(name)
        roster.handleProvider(name, providers.has(name))
      }
      const keys = [...bootIds].flatMap(([each, bootId]) => (providers.has(each) ? [`${bootId} ${each}`] : []))
      expect(roster.participants()).toEqual(keys.sort().map((key) => key.slice(2)))
    }
  })
})

describe('the standbys of a worker', () => {
  /** `n0` is the oldest arbiter and no candidate. The worker runs on `n1`. */
  async function startWorkers(participants: number, candidates = participants - 1) {
    const nodes = Array.from({ length: participants }, (_, index) => cluster.add(`n${index}`))
    for (const node of nodes) cronCoordinator(node)
    await net.advance(2_100)
    const starts: string[] = []
    const workers = new Map<string, Worker>()
    for (const node of [nodes[1], ...nodes.slice(participants - candidates + 1)]) {
      if (node === undefined) continue
      const work = ({ signal }: { signal: AbortSignal }) => {
        starts.push(node.name)
        return node.clock.sleep(Number.POSITIVE_INFINITY, { signal })
      }
      workers.set(node.name, await keepOne(node, 'outbox', work))
      await net.advance(starts.length === 0 ? 50 : 3)
    }
    await net.advance(2_000)
    return { starts, workers }
  }

  /** Returns the senders of the requests that standbys send to the oldest arbiter in this time. */
  async function pollsIn(ms: number): Promise<string[]> {
    cluster.calls.length = 0
    await net.advance(ms)
    return cluster.calls.filter(({ from, to }) => to === 'n0' && from !== 'n1').map(({ from }) => from)
  }

  it('send fewer than 80 requests a second to the arbiter, although there are 200 of them', async () => {
    await startWorkers(200)
    expect((await pollsIn(10_000)).length).toBeLessThan(800)
  })

  it('do not poll when a member other than the worker departs', async () => {
    await startWorkers(10)
    cluster.setState('n9', 'dead')
    expect(await pollsIn(100)).toEqual([])
  })

  it('poll once a second if only two of 200 participants stand by', async () => {
    await startWorkers(200, 3)
    expect((await pollsIn(2_002)).sort()).toEqual(['n198', 'n198', 'n199', 'n199'])
  })

  it('poll once a second at an arbiter that returns only the lease', async () => {
    cluster.mapReply = (reply) =>
      JSON.parse(JSON.stringify(reply, (key, value) => (key === 'reserve' ? undefined : value)))
    await startWorkers(60)
    expect(new Set(await pollsIn(1_010)).size).toBe(58)
  })

  it.each([5, 200])('take over at once after a crash, and within a second after stop (%d nodes)', async (size) => {
    const { starts, workers } = await startWorkers(size)
    expect(starts).toEqual(['n1'])
    cluster.setState('n1', 'dead')
    await net.until(() => starts.length === 2, { timeout: 50 })
    await net.advance(2_000)
    await net.run((workers.get(starts[1] as string) as Worker).stop())
    await net.until(() => starts.length === 3, { timeout: 1_050 })
  })

  it('take over without a burst of requests if the worker crashes together with all active standbys', async () => {
    const { starts } = await startWorkers(200)
    const polls = await pollsIn(2_010)
    const active = new Set(polls.filter((name, index) => polls.indexOf(name) !== index))
    expect(active.size).toBe(16)
    for (const name of [...active, 'n1']) cluster.setState(name, 'dead')
    expect((await pollsIn(100)).length).toBeLessThan(100)
    expect(starts).toHaveLength(2)
  })

  it('replace active standbys that have stopped, and stop at once while in reserve', async () => {
    const { starts, workers } = await startWorkers(200)
    const leaving = [...workers].filter(([name]) => name !== 'n1' && name !== 'n199')
    await net.run(Promise.all(leaving.map(([, worker]) => worker.stop())), { timeout: 20 })
    await net.advance(20_000)
    await net.run((workers.get('n1') as Worker).stop())
    await net.until(() => starts.at(-1) === 'n199', { timeout: 1_050 })
  })
})
