/** The membership features of a node: pings, admission hooks, limits and fault codes. */
import { afterEach, expect, it } from 'vitest'
import { createNode, isShoalError } from '../../../src/index.ts'
import { memberOf, onFault, rejection, stateOf, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const nodes = new TestNodes()
afterEach(() => nodes.close())

it('ping measures the round-trip time of a member, and members() and inspect() report it', async () => {
  const [a] = await nodes.startAll('a', 'b')
  const rtt = await a.ping('b', { timeout: 30_000 })
  expect(rtt).toBeGreaterThan(0)
  expect(memberOf(a, 'b')).toMatchObject({ udpReachable: true, rtt: expect.any(Number) })
  expect(Object.isFrozen(memberOf(a, 'b'))).toBe(true)
  expect(await rejection(a.ping('nobody'))).toMatchObject({ code: 'INVALID_ARGUMENT' })
  for (const timeout of [-1, '5' as never]) {
    expect(await rejection(a.ping('b', { timeout }))).toMatchObject({ code: 'INVALID_ARGUMENT' })
  }
  const { membership, members } = JSON.parse(JSON.stringify(a.inspect()))
  expect(membership).toMatchObject({
    healthScore: expect.any(Number),
    lagMs: expect.any(Number),
    sendErrors: 0,
    sendErrorsByCode: {},
  })
  expect(members.find(({ name }: { name: string }) => name === 'b')).toMatchObject({ udpReachable: true })
  await a.close()
  expect(await rejection(a.ping('b'))).toMatchObject({ code: 'CLOSED' })
})

it('admitMember can refuse a node, which is reported as a MEMBER_REFUSED fault', async () => {
  const a = await nodes.start('a', { admitMember: ({ tags }) => (tags['role'] === 'web' ? true : 'web nodes only') })
  const faults: unknown[] = []
  onFault(a, (fault) => faults.push(fault))
  await nodes.start('b', { tags: { role: 'web' } })
  await until('a sees b', () => stateOf(a, 'b') === 'alive')
  await nodes.start('c')
  const fault = await until('a says why c stays out', () => faults[0])
  expect(isShoalError(fault, 'MEMBER_REFUSED')).toBe(true)
  expect(fault).toMatchObject({
    member: 'c',
    reason: 'web nodes only',
    message: expect.stringContaining('web nodes only'),
  })
  expect(stateOf(a, 'c')).toBeUndefined()
})

it('admitMerge can refuse a join, and the JOIN_FAILED error has its reason', async () => {
  await nodes.start('a', { admitMerge: async () => 'closed for today' })
  const failure = await rejection(nodes.start('b', { requireSeed: true }))
  expect(isShoalError(failure, 'JOIN_FAILED')).toBe(true)
  expect((failure as Error).message).toContain('merge refused: closed for today')
})

it.each([
  [{ tags: { role: 'x'.repeat(600) } }, 'TOO_LARGE', 'the limit is 512'],
  [{ allow: ['nonsense'] }, 'INVALID_OPTION', "'nonsense'"],
  [{ admitMember: 'yes' as never }, 'INVALID_OPTION', 'admitMember must be a function'],
  [{ compress: 1 as never }, 'INVALID_OPTION', 'compress must be true or false'],
])('the options %j are rejected with an explanation', async (options, code, words) => {
  const failure = await rejection(createNode({ cluster: 'x', bind: '127.0.0.1:0', ...options }))
  expect(failure).toMatchObject({ code })
  expect((failure as Error).message).toContain(words)
})

it('nodes with and without compression form one cluster and share their services', async () => {
  const a = await nodes.start('a', { compress: true })
  const b = await nodes.start('b')
  const c = await nodes.start('c', { compress: true })
  await a.provide('one', { run: () => 1 })
  await b.provide('two', { run: () => 2 })
  for (const node of [a, b, c]) await node.waitForServices(['one', 'two'])
  expect(await c.callCb('two', 'run', [])).toBe(2)
})

it('service records fit into packets even with the longest cluster name', async () => {
  const cluster = 'x'.repeat(255)
  const start = (name: string, seeds: readonly string[]) =>
    createNode({ cluster, name, bind: '127.0.0.1:0', seeds, tuning: { pushPullIntervalMs: 3_600_000 } })
  const a = await start('a', [])
  const b = await start('b', [a.address])
  try {
    for (let i = 0; i < 30; i++) await b.provide(`service-${i}-${'y'.repeat(100)}`, { run: () => i })
    await until('a lists all', () => a.getServices().running.size === 30)
    expect(b.inspect().membership.queued.dropped).toBe(0)
  } finally {
    await Promise.all([a.close(), b.close()])
  }
})
