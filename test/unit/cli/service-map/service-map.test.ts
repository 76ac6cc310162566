/**
 * Tests the service map with handwritten traffic.
 * `test/sim/diagnostics/service-map.release.test.ts` tests the verdicts on real nodes.
 */
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { processNames } from '../../../../src/cli/service-map/process-names.ts'
import { serviceMapOf } from '../../../../src/cli/service-map/service-map.ts'
import { mapJson, mapNotice, renderMapTable } from '../../../../src/cli/service-map/service-map-table.ts'
import type { ServiceMapView } from '../../../../src/cli/service-map/service-map-view.ts'
import {
  newestWithin,
  type TrafficSample,
  tryParseTraffic,
  updateTrials,
} from '../../../../src/cli/service-map/traffic-samples.ts'
import type { NodeRow } from '../../../../src/cli/stats-board.ts'
import { Percentiles } from '../../../../src/node/diagnostics/percentiles.ts'
import type { Durations, Party } from '../../../../src/node/diagnostics/traffic.ts'
import { TrafficTable } from '../../../../src/node/diagnostics/traffic-table.ts'
import { instanceAt, rowNamed, STATS } from '../../../support/cli/cli-fixtures.ts'

const PROCESS: Party = { kind: 'process', name: '' }
const service = (name: string): Party => ({ kind: 'service', name })

function durations(count: number, ms: number): Durations {
  const histogram = new Percentiles()
  for (let n = 0; n < count; n++) histogram.add(ms)
  return { sumMs: count * ms, buckets: histogram.read().buckets }
}

function served(by: Party, ms: number, ownMs = ms, rest: object = {}): object {
  const counts = { count: 20, failed: 0, passedOn: 0, refused: 0 }
  return { by, method: 'get', ...counts, latency: durations(20, ms), own: durations(20, ownMs), ...rest }
}

function edge(from: Party, to: Party, ms: number, rest: object = {}): object {
  return { from, to, method: 'get', count: 20, failed: 0, latency: durations(20, ms), ...rest }
}

function sampleOf(traffic: object, bytesMax = 1e9): TrafficSample {
  const whole = { forMs: 2_000, served: [], edges: [], groups: [], omitted: 0, ...traffic }
  return tryParseTraffic(whole, bytesMax) as TrafficSample
}

const reporting = (name: string, traffic: object): NodeRow => ({ ...rowNamed(name), traffic: [sampleOf(traffic)] })

/** Each of `providers` is a node that provides the service of the same name. */
function mapOf(rows: readonly NodeRow[], ...providers: string[]): ServiceMapView {
  return serviceMapOf({ members: [], rows, instances: providers.map((name) => instanceAt(name, name)) })
}

const verdictsOf = ({ vertices }: ServiceMapView): string[] =>
  vertices.map(({ name, verdict, reason }) => `${name} ${verdict} ${reason}`.trim())

describe('process names', () => {
  it.each([
    ['web', ['web-1', 'web.2', 'web_10', 'web01', 'web']],
    ['shop-web', ['shop-web-7d9f8b6c5d-x2k4p', 'shop-web-5c6b7f9d8-bcdfg', 'shop-web-5c6b7f9d8-bcdfg-0k3j2h']],
    ['laptop', ['laptop-4711', 'laptop:815', 'laptop-0k3j2h', 'laptop-kajehq']],
    ['app.example.com', ['app1.example.com-0k3j2h', 'app2.example.com-9zzab1']],
    ['', ['3f4a9c1b2d7e-0k3j2h']],
  ])('merges the replicas of "%s"', (name, nodes) => {
    expect([...processNames(nodes).values()]).toEqual(nodes.map(() => name))
  })

  it('keeps different programs apart', () => {
    const nodes = ['shop-1', 'shop-worker', 'shop-mailer', 'api-v1', 'api-v2', 's3-sync', 'base64-worker', 'cafe']
    expect([...processNames(nodes).values()]).toEqual(['shop', ...nodes.slice(1)])
  })
})

describe('the service map', () => {
  it("adds up replicas, and leaves out shoal's own services", () => {
    const edges = [edge(PROCESS, service('cart'), 8), edge(PROCESS, service('shoal.once'), 1)]
    const cart = reporting('cart', { served: [served(service('cart'), 6, 2)] })
    const map = mapOf([reporting('web.1', { edges }), reporting('web.2', { edges }), cart], 'cart', 'shoal.once')
    expect(map.vertices).toMatchObject([
      { id: 'process:web', stats: { perSecond: 20 }, instances: [{ node: 'web.1' }, { node: 'web.2' }] },
      { id: 'service:cart', verdict: 'healthy', stats: { perSecond: 10, meanMs: 6, ownMs: 2 } },
    ])
    expect(map.edges).toMatchObject([{ from: 'process:web', to: 'service:cart', stats: { perSecond: 20, meanMs: 8 } }])
  })

  const uploading = (uploads: unknown): NodeRow =>
    reporting('files', {
      served: [served(service('files'), 0, 0, { latency: durations(0, 0), own: durations(0, 0), uploads })],
    })

  it.each([
    [2_000, ['web waiting waits for files', 'files cause own work takes 2000 ms']],
    [5, ['web healthy', 'files healthy']],
  ])('judges long uploads by their own time of %i ms', (ownMs, verdicts) => {
    const files = uploading({ latency: durations(20, 9_000), own: durations(20, ownMs) })
    const edges = [edge(PROCESS, service('files'), 0, { latency: durations(0, 0) })]
    const map = mapOf([files, reporting('web', { edges })], 'files')
    expect(verdictsOf(map)).toEqual(verdicts)
    expect(map.vertices[1]?.stats).toMatchObject({ meanMs: 9_000, ownMs })
  })

  it('has a separate JSON field for the durations that include uploads', () => {
    const uploads = { latency: durations(20, 1_000), own: durations(20, 100) }
    const map = mapOf([reporting('files', { served: [served(service('files'), 10, 4, { uploads })] })], 'files')
    const stats = { perSecond: 10, meanMs: 10, ownMs: 4, withUploads: { meanMs: 505, ownMs: 52 } }
    expect(mapJson(map, 'service')).toMatchObject({ services: [{ stats, instances: [{ stats }] }] })
  })

  it('ignores invalid durations of uploads, and keeps their row', () => {
    const map = mapOf([uploading({ latency: durations(20, 9_000), own: { sumMs: 'long' } })], 'files')
    expect(map.vertices[0]?.stats).toMatchObject({ perSecond: 10, meanMs: null })
  })

  it.each([
    ['reports its unfinished calls', [], '2 calls stuck for 20s; 5 waiting'],
    ['sends no traffic', undefined, '2 calls running at the concurrency limit; 5 waiting'],
  ])('judges a full instance while another instance %s', (_, others, reason) => {
    const counts = { running: 2, waiting: 5, dropped: 0, oldestMs: 20_000, quietMs: 20_000, slowestMs: 20 }
    const full = { kind: 'service', name: 'builds', method: 'run', fullLimit: 'own', successes: 3, ...counts } as const
    const rows = [
      { ...rowNamed('a'), traffic: [{ ...sampleOf({}), unfinished: [full] }] },
      { ...rowNamed('b'), traffic: [{ ...sampleOf({}), unfinished: others }] },
    ]
    const instances = rows.map(({ name }) => ({ ...instanceAt('builds', 'builds'), node: name }))
    expect(serviceMapOf({ members: [], rows, instances }).vertices).toMatchObject([{ name: 'builds', reason }])
  })

  it('draws events for subscribers without a group to their processes', () => {
    const publisher = reporting('web', { edges: [edge(PROCESS, PROCESS, 1, { method: 'price.changed' })] })
    const listening = (node: string, method: string) => reporting(node, { served: [served(PROCESS, 1, 1, { method })] })
    const { edges } = mapOf([publisher, listening('cache', 'price.*'), listening('audit', 'order.*')])
    expect(edges).toMatchObject([{ from: 'process:web', to: 'process:cache', kind: 'event' }])
  })

  it('shows a service whose node sends no traffic without stats, and judges it by its callers', () => {
    const map = mapOf([reporting('web', { edges: [edge(PROCESS, service('old'), 700)] }), rowNamed('old')], 'old')
    expect(map).toMatchObject({ nodesWithoutTraffic: 1, vertices: [{}, { stats: null, instances: [{ stats: null }] }] })
    expect(verdictsOf(map)).toEqual([
      'web waiting waits for old',
      'old cause calls take 700 ms; not all instances report details',
    ])
  })

  it('does not blame a service for declared errors that a caller without the contract counts as failures', () => {
    const web = reporting('web', { edges: [edge(PROCESS, service('cart'), 2, { failed: 10 })] })
    const cart = reporting('cart', { served: [served(service('cart'), 1)] })
    expect(verdictsOf(mapOf([web, cart], 'cart'))).toEqual(['web healthy', 'cart healthy'])
  })

  it.each([
    [1, 'cause'],
    [0, 'healthy'],
  ])('judges a service whose idle canary has weight %i and has failed its last call as %s', (weight, verdict) => {
    const failed = served(service('cart'), 1, 1, { count: 1, failed: 1 })
    const trials = updateTrials([], sampleOf({ served: [failed] }).rows, 0)
    const stable = reporting('stable', { served: [served(service('cart'), 1, 1, { count: 200 })] })
    const instances = [instanceAt('stable', 'cart'), { ...instanceAt('canary', 'cart'), weight }]
    const map = serviceMapOf({ members: [], rows: [stable, { ...reporting('canary', {}), trials }], instances })
    expect(map.vertices).toMatchObject([{ name: 'cart', verdict }])
  })

  it('lists first the method that the reason describes, which the page names in its headline', () => {
    const rows = [
      served(service('cart'), 1, 1, { method: 'add', failed: 4 }),
      served(service('cart'), 1, 1, { failed: 20 }),
    ]
    expect(mapOf([reporting('cart', { served: rows })], 'cart').vertices).toMatchObject([
      { reason: '100% fail', methods: [{ name: 'get' }, { name: 'add' }] },
    ])
  })

  it.each([
    ['ends a sample', [['REMOTE', 'REMOTE', 'REMOTE', 'INVALID_ARGUMENT']]],
    ['is alone in its sample', [['INVALID_ARGUMENT'], ['REMOTE'], ['REMOTE'], ['REMOTE']]],
  ] as const)('does not blame a service that passes errors on when one invalid call %s', (_, samples) => {
    const table = new TrafficTable()
    const call = { from: PROCESS, to: service('cart'), method: 'get', ms: 1, isFailed: true, isKnown: true }
    const traffic = samples.map((codes) => {
      for (const code of codes) table.addEdge({ ...call, code })
      return sampleOf(table.take())
    })
    const cart = reporting('cart', {
      served: [served(service('cart'), 1, 1, { failed: 20, passedOn: 20 })],
      edges: [edge(service('cart'), service('db'), 1, { failed: 20 })],
    })
    const db = reporting('db', { served: [served(service('db'), 1, 1, { failed: 20 })] })
    const map = mapOf([{ ...rowNamed('web'), traffic }, cart, db], 'cart', 'db')
    expect(verdictsOf(map)).toContain('cart waiting waits for db')
  })

  it('gives no verdict for a single failed call, and keeps the JSON values that scripts know', () => {
    const once = { count: 1, failed: 1 }
    const web = reporting('web', { edges: [edge(PROCESS, service('cart'), 1, once)] })
    const cart = reporting('cart', { served: [served(service('cart'), 1, 1, once)] })
    const map = mapOf([web, cart], 'cart')
    const lines = renderMapTable(map, 'service', 200, 9).map(({ text }) => text)
    expect(lines).toContainEqual(expect.stringMatching(/^cart +service +unknown .* too few calls for a verdict$/))
    expect(lines).toContainEqual(expect.stringMatching(/^web +process +healthy /))
    expect(mapJson(map, 'service')).toMatchObject({
      services: expect.arrayContaining([
        expect.objectContaining({ name: 'cart', verdict: 'healthy', reason: '', isUndecided: true }),
      ]),
    })
  })

  it.each([
    ['unknown if no node sends stats', [], /^cart +service +unknown .* no stats from its nodes$/],
    ['healthy if it is idle', [reporting('cart', {})], /^cart +service +healthy /],
    [
      'healthy if only its caller sends stats',
      [reporting('web', { edges: [edge(PROCESS, service('cart'), 1)] })],
      /^cart +service +healthy /,
    ],
  ])('lists a service as %s', (_, rows, expected) => {
    const lines = renderMapTable(mapOf(rows, 'cart'), 'service', 200, 9).map(({ text }) => text)
    expect(lines).toContainEqual(expect.stringMatching(expected))
  })

  it('calls a service healthy if one call has failed and another has succeeded', () => {
    const cart = reporting('cart', { served: [served(service('cart'), 1, 1, { count: 2, failed: 1 })] })
    expect(renderMapTable(mapOf([cart], 'cart'), 'service', 200, 9)[1]?.text).toMatch(/^cart +service +healthy /)
  })

  it('blames a service whose calls all fail, even if each method has only one call', () => {
    const calls = ['add', 'get'].map((method) => ({ method, count: 1, failed: 1 }))
    const cart = reporting('cart', {
      served: calls.map((call) => served(service('cart'), 1, 1, { ...call, passedOn: 1 })),
      edges: calls.map((call) => edge(service('cart'), service('db'), 1, call)),
    })
    const db = reporting('db', { served: calls.map((call) => served(service('db'), 1, 1, call)) })
    expect(verdictsOf(mapOf([cart, db], 'cart', 'db'))).toEqual(['cart waiting waits for db', 'db cause 100% fail'])
  })

  it('mentions other readers only for the nodes that send stats without traffic', () => {
    const frozen = { ...rowNamed('frozen'), stats: undefined, missing: 'SILENT' }
    const noticeOf = (...rows: NodeRow[]): string | undefined => mapNotice(mapOf(rows), rows)
    expect([noticeOf(frozen), noticeOf(rowNamed('old')), noticeOf(frozen, rowNamed('old'))]).toEqual([
      'no stats from 1 node',
      "no details from 1 node, probably because too many commands are watching: close another 'shoal top' or 'shoal ui'",
      "no stats from 1 node; no details from 1 node, probably because too many commands are watching: close another 'shoal top' or 'shoal ui'",
    ])
  })

  it('does not take a long poll for a slow service', () => {
    const web = reporting('web', { edges: [edge(PROCESS, service('feed'), 20_000)] })
    const untimed = { latency: durations(0, 0), own: durations(0, 0) }
    const feed = reporting('feed', { served: [served(service('feed'), 0, 0, untimed)] })
    expect(verdictsOf(mapOf([web, feed], 'feed'))).toEqual(['web healthy', 'feed healthy'])
  })

  it('excuses failures that a slow service causes by using up the deadline, but not an outage', () => {
    const verdictWith = (failed: number, code = 'DEADLINE_EXCEEDED'): string | undefined => {
      const edges = [
        edge(PROCESS, service('slow'), 3_000, { failed: 5, code }),
        edge(PROCESS, service('next'), 2, { failed, code }),
      ]
      const slow = reporting('slow', { served: [served(service('slow'), 3_000)] })
      const next = reporting('next', { served: [served(service('next'), 2, 2, { failed })] })
      return verdictsOf(mapOf([reporting('web', { edges }), slow, next], 'slow', 'next'))[1]
    }
    expect([verdictWith(5), verdictWith(20), verdictWith(5, 'REMOTE')]).toEqual([
      'next waiting slow uses up the deadline of its calls',
      'next cause 100% fail',
      'next cause 25% fail',
    ])
  })

  it.each([
    [{ failed: 20, code: 'REMOTE' }, '100% fail'],
    [{ failed: 4, refused: 20, code: 'OVERLOADED' }, '10% fail; refuses 50%'],
    [{ refused: 20, code: 'UNAVAILABLE' }, 'refuses 50% of calls (UNAVAILABLE)'],
  ])('lists a service with %o before its slow method and its slow callee', (problem, reason) => {
    const shop = reporting('shop', {
      served: [served(service('shop'), 1_200, 600), served(service('shop'), 1, 1, { method: 'pay', ...problem })],
      edges: [edge(service('shop'), service('pdf'), 600)],
    })
    const map = mapOf(
      [shop, reporting('pdf', { served: [served(service('pdf'), 600, 600, { count: 900 })] })],
      'shop',
      'pdf',
    )
    expect(renderMapTable(map, 'service', 200, 9).slice(1)).toEqual([
      { text: expect.stringContaining(reason), style: 'red' },
      { text: expect.stringMatching(/^pdf /), style: 'yellow' },
    ])
  })

  it.each([
    [8, 'cart healthy'],
    [20, 'cart cause 100% of calls from web fail (INVALID_ARGUMENT)'],
  ])('judges %i invalid calls out of 20 as "%s"', (failed, verdict) => {
    const web = reporting('web', { edges: [edge(PROCESS, service('cart'), 2, { failed, code: 'INVALID_ARGUMENT' })] })
    expect(verdictsOf(mapOf([web, reporting('cart', { served: [served(service('cart'), 1)] })], 'cart'))[1]).toBe(
      verdict,
    )
  })

  it.each([
    ['cart cause own work takes at least 2500 ms', [served(service('cart'), 2_500, 2_500, { count: 0 })]],
    ['cart healthy', [served(service('cart'), 0, 0, { count: 0, latency: durations(0, 0), own: durations(0, 0) })]],
    ['cart cause calls to it get no answer, or match no instance', []],
  ])('concludes "%s" from calls that are still running', (verdict, rows) => {
    const web = reporting('web', { edges: [edge(PROCESS, service('cart'), 2_500, { count: 0 })] })
    expect(verdictsOf(mapOf([web, reporting('cart', { served: rows })], 'cart'))[1]).toBe(verdict)
  })

  it.each([
    ['3 of 20 handlers wait for it', 20, {}, 0, 'cause'],
    ['3 of 20 handlers wait for it, and some time out', 20, { failed: 5, code: 'DEADLINE_EXCEEDED' }, 0, 'cause'],
    ['3 of 4 handlers wait for it', 4, {}, 0, 'waiting'],
    ['the other handlers belong to another service', 4, {}, 1_600, 'waiting'],
    ['its node does not report the running calls', undefined, {}, 0, 'waiting'],
    ['the calls to it have not ended', 20, { count: 0 }, 0, 'waiting'],
    ['the calls to it fail', 20, { failed: 5 }, 0, 'waiting'],
  ])('judges a saturated service with a slow dependency when %s', (_, inFlight, calls, otherMs, verdict) => {
    const cart = reporting('cart', {
      served: [served(service('cart'), 330, 30, { refused: 20, inFlight }), served(service('pdf'), otherMs)],
      edges: [edge(service('cart'), service('users'), 300, calls)],
    })
    const users = reporting('users', { served: [served(service('users'), 300)] })
    const map = mapOf([{ ...cart, stats: { ...STATS, inFlight: 20 } }, users], 'cart', 'users')
    expect(map.vertices[0]).toMatchObject({ name: 'cart', verdict })
  })

  it('blames a caller with an overloaded event loop instead of its callees', () => {
    const samples = [{ ageMs: 0, spanMs: 1_000, stats: { ...STATS, loopLagMs: 400 } }]
    const web = { ...reporting('web', { edges: [edge(PROCESS, service('cart'), 800)] }), samples }
    const cart = reporting('cart', { served: [served(service('cart'), 1)] })
    expect(verdictsOf(mapOf([web, cart], 'cart'))).toEqual(['web cause its event loop is overloaded', 'cart healthy'])
  })

  it('marks both services of a cycle in which each refuses calls and waits for the other', () => {
    const stuck = (name: string, other: string): NodeRow =>
      reporting(name, {
        served: [served(service(name), 900, 1, { refused: 20 })],
        edges: [edge(service(name), service(other), 900)],
      })
    const verdicts = verdictsOf(mapOf([stuck('a', 'b'), stuck('b', 'a')], 'a', 'b'))
    expect(verdicts).toEqual([
      'a cause refuses 50% of attempts, which callers repeat',
      'b cause refuses 50% of attempts, which callers repeat',
    ])
  })

  it('marks a slow event handler only if events pile up', () => {
    const verdictsWith = (held: number): string[] => {
      const groups = [{ group: 'mail', members: 1, held, heldWithoutMember: 0, queued: 0 }]
      return verdictsOf(
        mapOf([reporting('worker', { served: [served({ kind: 'group', name: 'mail' }, 700)], groups })]),
      )
    }
    expect([...verdictsWith(2), ...verdictsWith(200)]).toEqual(['mail healthy', 'mail cause own work takes 700 ms'])
  })

  it('keeps real services and their edges when callers send thousands of names', () => {
    const noisy = Array.from({ length: 20 }, (_, node) => {
      const edges = Array.from({ length: 200 }, (_, n) => edge(PROCESS, service(`typo-${node}-${n}`), 1))
      return reporting(`noisy-${node}`, { edges })
    })
    const map = mapOf([...noisy, reporting('web', { edges: [edge(PROCESS, service('cart'), 1)] })], 'cart')
    expect([map.vertices.length, map.isTruncated]).toEqual([500, true])
    expect(map.edges).toContainEqual(expect.objectContaining({ from: 'process:web', to: 'service:cart' }))
  })

  it('keeps names on their line and causes on the screen', () => {
    const name = 'evil\n\u001b[2J'
    const rows = ['a', 'b', 'c', name].map((each) =>
      reporting(each, { served: [served(service(each), each === name ? 700 : 1)] }),
    )
    for (const by of ['service', 'method'] as const) {
      const lines = renderMapTable(mapOf(rows, 'a', 'b', 'c', name), by, 120, 3).map(({ text }) => text)
      expect(lines.slice(1)).toEqual([expect.stringMatching(/^evil\\u\{a\}\\u\{1b\}\[2J .* cause /), 'and 3 more'])
    }
  })
})

describe('traffic from the network', () => {
  it('yields only finite numbers, whichever field is replaced by whatever value', async () => {
    const fields = fc.constantFrom(
      'by',
      'from',
      'to',
      'method',
      'count',
      'failed',
      'passedOn',
      'refused',
      'latency',
      'own',
    )
    const number = fc.oneof(fc.double(), fc.integer())
    const value = fc.oneof(fc.anything(), number, fc.record({ sumMs: number, buckets: fc.array(fc.array(number)) }))
    await fc.assert(
      fc.property(fields, value, (field, wrong) => {
        const traffic = {
          served: [wrong, served(service('a'), 1, 1, { [field]: wrong })],
          edges: [wrong, edge(PROCESS, service('a'), 1, { [field]: wrong })],
          groups: [wrong],
        }
        JSON.stringify(mapOf([reporting('a', traffic)], 'a'), (_key, each) => {
          if (typeof each === 'number') expect(each >= 0 && Number.isFinite(each)).toBe(true)
          return each
        })
        expect(tryParseTraffic(wrong, 1e9)).toBeUndefined()
      }),
      { seed: 1, numRuns: 300 },
    )
  })

  it("stays within a node's share of memory, and keeps the failing rows and the newest samples", () => {
    const rows = Array.from({ length: 200 }, (_, n) => served(service(`s${n}`), 1, 1, { failed: n === 150 ? 5 : 0 }))
    const sample = sampleOf({ served: rows }, 5_000)
    expect(sample.bytes).toBeLessThanOrEqual(5_000)
    expect([sample.isTruncated, sample.rows.length, sample.rows[0]?.to.name]).toEqual([true, 11, 's150'])
    const samples = [1, 2, 3].map((forMs) => ({ ...sample, forMs }))
    expect(newestWithin(samples, 10_000).map(({ forMs }) => forMs)).toEqual([2, 3])
  })
})
