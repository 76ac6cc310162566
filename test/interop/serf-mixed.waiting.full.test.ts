/**
 * Equal numbers of shoal nodes and Serf agents run in one cluster for a minute or two. No member may be declared dead, no
 * agent may see a spurious event, and shoal's own messages must not reach the agents. A cluster of full nodes runs in
 * plaintext, beside a smaller encrypted cluster of `Membership` instances.
 */
import { randomBytes } from 'node:crypto'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { createNode, type ShoalNode } from '../../src/index.ts'
import { Membership } from '../../src/membership/index.ts'
import { eventually, type SerfAgent, SerfCluster, serfMissing } from '../support/membership/serf.ts'
import { longerForRelease } from '../support/suite-size.ts'
import { pause } from '../support/until.ts'

const WATCH_MS = longerForRelease(60_000, 120_000)
const CHANGE_EVERY_MS = 2_000

const missing = serfMissing()
if (missing !== undefined) process.stderr.write(`\n!!! the interop tests with serf are skipped: ${missing}\n\n`)

const hosts = (net: string, count: number): string[] => Array.from({ length: count }, (_, i) => `${net}.${i + 1}`)

/** Every agent must have seen exactly one join for each of these names, and must have logged no protocol error. */
function expectStable(cluster: SerfCluster, names: readonly string[]): void {
  for (const agent of cluster.agents) {
    for (const name of names) expect(agent.eventsOf(name), `${name} at ${agent.name}`).toEqual(['join'])
    // An agent probes nodes about once in two seconds. If it ignored their UDP acks, each probe would fall back to TCP.
    // A busy machine causes only a few fallbacks.
    expect(agent.linesOf('Was able to connect to').length, `TCP fallbacks of ${agent.name}`).toBeLessThan(
      WATCH_MS / 4_000,
    )
  }
  expect(cluster.protocolErrors()).toEqual([])
}

/**
 * Runs `leave`, and checks that every agent sees these members leave. A push/pull between two agents turns a leave intent
 * that only one of them has received into a join (Serf's `MergeRemoteState`). An agent that took part in one may therefore
 * report a failure first, which a later push/pull corrects.
 */
async function expectLeaves(cluster: SerfCluster, names: readonly string[], leave: () => Promise<unknown>) {
  const syncsOf = ({ log }: SerfAgent): number => log.split(/Initiating push\/pull|Stream connection/).length
  const syncsBefore = cluster.agents.map(syncsOf)
  await leave()
  for (const [index, agent] of cluster.agents.entries()) {
    for (const name of names) {
      await eventually(`${agent.name} has seen ${name} go`, () => agent.eventsOf(name).length > 1)
      const hasSynced = syncsOf(agent) > syncsBefore[index]!
      await eventually(`${agent.name} has seen ${name} leave`, () => agent.eventsOf(name).at(-1) === 'leave')
      const events = agent.eventsOf(name).filter((event) => !(hasSynced && event === 'failed'))
      expect(events, `${name} at ${agent.name}:\n${agent.linesOf(name).join('\n')}`).toEqual(['join', 'leave'])
    }
  }
  expect(cluster.protocolErrors()).toEqual([])
}

/** Returns the types of the Serf messages that the agents have received. Nodes should send only join intents. */
function userMessageTypes(cluster: SerfCluster): string[] {
  const types = cluster.agents.flatMap(({ log }) =>
    [...log.matchAll(/serf: message(\w+?)Type/g)].map(([, type]) => type!),
  )
  return [...new Set(types)]
}

describe.skipIf(missing !== undefined).concurrent('nodes among serf agents', () => {
  const events: string[] = []
  const nodes: ShoalNode[] = []
  let cluster: SerfCluster

  beforeAll(async () => {
    cluster = await SerfCluster.start(hosts('127.0.5', 10))
    const seeds = cluster.agents.slice(0, 3).map(({ address }) => address)
    for (let i = 1; i <= 10; i++) {
      const name = `node-${i}`
      const options = {
        cluster: '',
        bind: `127.0.5.${100 + i}:0`,
        delegateProtocol: 'serf',
        requireSeed: true,
      } as const
      const node = await createNode({ ...options, name, seeds, tags: { of: name } })
      node.on('member', ({ type, member }) => events.push(`${type} ${member.name} at ${name}`))
      nodes.push(node)
      await node.provide(`service-${i}`, { who: () => name })
    }
  })

  afterAll(async () => {
    await Promise.all(nodes.map((node) => node.close()))
    await cluster?.stop()
  })

  it('ten nodes and ten agents stay alive, and service changes are invisible to the agents', async () => {
    const names = [...nodes, ...cluster.agents].map(({ name }) => name)
    await eventually('all see all', () => nodes.every((node) => aliveAt(node).length === names.length))
    await eventually('all agents see all', () =>
      cluster.agents.every((agent) => names.every((name) => agent.eventsOf(name).length > 0)),
    )
    const endAt = performance.now() + WATCH_MS
    for (let change = 0; performance.now() < endAt; change++) {
      const node = nodes[change % nodes.length]!
      const registration = await node.provide('passing', { ping: () => 'pong' })
      await pause(CHANGE_EVERY_MS)
      await registration.stop()
    }
    expect(events.filter((line) => !/^(join|suspect|alive) /.test(line))).toEqual([])
    for (const node of nodes) {
      await eventually(`${node.name} sees all alive`, () => aliveAt(node).sort().join() === names.toSorted().join())
      const running = [...node.getServices().running.keys()].filter((service) => service.startsWith('service-'))
      expect(running, node.name).toHaveLength(nodes.length)
    }
    expectStable(cluster, names)
    expect(userMessageTypes(cluster)).toEqual(['Join'])
  })

  it('then all nodes leave, and every agent has seen each of them leave', { concurrent: false }, async () => {
    const names = nodes.map(({ name }) => name)
    await expectLeaves(cluster, names, () => Promise.all(nodes.map((node) => node.leave())))
    for (const agent of cluster.agents) {
      const states = (await agent.members()).map(({ name, status }) => `${name} ${status}`)
      expect(states.filter((state) => state.endsWith(' left'))).toHaveLength(nodes.length)
    }
  })

  function aliveAt(node: ShoalNode): string[] {
    return node.members().flatMap(({ name, state }) => (state === 'alive' ? [name] : []))
  }
})

describe.skipIf(missing !== undefined).concurrent('memberships among serf agents with a key', () => {
  const key = randomBytes(32).toString('base64')
  const events: string[] = []
  const open: Membership[] = []
  let cluster: SerfCluster

  beforeAll(async () => {
    cluster = await SerfCluster.start(hosts('127.0.6', 4), key)
    for (let i = 1; i <= 4; i++) {
      const name = `sealed-${i}`
      const membership = await Membership.start({
        cluster: '',
        name,
        bind: `127.0.6.${100 + i}:0`,
        delegateProtocol: 'serf',
        keys: [key],
        seeds: [cluster.agents[0]!.address],
        tags: { of: name },
        onEvent: ({ type, member }) => events.push(`${type} ${member.name} at ${name}`),
      })
      open.push(membership)
      for (const { error } of await membership.joinSeeds()) expect(error).toBeUndefined()
    }
  })

  afterAll(async () => {
    await Promise.all(open.map((membership) => membership.close()))
    await cluster?.stop()
  })

  it('four memberships and four agents stay alive', async () => {
    const names = [...open, ...cluster.agents].map(({ name }) => name)
    await eventually('all agents see all', () =>
      cluster.agents.every((agent) => names.every((name) => agent.eventsOf(name).length > 0)),
    )
    await pause(WATCH_MS)
    expect(events.filter((line) => !/^(join|suspect|alive) /.test(line))).toEqual([])
    for (const membership of open) {
      const alive = (): number => membership.members().filter(({ state }) => state === 'alive').length
      await eventually(`${membership.name} sees all alive`, () => alive() === names.length)
      expect(membership.stats().drops).toEqual({})
    }
    expectStable(cluster, names)
  })

  it('then all memberships leave, and every agent has seen each of them leave', { concurrent: false }, async () => {
    const names = open.map(({ name }) => name)
    await expectLeaves(cluster, names, async () => {
      const results = await Promise.all(open.map((membership) => membership.leave(60_000)))
      expect(results).toEqual(open.map(() => true))
    })
  })
})
