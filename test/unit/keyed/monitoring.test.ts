/** The metrics and faults of `shoal/keyed`. Virtual time. */
import { beforeEach, expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { outcomeOf } from '../../support/add-ons/keyed-scene.ts'
import {
  fail,
  type Handler,
  hang,
  KeyedStoreScene,
  MAIL_DUE,
  removeMail,
} from '../../support/add-ons/keyed-store-scene.ts'

let scene: KeyedStoreScene
let net: KeyedStoreScene['net']
beforeEach(() => {
  scene = new KeyedStoreScene()
  net = scene.net
})

function metric(node: ShoalNode, name: string, ...labels: string[]): number {
  const series = node
    .metrics()
    .split('\n')
    .filter((line) => line.startsWith(`shoal_keyed_${name}{`))
  return Number(
    series
      .find((line) => labels.every((label) => line.includes(`"${label}"`)))
      ?.split(' ')
      .at(-1),
  )
}

it('counts queries and their time, and emits a fault only for a query that takes over a second', async () => {
  const { node, lots } = await scene.startServer()
  scene.store.load = (key) => net.sleep(Number(key)).then(() => undefined)
  await net.run(lots.update(900, () => ({})))
  expect(scene.faults).toEqual([])
  await net.run(Promise.allSettled([lots.get(1_100), lots.get(9_000)]))
  expect(scene.faults.map(({ reason }) => reason)).toEqual(['store-slow', 'store-failed'])
  expect(metric(node, 'queries_total', 'lots', 'save', 'ok')).toBe(1)
  expect(metric(node, 'queries_total', 'load', 'ok')).toBe(2)
  expect(metric(node, 'query_time_seconds_total', 'load', 'ok')).toBeCloseTo(2)
  expect(metric(node, 'query_time_seconds_total', 'load', 'failed')).toBeCloseTo(5)
})

it('shows the number and age of due alarms until they are removed', async () => {
  const { node } = await scene.startServer({ alarms: { mail: hang } })
  const backlog = (): number[] => ['due', 'due_age_seconds'].map((name) => Math.round(metric(node, name, 'mail')))
  scene.write('a', MAIL_DUE)
  scene.write('b', { $alarms: { mail: node.clock.wallTime() - 10_000 } })
  await net.advance(5_000)
  expect(backlog()).toEqual([2, 15])
  for (const key of ['a', 'b']) scene.write(key, {})
  await net.advance(1_100)
  expect(backlog()).toEqual([0, 0])
})

it.each([
  ['has no handler', 'startServer', /^alarm-overdue: .*'mail'.*add its handler/, 6], // Each sweep for expired operations adds two queries.
  ['does not provide the service', 'startNode', /^alarm-overdue: .*'mail'.*provide the service/, 2],
] as const)(
  'a node that %s polls every 30 s, and reports an alarm that it has seen for a minute',
  async (_name, start, fault, queries) => {
    const { node } = await scene[start]()
    scene.writeDueMails(1)
    await net.advance(85_000)
    expect([metric(node, 'queries_total', 'due'), metric(node, 'due', '(no handler)'), scene.faults]).toEqual([
      queries,
      1,
      [],
    ])
    await net.advance(10_000)
    expect(scene.faultLines()).toEqual([expect.stringMatching(fault)])
  },
)

it('keeps keys and the errors of handlers and drivers out of fault messages and metrics', async () => {
  const { node, lots } = await scene.startServer({ store: { ...scene.store, save: fail }, alarms: { mail: fail } })
  scene.write('secret-key', MAIL_DUE)
  await net.run(outcomeOf(lots.update('secret-key', () => ({}))))
  await net.advance(65_000)
  const kinds = scene.faults.map(({ code, reason, cause }) => `${code} ${reason} ${cause}`)
  expect([...new Set(kinds)]).toEqual([
    'SERVICE_FAILED store-failed Error: no access to secret-key',
    'SERVICE_FAILED alarm-failed Error: no access to secret-key',
    'SERVICE_FAILED alarm-overdue undefined',
  ])
  expect(scene.faultLines() + node.metrics()).not.toContain('secret-key')
})

it('reports a handler that fails because it exceeds maxQueued of another key', async () => {
  const mail: Handler = () => Promise.all([1, 2].map((price) => lots.update('total', () => ({ price }))))
  const { lots } = await scene.startServer({ alarms: { mail }, maxQueued: 1 })
  scene.writeDueMails(1)
  await net.advance(1_100)
  expect(scene.faults).toMatchObject([{ reason: 'alarm-failed', cause: { code: 'OVERLOADED' } }])
})

it('reports a save with an invalid result, which no caller sees if an alarm has made the update', async () => {
  await scene.startServer({ store: { ...scene.store, save: () => null }, alarms: { mail: removeMail } })
  scene.writeDueMails(1)
  await net.advance(1_100)
  expect(scene.faultLines()).toEqual([expect.stringMatching(/^store-failed: .*return 1 or true/)])
})
