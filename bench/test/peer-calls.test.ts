/** Tests the warm-up and the turns of a comparison of calls, with programs that answer at once. */
import { expect, it } from 'vitest'
import type { CallPeer } from '../lib/call-peers.ts'
import type { Launch, PeerProcesses, Report } from '../lib/line-process.ts'
import { PeerCalls } from '../scenarios/peer-calls.ts'

/** `answers` gives each peer's reply to every measurement. */
async function compare(answers: Readonly<Record<string, Report>>) {
  const warmupCalls: Record<string, number> = {}
  const steps: string[] = []
  const misses: string[] = []
  const warnings: string[] = []
  const start = ({ command: name }: Launch) => ({
    end: async () => {},
    request: async (command: Report) => {
      if (command['warmupMs'] === 0) warmupCalls[name] = (warmupCalls[name] ?? 0) + Number(answers[name]!['calls'])
      if (command['do'] === 'calls') steps.push(`${name} ${command['warmupMs'] === 0 ? 'warms up' : 'is measured'}`)
      return { seconds: 1, ...answers[name] }
    },
  })
  const calls = new PeerCalls(
    { start } as unknown as PeerProcesses,
    { part: 'fan-out', windowMs: 500, warmupShare: 1, core: undefined, env: {} },
    { record: () => {}, miss: (what) => misses.push(what), warn: (what) => warnings.push(what) },
  )
  for (const name of Object.keys(answers)) {
    const peer: CallPeer = { name, needs: {}, parts: { 'fan-out': 'all' }, launch: () => ({ command: name, args: [] }) }
    await calls.add(peer)
  }
  const order = async (round: number) => (await calls.runRound(round)).map(({ peer }) => peer)
  return { warmupCalls, steps, misses, warnings, order }
}

it('a slow peer warms up for 20,000 calls, and a fast peer for three seconds', async () => {
  const { warmupCalls, misses } = await compare({ slow: { calls: 1_000 }, fast: { calls: 100_000 } })
  expect(warmupCalls).toEqual({ slow: 20_000, fast: 300_000 })
  expect(misses).toEqual([])
})

it('every peer warms up again immediately before its first turn, and before no later turn', async () => {
  const { steps, order } = await compare({ a: { calls: 10_000 }, b: { calls: 5_000 } })
  const [warmupOfA, warmupOfB] = [Array(3).fill('a warms up'), Array(4).fill('b warms up')]
  expect(steps.splice(0)).toEqual([...warmupOfA, ...warmupOfB])
  // Only the first pair of processes begins with round 0.
  await order(8)
  expect(steps.splice(0)).toEqual([...warmupOfA, 'a is measured', ...warmupOfB, 'b is measured'])
  await order(9)
  expect(steps).toEqual(['b is measured', 'a is measured'])
})

it('a peer that is too slow to finish its warm-up causes a warning, but no failure', async () => {
  const { misses, warnings } = await compare({ slow: { calls: 10 } })
  expect(misses).toEqual([])
  expect(warnings).toEqual([expect.stringContaining('slow made only 800 of 20000 warm-up calls')])
})

it('the CPU time of a call is the sum of caller and callee, without the calls that precede the turn', async () => {
  let made = 0
  const start = ({ command: role }: Launch) => ({
    request: async (command: Report) => {
      if (command['do'] === 'calls') made += 5_000
      return { calls: 5_000, us: made * (role === 'caller' ? 31 : 11) }
    },
  })
  const calls = new PeerCalls(
    { start } as unknown as PeerProcesses,
    { part: 'documents', windowMs: 500, warmupShare: 1, core: undefined, env: {} },
    { record: () => {}, miss: () => {}, warn: () => {} },
  )
  await calls.add({
    name: 'a',
    needs: {},
    parts: { documents: ['Table rows'] },
    launch: (command) => ({ command, args: [] }),
  })
  expect(await calls.runRound(0)).toMatchObject([{ value: 42 }])
})

it("a round of only throughput reports the server's resident memory after the load, and no latency", async () => {
  let serverMib = 50
  const start = ({ command: role }: Launch) => ({
    request: async (command: Report) => {
      if (command['do'] === 'memory') return { rss: (role === 'callee' ? serverMib : 1) * 2 ** 20 }
      if (command['ms'] === 500) serverMib = 150
      return { calls: 5_000, seconds: 1 }
    },
  })
  const calls = new PeerCalls(
    { start } as unknown as PeerProcesses,
    { part: 'production', windowMs: 500, warmupShare: 1, core: undefined, env: {} },
    { record: () => {}, miss: () => {}, warn: () => {} },
  )
  await calls.add({ name: 'a', needs: {}, parts: { production: 'all' }, launch: (command) => ({ command, args: [] }) })
  expect(await calls.runRound(0, { onlyThroughput: true })).toMatchObject([
    { column: { title: '64 in flight' }, value: 5_000 },
    { column: { title: 'server memory', unit: 'MiB' }, value: 150 },
  ])
})

it('the peers take turns in a rotating order, without a peer whose calls fail', async () => {
  const good = { calls: 10_000 }
  const { misses, order } = await compare({ a: good, broken: { ...good, errors: 3 }, b: good })
  expect(misses).toEqual([expect.stringContaining('broken failed: 3 calls failed')])
  expect([await order(0), await order(1)]).toEqual([
    ['a', 'b'],
    ['b', 'a'],
  ])
})
