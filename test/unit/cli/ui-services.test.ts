/** Tests what the view of `shoal ui` says about services that fail, stop, or can no longer be observed. */
import { expect, it } from 'vitest'
import { LostInstances } from '../../../src/cli/lost-instances.ts'
import type { TrafficRow } from '../../../src/cli/service-map/traffic-samples.ts'
import type { NodeRow } from '../../../src/cli/stats-board.ts'
import type { PageView } from '../../../src/cli/ui/page-view.ts'
import { instanceAt, memberNamed, pageOf, rowNamed } from '../../support/cli/cli-fixtures.ts'

const NO_TIME = { sumMs: 0, buckets: [] }

/** A row of 20 calls to a service. With `from`, it is the row of the calling service. */
function callsTo(
  name: string,
  { from, ...counts }: Partial<Pick<TrafficRow, 'failed' | 'passedOn'>> & { from?: string },
): TrafficRow {
  const parties = {
    from: from === undefined ? undefined : { kind: 'service' as const, name: from },
    to: { kind: 'service' as const, name },
  }
  return {
    ...parties,
    method: 'get',
    count: 20,
    failed: 0,
    passedOn: 0,
    refused: 0,
    latency: NO_TIME,
    own: NO_TIME,
    ...counts,
  }
}

function withTraffic(row: NodeRow, ...rows: TrafficRow[]): NodeRow {
  return { ...row, traffic: [{ forMs: 1_000, rows, groups: [], isTruncated: false, bytes: 0 }] }
}

function summaries({ services }: PageView): string[] {
  return services.map(({ name, mark, running, others }) =>
    [`${name} ${mark} on ${running.length}`, ...others.map(({ node, status }) => `${node}: ${status}`)].join(', '),
  )
}

it('marks a failing service and its caller, but not the other services of their node', () => {
  const row = withTraffic(
    rowNamed('api', { failedPerSecond: 56 }),
    callsTo('audit', {}),
    callsTo('stock', { failed: 20 }),
    callsTo('stock', { failed: 20, from: 'orders' }),
    callsTo('orders', { failed: 20, passedOn: 20 }),
  )
  const instances = ['audit', 'idle', 'orders', 'stock'].map((service) => instanceAt('api', service))
  expect(summaries(pageOf({ rows: [row], instances }))).toEqual([
    'stock bad on 1',
    'orders odd on 1',
    'audit good on 1',
    'idle good on 1',
  ])
})

it('lists a called and an idle service as down after their only node has left', () => {
  const rows = [withTraffic(rowNamed('api'), callsTo('called', { failed: 20, from: 'orders' }))]
  const stopped = [instanceAt('gone', 'idle', 'stopped'), instanceAt('gone', 'shoal.events', 'stopped')]
  const page = pageOf({ rows, instances: [instanceAt('api', 'orders')], stopped })
  expect(summaries(page)).toEqual(['called bad on 0', 'orders odd on 1', 'idle odd on 0, gone: stopped'])
  expect(page.map.vertices.map(({ name }) => name)).toContain('idle')
})

it('shows a service that died with its node as lost, and not as stopped', () => {
  const losses = new LostInstances()
  const members = [memberNamed('api', 'dead')]
  losses.handleSnapshot([memberNamed('api')], [instanceAt('api', 'mail')], 0)
  losses.handleSnapshot(members, [], 0)
  const page = pageOf({ members, losses, stopped: [instanceAt('api', 'mail', 'stopped')] })
  expect(summaries(page)).toEqual(['mail bad on 0, api: lost'])
})

it('counts a node and its services as running only while its stats arrive, if the member list is out of date', () => {
  const rows = [rowNamed('a'), { ...rowNamed('b'), stats: undefined, missing: 'CONNECTION_LOST' }]
  const instances = [instanceAt('a', 'users'), instanceAt('b', 'mail')]
  const stale = pageOf({ rows, instances, isStale: true })
  expect(stale.nodes.map(({ name, state }) => `${name} ${state}`)).toEqual(['b unknown', 'a alive'])
  expect(summaries(stale)).toEqual(['mail odd on 0, b: unknown', 'users good on 1'])
  expect(summaries(pageOf({ rows, instances }))).toEqual(['mail odd on 1, b: no stats', 'users good on 1'])
})
