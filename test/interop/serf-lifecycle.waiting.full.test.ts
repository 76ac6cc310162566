/**
 * Interoperability with real Serf agents, in plaintext and encrypted. Both sides must see when a node or an agent
 * joins, leaves, dies, restarts or changes its address. Each test uses its own members of a shared cluster, so that the
 * tests can run concurrently.
 */
import { type ChildProcess, fork } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type MemberEvent, Membership } from '../../src/membership/index.ts'
import { eventually, type SerfAgent, SerfCluster, serfMissing } from '../support/membership/serf.ts'

const WORKER = fileURLToPath(new URL('../support/membership/serf-guest-worker.ts', import.meta.url))
/** Covers failure detection, the time for which memberlist reserves a dead member's address, and a round of probes. */
const MOVE_WITHIN_MS = 240_000
const DETECT_WITHIN_MS = 120_000
/** Polling is slow because each poll starts three processes. */
const POLL_INTERVAL_MS = 500

const missing = serfMissing()
if (missing !== undefined) process.stderr.write(`\n!!! the interop tests with serf are skipped: ${missing}\n\n`)

/**
 * Removes a harmless pair of `failed` and `join` events after a rejoin. A node that rejoins within a second has the
 * incarnation with which it left. memberlist accepts it at a new address regardless of the incarnation, and may then
 * apply a delayed broadcast of its earlier leave, which Serf reports as a failure. The node refutes that at once.
 */
function withoutEchoes(lives: readonly string[]): string[] {
  const isEcho = (at: number): boolean =>
    lives[at - 2] === 'leave' && lives[at - 1] === 'join' && lives[at] === 'failed' && lives[at + 1] === 'join'
  return lives.filter((_, at) => !isEcho(at) && !isEcho(at - 1))
}

const KINDS = [
  { kind: 'plaintext', net: '127.0.3', key: undefined },
  { kind: 'encryption', net: '127.0.4', key: randomBytes(32).toString('base64') },
]

describe.skipIf(missing !== undefined).concurrent.each(KINDS)('with $kind', ({ net, key }) => {
  const events: MemberEvent[] = []
  const open: Membership[] = []
  const workers: ChildProcess[] = []
  let cluster: SerfCluster
  let watcher: Membership
  /** The agents that run for the whole test. */
  let steady: readonly SerfAgent[]

  beforeAll(async () => {
    cluster = await SerfCluster.start(
      [1, 2, 3, 4, 5, 6].map((host) => `${net}.${host}`),
      key,
    )
    steady = cluster.agents.slice(0, 3)
    watcher = await start('watcher', { onEvent: (event) => events.push(event) })
  })

  afterAll(async () => {
    for (const worker of workers) worker.kill('SIGKILL')
    await Promise.all(open.map((membership) => membership.close()))
    await cluster?.stop()
  })

  function options(name: string): Parameters<typeof Membership.start>[0] {
    const seeds = cluster.agents.slice(0, 3).map(({ address }) => address)
    const keys = key === undefined ? {} : { keys: [key] }
    return { cluster: '', name, bind: `${net}.100:0`, delegateProtocol: 'serf', seeds, tags: { of: name }, ...keys }
  }

  async function start(name: string, more: Partial<Parameters<typeof Membership.start>[0]> = {}): Promise<Membership> {
    const membership = await Membership.start({ ...options(name), ...more })
    open.push(membership)
    for (const { error } of await membership.joinSeeds()) expect(error).toBeUndefined()
    return membership
  }

  /** Starts a node in its own process, at this host and port. */
  async function forkNode(name: string, bind: string): Promise<{ worker: ChildProcess; address: string }> {
    const argument = JSON.stringify({ ...options(name), bind })
    const worker = fork(WORKER, [argument], { execArgv: [] })
    workers.push(worker)
    const [address] = (await once(worker, 'message', { signal: AbortSignal.timeout(120_000) })) as [string]
    return { worker, address }
  }

  async function kill(worker: ChildProcess): Promise<void> {
    const exited = once(worker, 'exit')
    worker.kill('SIGKILL')
    await exited
  }

  function untilSteadyShow(name: string, status: string, within = DETECT_WITHIN_MS): Promise<unknown> {
    let seen: readonly (string | undefined)[] = []
    const poll = async (): Promise<boolean> => {
      seen = await Promise.all(steady.map((agent) => agent.statusOf(name)))
      return seen.every((found) => found === status)
    }
    const show = (): unknown => ({ seen, logs: steady.map((agent) => agent.linesOf(name)) })
    return eventually(`the agents show ${name} ${status}`, poll, { within, every: POLL_INTERVAL_MS, show })
  }

  const stateOf = (name: string): string | undefined => watcher.member(name)?.state
  const untilWatched = (name: string, state: string, within = DETECT_WITHIN_MS): Promise<unknown> =>
    eventually(`${name} is ${state} to the watcher`, () => stateOf(name) === state, {
      within,
      show: () => stateOf(name),
    })
  const watched = (name: string): string[] =>
    events.filter(({ member }) => member.name === name).map(({ type }) => type)

  it('tag changes spread in both directions', async () => {
    await untilSteadyShow('watcher', 'alive')
    watcher.setTags({ of: 'watcher', colour: 'green' })
    for (const agent of steady) {
      await eventually(`${agent.name} shows the new tags`, async () => {
        const shown = (await agent.members()).find(({ name }) => name === 'watcher')
        return shown?.tags['colour'] === 'green'
      })
      await eventually(`${agent.name} has its update event`, () => agent.eventsOf('watcher').at(-1) === 'update')
    }
    const [agent] = steady
    await agent!.setTag('colour', 'red')
    await eventually('an update event with the tags', () =>
      events.some(
        ({ type, member }) => type === 'update' && member.name === agent!.name && member.tags['colour'] === 'red',
      ),
    )
  })

  it('a node that repeatedly leaves and rejoins at a new address is shown as left and alive, not as failed', async () => {
    for (let life = 1; life <= 3; life++) {
      const leaver = await start('leaver')
      await untilSteadyShow('leaver', 'alive')
      expect(await leaver.leave(60_000)).toBe(true)
      await untilSteadyShow('leaver', 'left')
      await leaver.close()
      for (const agent of steady) {
        await eventually(`${agent.name} has logged the leave`, () => agent.eventsOf('leaver').at(-1) === 'leave')
        const lives = new Array(life).fill(['join', 'leave']).flat()
        expect(withoutEchoes(agent.eventsOf('leaver')), `${agent.name}: ${agent.linesOf('leaver')}`).toEqual(lives)
      }
      await untilWatched('leaver', 'left')
    }
  })

  it('a running node refutes a force-leave and is shown as alive again', async () => {
    const forced = await start('forced')
    await untilSteadyShow('forced', 'alive')
    await steady[0]!.forceLeave('forced')
    await eventually('the node has contradicted', () => {
      const { log } = steady[0]!
      return log.slice(log.indexOf('Force leaving node: forced')).includes('messageJoinType: forced')
    })
    await untilSteadyShow('forced', 'alive')
    expect(await forced.leave(60_000)).toBe(true)
    await untilSteadyShow('forced', 'left')
  })

  it('an agent is seen as left after a leave and as dead after a kill, and can rejoin at its address both times', async () => {
    const agent = cluster.agents[3]!
    await agent.leave()
    await untilWatched(agent.name, 'left')
    const second = await cluster.restart(agent)
    await untilWatched(agent.name, 'alive')
    await second.kill()
    await untilWatched(agent.name, 'dead')
    await untilSteadyShow(agent.name, 'failed')
    const third = await cluster.restart(agent)
    await untilWatched(agent.name, 'alive')
    await untilSteadyShow(agent.name, 'alive')
    await eventually('it knows the watcher', async () => (await third.statusOf('watcher')) === 'alive')
    expect(watched(agent.name).filter((type) => type !== 'suspect' && type !== 'alive')).toEqual([
      'join',
      'leave',
      'join',
      'dead',
      'join',
    ])
  })

  it('a killed agent can rejoin at another address', async () => {
    const agent = cluster.agents[4]!
    await agent.kill()
    await untilWatched(agent.name, 'dead')
    const moved = await cluster.restart(agent, `${net}.7`)
    await untilWatched(agent.name, 'alive', MOVE_WITHIN_MS)
    expect(watcher.member(agent.name)?.address).toBe(moved.address)
    await untilSteadyShow(agent.name, 'alive', MOVE_WITHIN_MS)
    await eventually('it knows the watcher', async () => (await moved.statusOf('watcher')) === 'alive')
  })

  it('an agent that has left can rejoin at another address', async () => {
    const agent = cluster.agents[5]!
    await agent.leave()
    await untilWatched(agent.name, 'left')
    const moved = await cluster.restart(agent, `${net}.8`)
    await untilWatched(agent.name, 'alive')
    expect(watcher.member(agent.name)?.address).toBe(moved.address)
    await untilSteadyShow(agent.name, 'alive')
  })

  it('a killed node is shown as failed, and as alive after a restart at the same address', async () => {
    const { worker, address } = await forkNode('restarted', `${net}.101:0`)
    await untilSteadyShow('restarted', 'alive')
    await kill(worker)
    await untilSteadyShow('restarted', 'failed')
    const again = await forkNode('restarted', address)
    await untilSteadyShow('restarted', 'alive')
    // This restart is so quick that no member notices the failure.
    await kill(again.worker)
    await forkNode('restarted', address)
    await untilSteadyShow('restarted', 'alive')
  })

  it('a killed node that restarts at another address is shown as alive once the agents have forgotten the old address', async () => {
    const { worker } = await forkNode('mover', `${net}.102:0`)
    await untilSteadyShow('mover', 'alive')
    await kill(worker)
    const { address } = await forkNode('mover', `${net}.103:0`)
    await untilSteadyShow('mover', 'failed')
    await untilSteadyShow('mover', 'alive', MOVE_WITHIN_MS)
    for (const agent of steady) {
      const shown = (await agent.members()).find(({ name }) => name === 'mover')
      expect(shown?.addr).toBe(address)
    }
    await untilWatched('mover', 'alive')
    expect(watcher.member('mover')?.address).toBe(address)
  })

  it('no agent has logged a protocol error or a spurious event about the watcher', { concurrent: false }, () => {
    for (const agent of steady) {
      expect(agent.eventsOf('watcher'), agent.name).toEqual(['join', 'update'])
    }
    expect(watched('watcher')).toEqual(['join', 'update'])
    expect(cluster.protocolErrors()).toEqual([])
  })
})
