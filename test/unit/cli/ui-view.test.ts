/** Tests the view that `shoal ui` builds for a cluster with problems. */
import { expect, it } from 'vitest'
import { LostInstances } from '../../../src/cli/lost-instances.ts'
import { parseStats, StatsBoard } from '../../../src/cli/stats-board.ts'
import { RecentProblems } from '../../../src/cli/ui/recent-problems.ts'
import type { ClusterClient } from '../../../src/client/cluster-client.ts'
import { TAG_BOOT_ID } from '../../../src/membership/index.ts'
import type { NodeReport } from '../../../src/node/diagnostics/report.ts'
import { RECENT_MS } from '../../../src/node/diagnostics/retention.ts'
import {
  EMPTY_REPORT,
  goneMembers,
  instanceAt,
  memberNamed,
  pageOf,
  rowNamed,
  STATS,
} from '../../support/cli/cli-fixtures.ts'
import { until } from '../../support/until.ts'

/** `mail-1` dies at time 0, with the only instance of `mail` and one of the two instances of `users`. */
function afterDeath(state: 'dead' | 'left' = 'dead') {
  const losses = new LostInstances()
  const instances = [instanceAt('api-1', 'users'), instanceAt('api-1', 'auth')]
  const before = [...instances, instanceAt('mail-1', 'mail'), instanceAt('mail-1', 'users')]
  losses.handleSnapshot([memberNamed('api-1'), memberNamed('mail-1')], before, -250)
  const members = [...goneMembers(300), memberNamed('mail-1', state), memberNamed('api-1')]
  losses.handleSnapshot(members, instances, 0)
  return { losses, members, instances }
}

it('sorts live nodes by severity, before 300 former members', () => {
  const rows = [rowNamed('api-10'), rowNamed('api-9'), rowNamed('tight', { memoryUsed: 0.85 })]
  rows.push(rowNamed('wrong', { failedPerSecond: 33, p99Ms: 600 }), rowNamed('z', {}, 'suspect'), rowNamed('x'))
  const { nodes } = pageOf({ rows, members: goneMembers(300), instances: [instanceAt('x', 'mail', 'failed')] })
  expect(nodes.slice(0, 7).map(({ name, mark, troubles }) => [name, mark, ...troubles])).toEqual([
    ['z', 'bad'],
    ['wrong', 'bad', '33% fail', 'p99 600 ms'],
    ['x', 'bad', 'mail failed'],
    ['tight', 'odd', 'memory 85%'],
    ['api-9', 'good'],
    ['api-10', 'good'],
    ['a-job-0', 'off'],
  ])
  expect(nodes[1]?.marks).toEqual({ failed: 'bad', p99: 'odd' })
})

it('lists nodes with failures before a node that is only slow, however slow it is', () => {
  const rows = [rowNamed('a', { p99Ms: 8_000 }), rowNamed('b', { failedPerSecond: 2, p99Ms: 8_000 })]
  rows.push(rowNamed('c', { madePerSecond: 100, madeFailedPerSecond: 2 }))
  expect(pageOf({ rows }).nodes.map(({ name, mark, troubles }) => [name, mark, troubles[0]])).toEqual([
    ['b', 'odd', '2% fail'],
    ['c', 'odd', 'outgoing: 2% fail'],
    ['a', 'odd', 'p99 8000 ms'],
  ])
})

it('remembers the last error and the restarts for 15 minutes, and ignores the refusals of a deployment', () => {
  const errorOf = (code: string, agoMs: number) => ({ service: 'users', node: 'api-1', message: 'why', code, agoMs })
  const report: Partial<NodeReport> = {
    lastErrors: { served: [errorOf('DRAINING', 0), errorOf('REMOTE', 1_000)], made: [errorOf('NO_METHOD', 2_000)] },
    crashes: ['first', 'second', 'current'].map((bootId) => ({ node: 'api-1', bootId, agoMs: 1_000, upMs: 0 })),
  }
  const problems = new RecentProblems()
  for (const each of [report, report, {}]) problems.handleReport({ ...EMPTY_REPORT, ...each }, 0)
  const members = [memberNamed('api-1', 'alive', { [TAG_BOOT_ID]: 'current' })]
  const after = (minutes: number) =>
    pageOf({ problems, members, instances: [instanceAt('api-1', 'users')], now: minutes * 60_000 })
  expect(after(14).services).toMatchObject([
    { mark: 'odd', lastError: 'last error 14m ago, REMOTE: why', restarts: 'api-1: 2 restarts, last 14m ago' },
  ])
  expect(after(14).nodes).toMatchObject([{ mark: 'odd', troubles: ['2 restarts, last 14m ago'] }])
  expect(after(15).services.map(({ mark, lastError, restarts }) => [mark, lastError, restarts])).toEqual([
    ['good', undefined, undefined],
  ])
})

it("keeps a service's failure as its last error when a user then sends invalid input", () => {
  const errorOf = (code: string, agoMs: number) => ({ service: 'users', node: 'api-1', message: 'why', code, agoMs })
  const reportOf = (...made: object[]) => ({ ...EMPTY_REPORT, lastErrors: { served: [], made } }) as NodeReport
  const problems = new RecentProblems()
  problems.handleReport(reportOf(errorOf('INVALID_ARGUMENT', 0), errorOf('UNAVAILABLE', 5_000)), 0)
  expect(problems.errorOf('users', 0).lastError).toContain('UNAVAILABLE')
  problems.handleReport(reportOf(errorOf('INVALID_ARGUMENT', 0)), 1_000)
  expect(problems.errorOf('users', 1_000).lastError).toContain('UNAVAILABLE')
  problems.handleReport(reportOf(errorOf('INVALID_ARGUMENT', 0)), 60_000)
  expect(problems.errorOf('users', 60_000).lastError).toContain('INVALID_ARGUMENT')
})

it('marks an error as old once the map no longer covers it', () => {
  const problems = new RecentProblems()
  const served = [{ service: 'users', node: 'api-1', message: 'why', code: 'REMOTE', agoMs: 0 }]
  problems.handleReport({ ...EMPTY_REPORT, lastErrors: { served, made: [] } }, 0)
  const isOldAt = (now: number) =>
    pageOf({ problems, instances: [instanceAt('api-1', 'users')], now }).services[0]?.isErrorOld
  expect([isOldAt(10_000), isOldAt(20_000)]).toEqual([false, true])
})

it('names a subscriber that timed out by its pattern, in the last error of its group', () => {
  const problems = new RecentProblems()
  const message = 'shoal.events.order.* did not answer before its deadline'
  const served = [{ service: 'shoal.events', node: 'mail-1', message, code: 'DEADLINE_EXCEEDED', agoMs: 0 }]
  const groups = [{ group: 'mail', members: 1, events: ['order.*'] }]
  problems.handleReport({ ...EMPTY_REPORT, lastErrors: { served, made: [] }, groups } as unknown as NodeReport, 0)
  expect(problems.errorOf('group:mail', 0).lastError).toBe(
    "last error 0s ago, DEADLINE_EXCEEDED: a subscriber of 'order.*' did not answer before its deadline",
  )
})

it('does not mistake a method of shoal.events for a subscriber', () => {
  const problems = new RecentProblems()
  const message = 'shoal.events.releaseTurn did not answer before its deadline'
  const served = [{ service: 'shoal.events', node: 'mail-1', message, code: 'DEADLINE_EXCEEDED', agoMs: 0 }]
  problems.handleReport({ ...EMPTY_REPORT, lastErrors: { served, made: [] } }, 0)
  expect(problems.errorOf('shoal.events', 0).lastError).toContain(message)
})

it('highlights a death for 15 minutes, and a service without instances for longer', () => {
  const known = afterDeath()
  const { nodes, services } = pageOf({ ...known, now: 30_000 })
  expect(nodes[1]).toMatchObject({ name: 'mail-1', life: 'died', mark: 'bad', troubles: ['30s ago'] })
  const others = [{ node: 'mail-1', status: 'lost', mark: 'bad' }]
  expect(services).toEqual([
    { name: 'mail', isBuiltIn: false, mark: 'bad', versions: ['1.0.0'], running: [], others },
    { name: 'users', isBuiltIn: false, mark: 'odd', versions: ['1.0.0'], running: ['api-1'], others },
    { name: 'auth', isBuiltIn: false, mark: 'good', versions: ['1.0.0'], running: ['api-1'], others: [] },
  ])
  known.losses.handleSnapshot(known.members, known.instances, RECENT_MS)
  const later = pageOf({ ...known, now: RECENT_MS })
  expect(later.nodes[1]).toMatchObject({ name: 'mail-1', life: 'gone' })
  expect(later.services.map(({ name, mark }) => `${name} ${mark}`)).toEqual(['mail bad', 'auth good', 'users good'])
})

it("sorts shoal's own services below the application's, even if they have failed", () => {
  const instances = [instanceAt('a', 'shoal.events'), instanceAt('a', 'shoal.once', 'failed')]
  instances.push(instanceAt('a', 'users'), instanceAt('a', 'shoals'))
  expect(pageOf({ instances }).services.map(({ name, isBuiltIn }) => [name, isBuiltIn])).toEqual([
    ['shoals', false],
    ['users', false],
    ['shoal.once', true],
    ['shoal.events', true],
  ])
})

it('counts no lost instances for a node that leaves, returns with its services, or is forgotten', () => {
  expect(afterDeath('left').losses.instances).toEqual([])
  const { losses } = afterDeath()
  losses.handleSnapshot([memberNamed('mail-1')], [instanceAt('mail-1', 'mail')], 1)
  expect([losses.diedAt('mail-1'), losses.instances.map(({ service }) => service)]).toEqual([undefined, ['users']])
  losses.handleSnapshot([], [], 2)
  expect(losses.instances).toEqual([])
})

it('takes earlier deaths from a report, and ignores entries about live members', () => {
  const losses = new LostInstances()
  losses.handleSnapshot([memberNamed('api-1'), memberNamed('mail-1', 'dead')], [], 0)
  const entry = { node: 'mail-1', service: 'mail', agoMs: 5, hasDied: true, bootId: '', before: 1, wasReached: true }
  const live = [{ ...entry, node: 'api-1' }]
  losses.handleReport({ deaths: live, lost: live }, 0)
  expect([losses.diedAt('mail-1'), losses.diedAt('api-1'), losses.instances]).toEqual([undefined, undefined, []])
  losses.handleReport({ deaths: [entry], lost: [entry, entry] }, 0)
  expect([losses.diedAt('mail-1'), losses.instances.length]).toEqual([-5, 1])
})

it('accepts only plausible numbers as stats', () => {
  expect(parseStats(STATS)).toEqual(STATS)
  expect(parseStats({ ...STATS, p99Ms: -1 })).toEqual({ ...STATS, p99Ms: null })
  for (const field of [{ memoryBytes: 5n }, { loopBusy: -1 }, { madePerSecond: null }])
    expect(parseStats({ ...STATS, ...field })).toBeUndefined()
  const wrong = ['9', Number.NaN, -1, 1e300, null].map((callsPerSecond) => ({ ...STATS, callsPerSecond }))
  for (const sample of [null, 7, [], ...wrong]) expect(parseStats(sample)).toBeUndefined()
})

it('fills the last minute from the history of a node, and tolerates a refused history and malformed responses', async () => {
  const members = ['new', 'old', 'mad'].map((name) => memberNamed(name))
  const minute = Array.from({ length: 12 }, (_, step) => ({ ...STATS, callsPerSecond: step, failedPerSecond: 1 }))
  type To = { readonly nodes: readonly string[] }
  const rpc = {
    callCb: async (_module: string, _name: string, _args: unknown, { nodes: [node] }: To) => {
      if (node === 'old') throw new Error('not authorized')
      return node === 'new' ? minute : [null, 'x']
    },
    async *streamCb(_module: string, _name: string, _args: unknown, { nodes: [node] }: To) {
      if (node !== 'new') yield node === 'old' ? { ...STATS, callsPerSecond: 0 } : null
      await new Promise(() => {})
    },
  }
  const client = { members, live: members, rpc: async () => ({ calls: rpc }) } as unknown as ClusterClient
  const board = await StatsBoard.open(client, new AbortController().signal)
  await until('all have answered', () => board.rows().every(({ samples, missing }) => samples?.length || missing))
  const { nodes, trend } = pageOf({ rows: board.rows() })
  expect(nodes.map(({ name, state }) => `${name} ${state}`)).toEqual(['mad garbled', 'new alive', 'old alive'])
  expect(nodes[1]?.trend.calls.filter((value) => value !== null).length).toBeGreaterThan(55)
  expect([...new Set(trend.calls)].filter((value) => value !== null)).toEqual(minute.map((_, step) => step))
  expect(trend.failed[30]).toBe(1)
})

it('computes the gauges and the problems of a row from the same ten seconds', () => {
  const sample = (ageMs: number, p99Ms: number | null) => ({ ageMs, spanMs: 1_000, stats: { ...STATS, p99Ms } })
  const samples = [sample(11_000, 9_000), sample(4_000, 2_400), sample(0, null)]
  const [node] = pageOf({ rows: [{ ...rowNamed('api', { p99Ms: null }), samples }] }).nodes
  expect(node).toMatchObject({ troubles: ['p99 2400 ms'], figures: { p99: 2_400 }, marks: { p99: 'bad' } })
})
