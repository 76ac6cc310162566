/** Tests what `doctor`, `top` and the service map say about a hot affinity key, in virtual time. */

import { inspect } from 'node:util'
import { expect, it } from 'vitest'
import { fnv1a } from '../../../src/base/fnv.ts'
import { NODE_MODULE } from '../../../src/base/names.ts'
import { diagnose } from '../../../src/cli/doctor/diagnosis.ts'
import { findHotKey } from '../../../src/cli/service-map/hot-key.ts'
import { renderMapTable } from '../../../src/cli/service-map/service-map-table.ts'
import { tryParseUnfinished, type Unfinished } from '../../../src/cli/unfinished-calls.ts'
import { currentCall, type NodeOptions, type ProvideOptions, type ShoalNode } from '../../../src/index.ts'
import type { NodeReport } from '../../../src/node/diagnostics/report.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { probe, watchMap } from '../../sim/diagnostics/incident-tools.ts'

const KEY = 'private-room'
const HOT = 'one key has \\d+ of the \\d+ running calls'
const ignore = (): void => {}

interface Setup {
  readonly instances?: number
  readonly nodeOptions?: Pick<NodeOptions, 'logger'>
  readonly limits?: ProvideOptions
  /** By default, a call holds the lock of its room for 50 ms. */
  readonly edit?: (node: ShoalNode) => Promise<unknown>
}

/** Makes 50 calls per second, of which four in five have the same key, and then reads the tools. */
async function observe(net: TestNetwork, { instances = 1, nodeOptions, limits, edit }: Setup = {}) {
  const web = await net.node({ ...nodeOptions, name: 'web' })
  const nodes = [web]
  const locks = new Map<string, Promise<unknown>>()
  const lock = (room: string) =>
    locks
      .set(
        room,
        Promise.resolve(locks.get(room)).then(() => net.sleep(50)),
      )
      .get(room)
  await web.provide('store', { write: () => net.sleep(3_000) }, { loadShedding: false })
  for (let index = 1; index <= instances; index++) {
    const node = await net.node({ ...nodeOptions, name: `rooms-${index}` })
    await node.provide('rooms', { edit: (room: string) => edit?.(node) ?? lock(room) }, limits)
    nodes.push(node)
  }
  await net.settled()
  for (const node of nodes) node.metrics()
  for (let call = 0; call < 750; call++) {
    const key = call % 5 === 0 ? `room-${call}` : KEY
    net
      .sleep(20 * call)
      .then(() => web.callCb('rooms', 'edit', [key], { key, timeout: 2_000 }))
      .catch(ignore)
  }
  await net.advance(6_000)
  const probes = await net.run(Promise.all(nodes.map((node) => probe(net, web, node))))
  const doctor = (): string => {
    return diagnose(probes, 'test', [...web.getInstances('rooms'), ...web.getInstances('store')])
      .flatMap(({ check, ok, text }) => (check === 'calls' && !ok ? text : []))
      .join('\n')
  }
  const map = await watchMap(net, web)
  return { nodes, doctor, map, reason: map.vertices.find(({ name }) => name === 'rooms')?.reason }
}

function reportOf(net: TestNetwork, node: ShoalNode): Promise<NodeReport> {
  return net.run(node.callCb<NodeReport>(NODE_MODULE, 'report', [], { nodes: [node.name] }))
}

it.each([
  ['are shed', {}, 'OVERLOADED'],
  ['exceed maxInFlight', { maxInFlight: 12 }, 'OVERLOADED'],
  ['time out', { loadShedding: false }, 'DEADLINE_EXCEEDED'],
] as const)('doctor, top and the map name a hot key whose calls %s', async (_, limits, symptom) => {
  await using net = createTestNetwork()
  const { nodes, doctor, map, reason } = await observe(net, { instances: 3, limits })
  const owner = nodes[0]?.getNodes('rooms', { key: KEY })[0]
  expect(doctor()).toMatch(new RegExp(`cause is 'rooms.edit': ${HOT} on ${owner}.* with ${symptom}`))
  expect(doctor()).not.toMatch(/database|check its handler/)
  expect(reason).toMatch(new RegExp(`^${HOT} on ${owner}; .*\\d+%`))
  expect(renderMapTable(map, 'service', 130, 9)[1]?.text).toMatch(/^rooms .* one key has \d+ of the \d+/)
})

it.each<[string, Setup]>([
  ['only a few calls run', { limits: { maxInFlight: 7 } }],
  ['other instances fail too', { instances: 3, edit: ({ clock }) => clock.sleep(3_000) }],
])('the tools name the slow handler and no key if %s', async (_, setup) => {
  await using net = createTestNetwork()
  const { doctor, reason } = await observe(net, setup)
  expect(doctor()).toMatch(/cause is 'rooms.edit'/)
  expect(`${doctor()} ${reason}`).not.toContain('one key')
})

it.each([
  ['succeed slowly', ignore, /^own work takes [^;]*$/],
  ['throw', () => Promise.reject(Object.assign(new Error('down'), { code: 'DOWN' })), /^100% fail$/],
])('the tools name no key whose calls %s', async (_, end, expected) => {
  await using net = createTestNetwork()
  const { doctor, reason } = await observe(net, { edit: () => net.sleep(600).then(end) })
  expect(reason).toMatch(expected)
  expect(doctor()).not.toContain('one key')
})

it('a hot key does not hide the slow service for which its calls wait', async () => {
  await using net = createTestNetwork()
  const { doctor, reason } = await observe(net, { edit: (node) => node.callCb('store', 'write', []) })
  expect(doctor()).toMatch(/cause is 'store.write'/)
  expect(reason).toBe('waits for store')
})

it('neither a hot key nor its hash appears in a metric, a log or a report', async () => {
  await using net = createTestNetwork()
  const logs: unknown[] = []
  const log = (...args: unknown[]): void => void logs.push(args)
  const logger = { debug: log, info: log, warn: log, error: log }
  const { nodes, doctor, map } = await observe(net, { nodeOptions: { logger } })
  const outputs: unknown[] = [logs, doctor(), map]
  for (const node of nodes) outputs.push(node.metrics(), node.health(), await reportOf(net, node))
  const text = inspect(outputs, { depth: null, maxArrayLength: null, maxStringLength: null })
  expect(logs).not.toEqual([])
  expect(text).toMatch(/busiestKeyCalls: \d+/)
  const hashes = [fnv1a(KEY) >>> 0, fnv1a(KEY) & 0x3fff_ffff]
  for (const secret of [KEY, ...hashes.flatMap((hash) => [String(hash), hash.toString(16)])])
    expect(text).not.toContain(secret)
})

it('a node counts the local and remote calls of the busiest key of each method, but no streams or long polls', async () => {
  await using net = createTestNetwork()
  const [web, node] = [await net.node(), await net.node()]
  const wait = () => net.sleep(1_000)
  async function* watch() {
    yield await wait()
  }
  await node.provide('rooms', { edit: wait, read: wait, watch, poll: () => currentCall()?.drainSignal && wait() })
  await net.settled()
  for (const key of [KEY, KEY, 'other', undefined, undefined, undefined, undefined])
    web.callCb('rooms', 'edit', [], { key }).catch(ignore)
  for (const method of ['edit', 'read', 'poll']) node.callCb('rooms', method, [], { key: KEY }).catch(ignore)
  web.streamCb('rooms', 'watch', [], { key: KEY }).next().catch(ignore)
  await net.advance(500)
  const { unfinished = [] } = await reportOf(net, node)
  expect(Object.fromEntries(unfinished.map((row) => [row.method, [row.running, row.busiestKeyCalls]]))).toEqual({
    edit: [8, 3],
    read: [1, 1],
    poll: [1, undefined],
    watch: [1, undefined],
  })
})

function rowOf(changes: object, node = 'a'): Unfinished {
  const row = { kind: 'service', name: 'rooms', method: 'edit', running: 15, waiting: 0, dropped: 0 }
  return { ...tryParseUnfinished([{ ...row, fullLimit: 'own', busiestKeyCalls: 8, ...changes }])![0]!, node }
}

it.each([
  ['8 of 15 calls', true, [rowOf({})]],
  ['8 of 16 calls', false, [rowOf({ running: 16 })]],
  ['a missing count', false, [rowOf({ busiestKeyCalls: undefined })]],
  ['a malformed count', false, [rowOf({ busiestKeyCalls: '15' })]],
  ['a healthy method', false, [rowOf({ fullLimit: null })]],
  ['fewer calls than another overloaded method', false, [rowOf({}), rowOf({ method: 'read', running: 50 })]],
  ['one of two overloaded instances', false, [rowOf({}), rowOf({ running: 50 }, 'b')]],
])('whether a key with %s is hot is %s', (_, isHot, rows) => {
  expect(findHotKey(rows, []) !== undefined).toBe(isHot)
})
