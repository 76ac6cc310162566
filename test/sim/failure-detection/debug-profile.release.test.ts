/** With `profile: 'debug'`, a process that is paused at a breakpoint stays a member, and its work runs exactly once. */
import { afterEach, describe, expect, it } from 'vitest'
import { currentCall, defineService, method, type NodeOptions, stream } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { cases, IS_FULL_SUITE } from '../../support/suite-size.ts'

const PAUSE_MINUTES = IS_FULL_SUITE ? 20 : 2
const PAUSE_MS = PAUSE_MINUTES * 60_000
/** These faults only describe the pause. A node emits the second one if all of its seeds are paused. */
const EXPECTED_FAULTS: readonly unknown[] = ['STALLED', 'JOIN_FAILED']
const WORK_MS = 100

const Work = defineService(
  'work',
  { version: '1.0.0' },
  {
    read: method<[id: string], string>({ idempotent: true, timeout: 2_000 }),
    write: method<[id: string], string>(),
    list: stream<[id: string], string>({ itemTimeout: 1_000 }),
  },
)
const Audit = defineService('audit', { version: '1.0.0' }, { note: method<[id: string], string>() })

let net: TestNetwork
afterEach(() => net.close())

/** Starts a caller, the providers and some idle nodes. Each handler waits, and then calls back to the caller. */
async function start(profile: NodeOptions['profile'] & string, providerCount: number, idleCount = 0) {
  net = createTestNetwork({ time: 'virtual', seed: providerCount + idleCount })
  const started: string[] = []
  const providerOf = new Map<string, string>()
  const finished: string[] = []
  const problems: string[] = []
  const caller = await net.node({ name: 'caller', profile })
  await net.run(caller.provide(Audit, { note: (id) => id }))
  const providers = []
  for (let i = 0; i < providerCount; i++) {
    const node = await net.node({ name: `provider-${i}`, profile })
    const work = async (id: string): Promise<string> => {
      started.push(id)
      providerOf.set(id, node.name)
      await net.sleep(WORK_MS)
      currentCall()?.signal.throwIfAborted()
      finished.push(await node.stub(Audit).note(id))
      return id
    }
    async function* list(id: string): AsyncGenerator<string> {
      yield 'first'
      yield await work(id)
    }
    await net.run(node.provide(Work, { read: work, write: work, list }))
    await net.run(node.subscribe('job', (id) => work(id as string), { group: 'workers', retries: 3, timeout: 1_000 }))
    providers.push(node)
  }
  for (let i = 0; i < idleCount; i++) await net.node({ profile })
  await net.settled()
  for (const node of net.nodes()) {
    node.on('member', ({ type, member }) => type === 'dead' && problems.push(`${member.name} is dead`))
    node.on(
      'fault',
      (fault) => 'code' in fault && !EXPECTED_FAULTS.includes(fault.code) && problems.push(fault.message),
    )
  }
  // Early failover needs the usual duration of a method.
  for (let i = 0; i < 30; i++) await net.run(caller.stub(Work).read('warm-up'))
  await net.advance(60_000)
  started.length = 0
  finished.length = 0

  const collect = async (id: string): Promise<string | undefined> => {
    let last: string | undefined
    for await (const item of caller.stub(Work).list(id)) last = item
    return last
  }
  /** Starts one operation of each kind. Resolves with the IDs of those that succeeded and the errors of the others. */
  const startAll = (round: string): { ids: string[]; results: Promise<unknown[]> } => {
    const kinds: Record<string, (id: string) => Promise<unknown>> = {
      read: (id) => caller.stub(Work).read(id),
      hedged: (id) => caller.stub(Work, { hedge: 500 }).read(id),
      write: (id) => caller.stub(Work).write(id),
      oneWay: (id) => caller.callCb(Work, 'write', [id], { oneWay: true }).then(() => id),
      stream: collect,
      event: (id) => caller.publish('job', id, { handled: ['workers'] }).then(() => id),
    }
    const all = Object.entries(kinds).map(([kind, run]) => run(`${round} ${kind}`).catch(String))
    return { ids: Object.keys(kinds).map((kind) => `${round} ${kind}`), results: Promise.all(all) }
  }
  return { caller, providers, providerOf, started, finished, problems, startAll }
}

describe.each(
  cases<[number, number]>(
    [[2, 0]],
    [
      [1, 0],
      [2, 3],
    ],
  ),
)('with %i providers and %i idle nodes', (providerCount, idleCount) => {
  it.each(cases(['every callee'], ['one callee', 'the caller']))(
    `a pause of ${PAUSE_MINUTES} minutes in %s fails nothing and repeats nothing`,
    async (who) => {
      const { caller, providers, started, finished, problems, startAll } = await start(
        'debug',
        providerCount,
        idleCount,
      )
      const paused = who === 'the caller' ? [caller] : who === 'one callee' ? providers.slice(0, 1) : providers
      // Two rounds put work on both providers.
      const rounds = [startAll('first'), startAll('second')]
      await net.until(() => started.length === 12)
      for (const node of paused) net.freeze(node)
      await net.advance(PAUSE_MS / 2)
      if (who !== 'the caller') rounds.push(startAll('during the pause'))
      await net.advance(PAUSE_MS / 2)
      // The developer steps to the next breakpoint.
      for (const node of paused) net.thaw(node)
      await net.advance(2)
      for (const node of paused) net.freeze(node)
      await net.advance(120_000)
      for (const node of paused) net.thaw(node)

      for (const { ids, results } of rounds) expect(await net.run(results)).toEqual(ids)
      await net.advance(60_000)
      const ids = rounds.flatMap((round) => round.ids).sort()
      expect({ started: started.sort(), finished: finished.sort(), problems }).toEqual({
        started: ids,
        finished: ids,
        problems: [],
      })
      await net.settled()
    },
  )
})

it('with the default profile, the same pause fails calls, repeats calls and declares the callee dead', async () => {
  const { caller, providerOf, started, problems, startAll } = await start('lan', 2)
  const rounds = [startAll('first'), startAll('second')]
  await net.until(() => started.length === 12)
  // The paused provider must run a call that can be repeated, and a call that cannot.
  const paused = providerOf.get('first hedged')!
  const pinned = caller.stub(Work, { nodes: [paused] })
  rounds.push({ ids: ['pinned'], results: Promise.all([pinned.write('pinned').catch(String)]) })
  await net.until(() => started.length === 13)
  net.freeze(paused)
  await net.advance(120_000)
  expect((await Promise.all(rounds.map(({ results }) => results))).join()).toContain('RpcError')
  expect(started.length).toBeGreaterThan(13)
  expect(problems).toContain(`${paused} is dead`)
})

it('a process that is killed at a breakpoint is declared dead, and its calls fail', async () => {
  const { caller, providers, started, problems } = await start('debug', 1, 1)
  const result = caller
    .stub(Work)
    .write('lost')
    .catch((error: unknown) => error)
  await net.until(() => started.length === 1)
  net.freeze(providers[0]!)
  await net.advance(120_000)
  net.crash(providers[0]!)
  expect(await net.run(result, { timeout: 1_000 })).toMatchObject({ code: 'CONNECTION_LOST', executed: 'maybe' })
  await net.until(() => problems.includes('provider-0 is dead'), { timeout: 10_000 })
})

it('a start hook can be paused at several breakpoints', async () => {
  net = createTestNetwork({ time: 'virtual' })
  const node = await net.node({ profile: 'debug' })
  const provided = node.provide('slow', {}, { start: () => net.sleep(PAUSE_MS), startTimeout: 1_000 })
  expect((await net.run(provided, { timeout: 2 * PAUSE_MS })).status).toBe('running')
})
