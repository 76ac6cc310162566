/**
 * Interoperability with real Serf agents. They must accept a shoal node as a member, and the node must see them join,
 * leave and die.
 */
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { createNode, type Member, type ShoalNode } from '../../src/index.ts'
import { Membership } from '../../src/membership/index.ts'
import { eventually, type SerfAgent, SerfCluster, type SerfMember, serfMissing } from '../support/membership/serf.ts'
import { pause } from '../support/until.ts'

const HOSTS = ['127.0.0.11', '127.0.0.12', '127.0.0.13']
const WATCH_MS = 4_000
/** Long enough for several probe rounds of every member, and for a push/pull between the agents. */
const LONG_WATCH_MS = 30_000
const POLL_INTERVAL_MS = 250

const missing = serfMissing()
if (missing !== undefined) process.stderr.write(`\n!!! the interop tests with serf are skipped: ${missing}\n\n`)

describe.skipIf(missing !== undefined)('a membership among serf agents', () => {
  let cluster: SerfCluster
  let membership: Membership

  beforeAll(async () => {
    cluster = await SerfCluster.start(HOSTS)
    membership = await Membership.start({
      cluster: '',
      name: 'shoal-membership',
      bind: '127.0.0.1:0',
      delegateProtocol: 'serf',
      seeds: cluster.agents.map(({ address }) => address),
      tags: { role: 'shoal', colour: 'blue' },
    })
  })

  afterAll(async () => {
    await membership?.close()
    await cluster?.stop()
  })

  it('joins by each of its seeds', async () => {
    const results = await membership.joinSeeds()
    expect(results.map(({ error }) => error)).toEqual([undefined, undefined, undefined])
  })

  it('sees the agents alive, with their tags', async () => {
    await eventually('the three agents alive', () => aliveAgents(membership.members(), cluster).length === 3)
    for (const agent of cluster.agents) {
      const member = membership.member(agent.name)
      expect(member).toMatchObject({ address: agent.address, tags: { of: agent.name }, rpcAddress: undefined })
    }
  })

  it(`is reported as alive with its tags by every agent for ${WATCH_MS} ms`, async () => {
    await watch(cluster.agents, membership.name, (member) => {
      expect(member.tags).toEqual({ role: 'shoal', colour: 'blue' })
    })
    await eventually('the three agents are alive', () => aliveAgents(membership.members(), cluster).length === 3)
  })

  it('spreads its new tags to every agent', async () => {
    membership.setTags({ role: 'shoal', colour: 'green' })
    for (const agent of cluster.agents) {
      await eventually(`${agent.name} shows the new tags`, async () => {
        return (await viewAt(agent, membership.name))?.tags['colour'] === 'green'
      })
    }
  })

  it('declares a killed agent dead', async () => {
    await expectDeathDetected(() => membership.members(), cluster)
  })

  it('is shown as left by each agent, and never as failed', async () => {
    const told = await membership.leave(60_000)
    expect(told).toBe(true)
    await expectLeft(cluster.agents.slice(0, 2), membership.name)
  })

  it('has caused no protocol error in the log of any agent', () => {
    expect(cluster.protocolErrors()).toEqual([])
  })
})

describe.skipIf(missing !== undefined)('a full node among serf agents', () => {
  let cluster: SerfCluster
  let node: ShoalNode
  let other: ShoalNode

  beforeAll(async () => {
    cluster = await SerfCluster.start(HOSTS)
    const options = { cluster: '', bind: '127.0.0.1:0', delegateProtocol: 'serf', requireSeed: true } as const
    const seeds = cluster.agents.map(({ address }) => address)
    node = await createNode({ ...options, seeds, name: 'shoal-node', tags: { role: 'shoal' } })
    other = await createNode({ ...options, seeds: [seeds[0]!], name: 'shoal-other' })
    await node.provide('echo', { say: (text: string) => text })
  })

  afterAll(async () => {
    await Promise.all([node?.close(), other?.close()])
    await cluster?.stop()
  })

  it('discovers another shoal node through the agents, and serves its calls', async () => {
    await other.waitForServices(['echo'])
    expect(await other.callCb('echo', 'say', ['through serf'])).toBe('through serf')
  })

  it(`is reported as alive with its tags by every agent for ${LONG_WATCH_MS} ms, while services start and stop`, async () => {
    let changes = 0
    const check = async (member: SerfMember): Promise<void> => {
      expect(member.tags['role']).toBe('shoal')
      expect(member.tags['_rpc']).toBe(node.rpcAddress)
      expect(member.tags['_b']).toBeTypeOf('string')
      const registration = await node.provide(`passing-${changes++}`, { ping: () => 'pong' })
      await registration.stop()
    }
    await watch(cluster.agents, node.name, check, LONG_WATCH_MS)
    await eventually('the three agents are alive', () => aliveAgents(node.members(), cluster).length === 3)
    expect(node.getNodes('echo')).toEqual(['shoal-node'])
  })

  it('declares a killed agent dead', async () => {
    await expectDeathDetected(() => node.members(), cluster)
    expect(node.members().find(({ name }) => name === 'shoal-other')?.state).toMatch(/^(alive|suspect)$/)
  })

  it('is shown as left by each agent, and never as failed', async () => {
    await node.leave()
    await expectLeft(cluster.agents.slice(0, 2), node.name)
  })

  it('has caused no protocol error in the log of any agent', () => {
    expect(cluster.protocolErrors()).toEqual([])
  })
})

describe.skipIf(missing !== undefined)('three serf agents among 35 nodes that start at once', () => {
  const nodes: Membership[] = []
  let cluster: SerfCluster

  beforeAll(async () => {
    cluster = await SerfCluster.start(HOSTS)
    const seeds = [cluster.agents[0]!.address]
    const options = { cluster: '', bind: '127.0.0.1:0', delegateProtocol: 'serf', seeds } as const
    const start = async (i: number): Promise<void> => {
      // The boot ID tag distinguishes a shoal node from an agent.
      const node = await Membership.start({ ...options, name: `many-${i}`, tags: { _b: String(i) } })
      nodes.push(node)
      await node.joinSeeds()
    }
    await Promise.all(Array.from({ length: 35 }, (_, i) => start(i + 1)))
  })

  afterAll(async () => {
    await Promise.all(nodes.map((node) => node.close()))
    await cluster?.stop()
  })

  it('discover all nodes', async () => {
    for (const agent of cluster.agents) {
      const unseen = (): string[] => nodes.flatMap(({ name }) => (agent.eventsOf(name).length > 0 ? [] : [name]))
      await eventually(`${agent.name} has seen all`, () => unseen().length === 0, { show: unseen })
      for (const { name } of nodes) expect(agent.eventsOf(name), `${name} at ${agent.name}`).toEqual(['join'])
    }
  })

  it('receive each other’s events and queries', async () => {
    const [first, ...others] = cluster.agents
    for (let i = 1; i <= 5; i++) {
      await first!.sendEvent(`event-${i}`)
      for (const agent of others) {
        await eventually(`${agent.name} hears it`, () => agent.log.includes(`messageUserEventType: event-${i}`))
      }
      // A query has a short timeout and no retransmission of its acks, so it is repeated until one is complete.
      await eventually(
        'all agents acknowledge',
        async () => (await first!.queryAcks(`query-${i}`)) === cluster.agents.length,
      )
    }
  })

  it('receive query responses that nodes relay', async () => {
    const [first] = cluster.agents
    const answers = (): number => first!.log.split('messageQueryResponseType').length - 1
    await eventually('each agent answers directly and through three relays', async () => {
      const before = answers()
      const acks = await first!.queryAcks('relayed', 3)
      return acks === cluster.agents.length && answers() - before === cluster.agents.length * (1 + 3)
    })
  })

  it('see an agent that leaves as left, not as failed', async () => {
    const [leaver, ...others] = [...cluster.agents].reverse()
    await leaver!.leave()
    for (const agent of others) {
      await eventually(`${agent.name} has seen it go`, () => agent.eventsOf(leaver!.name).length > 1)
      expect(agent.eventsOf(leaver!.name), agent.name).toEqual(['join', 'leave'])
    }
  })

  it('log no protocol error', () => {
    expect(cluster.protocolErrors()).toEqual([])
  })
})

/**
 * Polls every agent for `watchMs`, and at least four times. Each result must show the node as alive and pass `check`.
 */
async function watch(
  agents: readonly SerfAgent[],
  name: string,
  check: (member: SerfMember) => void | Promise<void>,
  watchMs: number = WATCH_MS,
): Promise<void> {
  for (const agent of agents) {
    await eventually(`${agent.name} knows ${name}`, async () => (await viewAt(agent, name)) !== undefined)
  }
  const endAt = performance.now() + watchMs
  let polls = 0
  while (polls < 4 * agents.length || performance.now() < endAt) {
    for (const agent of agents) {
      const member = await viewAt(agent, name)
      expect(member?.status, `at ${agent.name} after ${polls} answers`).toBe('alive')
      await check(member!)
      polls++
    }
    await pause(POLL_INTERVAL_MS)
  }
}

async function viewAt(agent: SerfAgent, name: string): Promise<SerfMember | undefined> {
  return (await agent.members()).find((member) => member.name === name)
}

async function expectLeft(agents: readonly SerfAgent[], name: string): Promise<void> {
  for (const agent of agents) {
    await eventually(`${agent.name} shows it left`, async () => (await viewAt(agent, name))?.status === 'left')
    await eventually(`${agent.name} has logged the leave`, () => agent.eventsOf(name).at(-1) === 'leave')
    expect(agent.eventsOf(name)).not.toContain('failed')
  }
}

function aliveAgents(members: readonly Member[], cluster: SerfCluster): readonly Member[] {
  return members.filter(({ name, state }) => state === 'alive' && cluster.agents.some((agent) => agent.name === name))
}

/** Kills the last agent and waits until it is declared dead. The other agents must not be declared dead meanwhile. */
async function expectDeathDetected(members: () => readonly Member[], cluster: SerfCluster): Promise<void> {
  const victim = cluster.agents.at(-1)!
  const stateOf = (name: string) => members().find((member) => member.name === name)?.state
  await victim.kill()
  const falselyDead = new Set<string>()
  await eventually(
    `${victim.name} is seen dead`,
    () => {
      for (const { name } of cluster.agents) if (name !== victim.name && stateOf(name) === 'dead') falselyDead.add(name)
      return stateOf(victim.name) === 'dead'
    },
    { show: members },
  )
  expect([...falselyDead]).toEqual([])
}
