/** `node.handOver` and `node.inherit`, which keep the records of a library in the cluster. Virtual time. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import type { Authorize, ShoalNode } from '../../../../src/index.ts'
import { RecordSet, SET_SIZE_MAX } from '../../../../src/node/shutdown/handover-records.ts'
import { createTestNetwork, type TestNetwork, type TestNodeOptions } from '../../../../src/testing/index.ts'

const BAN = { data: 'user-42', ttl: 60_000 }
let net: TestNetwork
let faults: string[]
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
  faults = []
})
afterEach(() => net.close())

async function start(name: string, options: TestNodeOptions = {}): Promise<ShoalNode> {
  const node = await net.node({ name, ...options })
  node.on('fault', ({ message }) => faults.push(message))
  await net.settled()
  return node
}

const holders = (node: ShoalNode): string[] => node.getNodes('shoal.records.bans').sort()

it('passes records from holder to holder until they expire, and then removes the marker service', async () => {
  const [a, b] = [await start('a'), await start('b')]
  expect(await net.run(a.handOver('bans', [{ ...BAN, ttl: 10_000 }]))).toBe(1)
  const expiresAt = net.now() + 10_000
  await net.run(a.shutdown())
  const c = await start('c')
  await net.run(b.shutdown())
  const d = await start('d')
  const [record] = await net.run(d.inherit('bans'))
  expect(record?.data).toBe(BAN.data)
  expect(record?.ttl).toBeCloseTo(expiresAt - net.now(), -2)
  expect(await net.run(d.inherit('other'))).toEqual([])
  await net.advance(expiresAt + 1_000 - net.now())
  expect(await net.run(c.inherit('bans'))).toEqual([])
  expect(holders(d)).toEqual([])
  expect(faults).toEqual([])
})

it('chooses the three youngest nodes, and prefers existing holders to younger nodes', async () => {
  const a = await start('a')
  for (const name of ['b', 'c', 'd', 'e']) await start(name)
  expect(await net.run(a.handOver('bans', [BAN]))).toBe(3)
  await start('f')
  await net.run(a.handOver('bans', [BAN, { ...BAN, data: 'user-43' }]))
  await net.settled()
  expect(holders(a)).toEqual(['c', 'd', 'e'])
  expect(await net.run(a.inherit('bans'))).toHaveLength(2)
})

it('does not store records on a node that is leaving, and lets a holder hold records again after it rejoins', async () => {
  const [a, b] = [await start('a'), await start('b')]
  await net.run(a.handOver('bans', [BAN]))
  b.onLeave(() => b.clock.sleep(500))
  const leaving = b.leave()
  expect(await net.run(a.handOver('bans', [BAN]))).toBe(0)
  await net.run(leaving)
  await net.run(b.join([a.address]))
  await net.settled()
  expect(holders(b)).toEqual(['a'])
  await net.run(a.shutdown())
  expect(await net.run(b.inherit('bans'))).toMatchObject([{ data: BAN.data }])
  expect(faults).toEqual([])
})

it('makes no call and provides no service in a cluster that hands nothing over', async () => {
  const calls: string[] = []
  const options: TestNodeOptions = { authorize: ({ method }) => calls.push(method) > 0 }
  const [a, b] = [await start('a', options), await start('b', options)]
  expect(await net.run(a.inherit('bans'))).toEqual([])
  expect(await net.run(a.handOver('bans', []))).toBe(0)
  await net.run(a.shutdown())
  expect(calls).toEqual([])
  expect(b.getServices().seen).toEqual([])
})

it("authorizes the calls as calls to the library's service, and emits a fault if every node refuses", async () => {
  const authorize: Authorize = ({ service, caller }) => service === 'bans' && caller.node === 'a'
  const a = await start('a')
  const b = await start('b', { authorize })
  expect(await net.run(a.handOver('bans', [BAN]))).toBe(1)
  expect(await net.run(a.handOver('secrets', [BAN]))).toBe(0)
  expect(faults).toEqual([expect.stringMatching(/no node accepted the records of 'secrets'; the authorize hooks/)])
  const c = await start('c')
  expect(holders(c)).toEqual([b.name])
  expect(await net.run(a.inherit('bans'))).toHaveLength(1)
  await expect(net.run(c.inherit('bans'))).rejects.toMatchObject({ code: 'UNAUTHORIZED' })
})

it('holds records for at most eight services, and rejects invalid records from users and from other nodes', async () => {
  const [a] = [await start('a'), await start('b')]
  const copies: number[] = []
  for (let index = 0; index < 9; index++) copies.push(await net.run(a.handOver(`service-${index}`, [BAN])))
  expect(copies).toEqual([1, 1, 1, 1, 1, 1, 1, 1, 0])
  expect(faults).toEqual([expect.stringMatching(/'service-8' were refused/)])
  await expect(a.handOver('bans', [{ ...BAN, ttl: Number.POSITIVE_INFINITY }])).rejects.toThrow(/records must be/)
  await expect(a.handOver('', [BAN])).rejects.toThrow(/service must be a name/)
  await expect(a.inherit('bans', { timeout: 0 })).rejects.toThrow(/timeout must be/)
  const invalid = a.call('shoal.node', 'handOver', ['service-0', [{ data: 5 }]], { nodes: ['b'] })
  await expect(net.run(invalid)).rejects.toThrow(/records must be/)
})

it.each([
  ['take', 0, 'fulfilled'],
  ['notes', 1, 'rejected'],
])('applies a rule that denies the method %s of shoal.once to its records', async (denied, copies, status) => {
  const authorize: Authorize = async ({ method, caller }) => caller.node !== 'x' || method !== denied
  const [a, x] = [await start('a', { authorize }), await start('x')]
  expect(await net.run(x.handOver('shoal.once', [BAN]))).toBe(copies)
  await net.run(a.call('shoal.node', 'handOver', ['shoal.once', [BAN]], { nodes: ['a'] }))
  await net.settled()
  expect(await net.run(Promise.allSettled([x.inherit('shoal.once')]))).toMatchObject([{ status }])
})

it('accepts the records of shoal.once when eight other services have records', async () => {
  const [a] = [await start('a'), await start('b')]
  for (let index = 0; index < 8; index++) await net.run(a.handOver(`service-${index}`, [BAN]))
  expect(await net.run(a.handOver('shoal.once', [BAN]))).toBe(1)
})

it('emits a fault when a holder closes without leaving', async () => {
  const [a, b] = [await start('a'), await start('b')]
  await net.run(a.handOver('bans', [BAN]))
  await net.run(b.close())
  expect(faults).toEqual([expect.stringMatching(/closed without leaving, so its copy of the records of 'bans'/)])
})

it('drops the records closest to expiry when a set is full, and merges equal records', () => {
  const set = new RecordSet()
  const record = (letter: string, ttl: number) => ({ data: letter.repeat(SET_SIZE_MAX * 0.4), ttl })
  expect(set.add([record('a', 30), record('b', 10), record('a', 5)], 0)).toBe(0)
  expect(set.add([record('c', 20)], 0)).toBe(1)
  expect(set.all(5).map(({ data, ttl }) => [data[0], ttl])).toEqual([
    ['a', 25],
    ['c', 15],
  ])
})
