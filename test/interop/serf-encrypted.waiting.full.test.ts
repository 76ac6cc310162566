/**
 * Interoperability with real Serf agents that encrypt. A shoal node with their key must join, and stay a member while
 * both sides rotate the key. A node without the key must not join.
 */
import { randomBytes } from 'node:crypto'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type MemberEvent, Membership } from '../../src/membership/index.ts'
import { eventually, SerfCluster, type SerfMember, serfMissing } from '../support/membership/serf.ts'
import { pause } from '../support/until.ts'

const HOSTS = ['127.0.0.21', '127.0.0.22', '127.0.0.23']
const WATCH_MS = 4_000
const POLL_INTERVAL_MS = 250

const missing = serfMissing()
if (missing !== undefined) process.stderr.write(`\n!!! the interop tests with serf are skipped: ${missing}\n\n`)

describe.skipIf(missing !== undefined).each([16, 32])(
  'a membership among serf agents with a key of %d bytes',
  (size) => {
    const oldKey = randomBytes(size).toString('base64')
    const newKey = randomBytes(32).toString('base64')
    const events: MemberEvent[] = []
    let cluster: SerfCluster
    let membership: Membership

    beforeAll(async () => {
      cluster = await SerfCluster.start(HOSTS, oldKey)
      membership = await Membership.start({
        ...options('shoal'),
        keys: [oldKey],
        onEvent: (event) => events.push(event),
      })
    })

    afterAll(async () => {
      await membership?.close()
      await cluster?.stop()
    })

    function options(name: string): Parameters<typeof Membership.start>[0] {
      const seeds = cluster.agents.map(({ address }) => address)
      return { cluster: '', name, bind: '127.0.0.1:0', delegateProtocol: 'serf', seeds, tags: { role: 'shoal' } }
    }

    async function viewAt(index: number): Promise<SerfMember | undefined> {
      return (await cluster.agents[index]!.members()).find(({ name }) => name === membership.name)
    }

    /**
     * Polls for `forMs`, and at least four times. The node and every agent must never declare each other dead.
     */
    async function watch(forMs: number): Promise<void> {
      const endAt = performance.now() + forMs
      let polls = 0
      do {
        for (const [index, agent] of cluster.agents.entries()) {
          expect((await viewAt(index))?.status, `at ${agent.name} after ${polls} polls`).toBe('alive')
          expect(membership.member(agent.name)?.state, agent.name).toMatch(/^(alive|suspect)$/)
          polls++
        }
        await pause(POLL_INTERVAL_MS)
      } while (polls < 4 * HOSTS.length || performance.now() < endAt)
    }

    it('joins by each of its seeds and sees the agents alive, with their tags', async () => {
      const results = await membership.joinSeeds()
      expect(results.map(({ error }) => error)).toEqual([undefined, undefined, undefined])
      for (const { name, address } of cluster.agents) {
        await eventually(`${name} is alive`, () => membership.member(name)?.state === 'alive')
        expect(membership.member(name)).toMatchObject({ address, tags: { of: name } })
      }
    })

    it(`is reported as alive with its tags by every agent for ${WATCH_MS} ms`, async () => {
      for (const index of HOSTS.keys()) {
        await eventually('the agent shows it', async () => (await viewAt(index))?.status === 'alive')
        expect((await viewAt(index))?.tags).toEqual({ role: 'shoal' })
      }
      await watch(WATCH_MS)
      expect(events.filter(({ type }) => !['join', 'suspect', 'alive'].includes(type))).toEqual([])
    })

    it('spreads its new tags to every agent', async () => {
      membership.setTags({ role: 'shoal', colour: 'green' })
      for (const index of HOSTS.keys()) {
        await eventually('the agent shows the new tags', async () => (await viewAt(index))?.tags['colour'] === 'green')
      }
    })

    it('stays a member while the agents and the node rotate the key', async () => {
      const before = events.length
      const commands: Promise<string>[] = []
      const [agent] = cluster.agents
      const onAllAgents = async (action: 'install' | 'use' | 'remove', key: string): Promise<void> => {
        // Not awaited here, because the command waits for a reply from every member, and shoal nodes do not send one.
        commands.push(agent!.keys(action, key))
        const received = `Received ${action}-key query`
        await eventually(`every agent: ${received}`, () => cluster.agents.every(({ log }) => log.includes(received)))
      }
      membership.keyring.add(newKey)
      await onAllAgents('install', newKey)
      await watch(1_000)
      membership.keyring.use(newKey)
      await watch(1_000)
      await onAllAgents('use', newKey)
      await watch(1_000)
      await onAllAgents('remove', oldKey)
      membership.keyring.remove(oldKey)
      expect(membership.keyring.list()).toEqual([newKey])
      await watch(WATCH_MS)
      membership.setTags({ role: 'shoal', colour: 'red' })
      for (const index of HOSTS.keys()) {
        await eventually('the agent shows the tags', async () => (await viewAt(index))?.tags['colour'] === 'red')
      }
      await Promise.all(commands)
      const types = events.slice(before).map(({ type }) => type)
      expect(types.filter((type) => !['update', 'suspect', 'alive'].includes(type))).toEqual([])
    })

    it('has caused no protocol error in the log of any agent', () => {
      expect(cluster.protocolErrors()).toEqual([])
    })

    it('refuses a node that has only the old key after the rotation', async () => {
      const late = await Membership.start({ ...options('late'), keys: [oldKey] })
      for (const { error } of await late.joinSeeds()) expect(error).toContain('none of the keys')
      expect(late.members().map(({ name }) => name)).toEqual(['late'])
      await late.close()
    })

    it('refuses a node with a different key or no key, whose join reports the reason', async () => {
      for (const [keys, words] of [
        [[randomBytes(size)], 'none of the keys'],
        [undefined, 'this node has no keys'],
      ] as const) {
        const stranger = await Membership.start({ ...options('stranger'), ...(keys === undefined ? {} : { keys }) })
        const results = await stranger.joinSeeds()
        expect(results).toHaveLength(HOSTS.length)
        for (const { error } of results) expect(error).toContain(words)
        expect(stranger.members().map(({ name }) => name)).toEqual(['stranger'])
        await stranger.close()
      }
      expect(membership.member('stranger')).toBeUndefined()
    })
  },
)
