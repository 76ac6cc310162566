/** Tests the export of a node's metrics to Prometheus and OpenTelemetry. */
import { PrometheusSerializer } from '@opentelemetry/exporter-prometheus'
import { type CollectionResult, MeterProvider, MetricReader } from '@opentelemetry/sdk-metrics'
import { afterEach, describe, expect, it, vi } from 'vitest'
import type { Metric, ShoalNode } from '../../../src/index.ts'
import { INSTRUMENTS, prometheusName } from '../../../src/metrics/instruments.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { type Families, parseMetrics, sampleValue } from '../../support/observability/prometheus.ts'

class ManualReader extends MetricReader {
  protected override async onShutdown(): Promise<void> {}
  protected override async onForceFlush(): Promise<void> {}
}

let net: TestNetwork
afterEach(() => net.close())

const read = (node: ShoalNode): Families => parseMetrics(node.metrics())

/** Returns one line per sample. Units are removed, because the exporter of the JavaScript SDK omits them from names. */
function linesOf(families: Families): string[] {
  return [...families].flatMap(([name, samples]) =>
    samples.map(({ labels: { otel_scope_name, shoal_node, ...labels }, value }) => {
      return `${name.replace(/_(seconds|bytes)/, '')} ${JSON.stringify(Object.entries(labels).sort())} ${value}`
    }),
  )
}

async function twoNodes(options: Parameters<TestNetwork['node']>[0] = {}): Promise<{ api: ShoalNode; web: ShoalNode }> {
  net = createTestNetwork()
  const api = await net.node({ name: 'api' })
  const web = await net.node({ name: 'web', ...options })
  const fail = (): never => {
    throw new Error('no')
  }
  await net.run(api.provide('users', { get: () => net.sleep(3), fail }))
  await net.settled()
  return { api, web }
}

describe('the Prometheus output', () => {
  it('counts calls by method and outcome on client and server, starting at the first scrape', async () => {
    const { api, web } = await twoNodes()
    await net.run(web.callCb('users', 'get', []))
    expect(read(api).get('rpc_server_call_duration_seconds_count')).toBeUndefined()
    expect(read(web).get('rpc_client_call_duration_seconds_count')).toBeUndefined()

    for (let i = 0; i < 3; i++) await net.run(web.callCb('users', 'get', []))
    await net.run(web.callCb('users', 'fail', []).catch(() => {}))
    await net.run(web.callCb('users', 'none', []).catch(() => {}))
    const called = read(web).get('rpc_client_call_duration_seconds_count')
    const call = { rpc_system_name: 'shoal' }
    expect(called?.map(({ labels, value }) => [labels, value])).toEqual([
      [
        {
          ...call,
          rpc_method: '_OTHER',
          rpc_status_code: 'NO_METHOD',
          error_type: 'NO_METHOD',
          shoal_executed: 'no',
        },
        1,
      ],
      [{ ...call, rpc_method: 'users/get', rpc_status_code: 'OK' }, 3],
      [
        {
          ...call,
          rpc_method: 'users/fail',
          rpc_status_code: 'REMOTE',
          error_type: 'REMOTE',
          shoal_executed: 'yes',
        },
        1,
      ],
    ])
    const upTo = (le: string): number | undefined =>
      sampleValue(read(web), 'rpc_client_call_duration_seconds_bucket', { rpc_method: 'users/get', le })
    expect(['0.0025', '0.005', '+Inf'].map(upTo)).toEqual([0, 3, 3])
    const served = read(api)
    expect(sampleValue(served, 'rpc_server_call_duration_seconds_count', { rpc_method: 'users/get' })).toBe(3)
    expect(sampleValue(served, 'rpc_server_call_duration_seconds_count', { rpc_status_code: 'NO_METHOD' })).toBe(1)
    expect(sampleValue(read(web), 'shoal_rpc_client_attempts_total', { rpc_method: 'users/get' })).toBe(3)
  })

  it('records the full duration of a stream on client and server', async () => {
    const { api, web } = await twoNodes()
    async function* feed(): AsyncGenerator<number> {
      yield 1
      await net.sleep(1_000)
      yield 2
    }
    await net.run(api.provide('news', { feed }))
    await net.settled()
    for (const node of [api, web]) node.metrics()
    const items = web.streamCb('news', 'feed', [])
    for (let at = 0; at < 3; at++) await net.run(items.next())
    expect(sampleValue(read(web), 'rpc_client_call_duration_seconds_sum')).toBeGreaterThanOrEqual(1)
    expect(sampleValue(read(api), 'rpc_server_call_duration_seconds_sum')).toBeGreaterThanOrEqual(1)
  })

  it('counts event handlers by pattern and outcome', async () => {
    const { api, web } = await twoNodes()
    const fail = (): never => {
      throw new Error('no')
    }
    api.on('fault', () => {})
    await net.run(api.subscribe('orders.*', () => net.sleep(3)))
    await net.run(api.subscribe('orders.placed', fail))
    await net.settled()
    api.metrics()
    for (const id of [1, 2]) await net.run(web.publish('orders.placed', id))
    await net.advance(100)
    const handled = read(api).get('messaging_process_duration_seconds_count')
    const process = {
      messaging_operation_name: 'process',
      messaging_operation_type: 'process',
      messaging_system: 'shoal',
    }
    expect(handled?.map(({ labels, value }) => [labels, value])).toEqual([
      [{ ...process, messaging_destination_template: 'orders.placed', error_type: 'REMOTE' }, 2],
      [{ ...process, messaging_destination_template: 'orders.*' }, 2],
    ])
    expect(api.metrics()).not.toContain('shoal.events/orders')
  })

  it('counts the handlers of one pattern separately for each consumer group', async () => {
    const { api, web } = await twoNodes()
    api.on('fault', () => {})
    await net.run(api.subscribe('orders.*', () => {}))
    await net.run(api.subscribe('orders.*', () => {}, { group: 'mail' }))
    await net.run(api.subscribe('orders.*', () => Promise.reject(new Error('no')), { group: 'billing', retries: 1 }))
    await net.settled()
    api.metrics()
    await net.run(web.publish('orders.placed', 1))
    await net.advance(10_000)
    const handled = read(api).get('messaging_process_duration_seconds_count') ?? []
    const rows = handled.map(({ labels, value }) => [
      labels['messaging_consumer_group_name'],
      labels['error_type'],
      value,
    ])
    expect(rows.sort()).toEqual([
      [undefined, undefined, 1],
      ['billing', 'REMOTE', 2],
      ['mail', undefined, 1],
    ])
  })

  it('labels 200 pairs of pattern and group by name, and names an idle pair again when it returns', async () => {
    const { api } = await twoNodes()
    api.metrics()
    const join = (group: string) => api.subscribe('orders.*', () => {}, { group })
    const counts = async (): Promise<Map<string | undefined, number>> => {
      await net.run(api.publish('orders.placed', 1))
      await net.advance(100)
      const handled = read(api).get('messaging_process_duration_seconds_count') ?? []
      return new Map(handled.map(({ labels, value }) => [labels['messaging_consumer_group_name'], value]))
    }
    const members = await net.run(Promise.all(Array.from({ length: 210 }, (_, i) => join(`group-${i}`))))
    const full = await counts()
    expect([full.size, full.get('group-0'), full.get(undefined)]).toEqual([201, 1, 10])
    await net.run(Promise.all(members.map((member) => member.stop())))
    await net.advance(601_000)
    api.metrics()
    await net.run(join('group-0'))
    expect([...(await counts())]).toEqual([
      [undefined, 10],
      ['group-0', 1],
    ])
  })

  it('adds no series for 1,000 unknown methods', async () => {
    const { api, web } = await twoNodes()
    const series = (): number[] => [api, web].map((node) => node.metrics().match(/^[^#].*$/gm)?.length ?? 0)
    const unknown = (name: string): Promise<unknown> => web.callCb('users', name, []).catch(() => {})
    series()
    await net.run(unknown('first'))
    const before = series()
    for (let at = 0; at < 1_000; at += 500)
      await net.run(Promise.all(Array.from({ length: 500 }, (_, i) => unknown(`m${at + i}`))))
    expect(series()).toEqual(before)
    await net.run(Promise.all([web.callCb('users', 'cast', [], { timeout: 0 }), web.callCbAll('none', 'all', [])]))
    expect(web.metrics()).not.toMatch(/users.cast|none.all/)
  })

  it('labels 200 methods by name, and further methods as _OTHER', async () => {
    const { api, web } = await twoNodes()
    const methods = Object.fromEntries(Array.from({ length: 250 }, (_, i) => [`m${i}`, () => i]))
    await net.run(api.provide('many', methods))
    await net.settled()
    web.metrics()
    await net.run(Promise.all(Object.keys(methods).map((name) => web.callCb('many', name, []))))
    const called = read(web).get('rpc_client_call_duration_seconds_count')
    expect(called).toHaveLength(201)
    expect(sampleValue(read(web), 'rpc_client_call_duration_seconds_count', { rpc_method: '_OTHER' })).toBe(50)
  })

  it('frees the names of stopped services at the limit, after their counts were scraped', async () => {
    const { api } = await twoNodes()
    api.metrics()
    await net.run(api.callCb('users', 'get', []))
    const useOnce = async (name: string): Promise<void> => {
      const registration = await api.provide(name, { get: () => 1 })
      await api.callCb(name, 'get', [])
      await registration.stop()
    }
    for (let i = 0; i < 200; i++) await net.run(useOnce(`room${i}`))
    expect(api.metrics()).toContain('room0/get')
    await net.run(api.provide('late', { get: () => 1 }))
    await net.run(api.callCb('late', 'get', []))
    const called = read(api).get('rpc_client_call_duration_seconds_count')
    expect(called?.map(({ labels }) => labels['rpc_method'])).toEqual(['_OTHER', 'users/get', 'late/get'])
  })

  it('keeps room for methods among many patterns, and frees idle patterns and groups that are gone', async () => {
    const { api } = await twoNodes()
    api.metrics()
    const logIn = async (user: unknown): Promise<{ stop(): Promise<void> }> => {
      const subscription = await api.subscribe(`user.${user}`, () => {}, { group: `group-${user}` })
      await api.publish(`user.${user}`, {})
      return subscription
    }
    const online = await net.run(Promise.all(Array.from({ length: 210 }, (_, user) => logIn(user))))
    await net.run(api.callCb('users', 'get', []))
    expect(api.metrics()).toContain('users/get')
    await net.run(Promise.all(online.slice(1).map((each) => each.stop())))
    await net.advance(601_000)
    await net.run(api.publish('user.0', {}))
    await net.advance(100)
    api.metrics()
    await net.run(logIn('late'))
    await net.advance(100)
    const names = new Set(api.metrics().match(/(?<=")(user\.|group-)\w+/g))
    expect([...names].sort()).toEqual(['group-0', 'group-late', 'user.0', 'user.late'])
  })

  it('tracks members, instances and gossip traffic before and after a crash', async () => {
    const { api, web } = await twoNodes()
    web.on('fault', () => {})
    const waiting = web.waitForServices(['orders'], { timeout: 1_000 }).catch(() => {})
    await net.run(web.callCb('users', 'get', []))
    web.metrics()
    await net.run(web.callCb('users', 'get', []))
    await net.run(waiting)
    await net.advance(10_000)
    const before = read(web)
    expect(sampleValue(before, 'shoal_members', { shoal_member_state: 'alive' })).toBe(2)
    expect(sampleValue(before, 'shoal_instances', { shoal_service: 'users' })).toBe(1)
    expect(sampleValue(before, 'shoal_instances', { shoal_service: 'orders' })).toBe(0)
    expect(sampleValue(read(api), 'shoal_service_running', { shoal_service: 'users' })).toBe(1)
    expect(sampleValue(before, 'shoal_probe_duration_seconds_count')).toBeGreaterThan(5)
    expect(sampleValue(before, 'shoal_gossip_io_bytes_total', { network_io_direction: 'transmit' })).toBeGreaterThan(
      100,
    )
    await net.crash(api)
    await net.advance(30_000)
    const after = read(web)
    expect(sampleValue(after, 'shoal_members', { shoal_member_state: 'dead' })).toBe(1)
    expect(sampleValue(after, 'shoal_member_changes_total', { shoal_member_state: 'dead' })).toBe(1)
    expect(sampleValue(after, 'shoal_instances', { shoal_service: 'users' })).toBe(0)
  })

  it('counts the live members that respond only over TCP', () => {
    const members = [
      { state: 'alive', udpReachable: false },
      { state: 'alive', udpReachable: true },
      { state: 'alive', udpReachable: undefined },
      { state: 'dead', udpReachable: false },
    ]
    const instrument = INSTRUMENTS.find(({ name }) => name === 'shoal.members.tcp_only')
    expect(instrument?.read({ members } as never)).toEqual([{ value: 1, attributes: {} }])
  })

  it('escapes a label value that contains quotes and newlines', async () => {
    const { web } = await twoNodes()
    const name = 'a"} 1\nevil{b="\\'
    await net.run(web.provide(name, { get: () => 1 }))
    expect(sampleValue(read(web), 'shoal_service_running', { shoal_service: name })).toBe(1)
    expect(web.metrics()).not.toMatch(/^evil/m)
  })

  it('is still available after the node is closed', async () => {
    const { web } = await twoNodes()
    await net.run(web.close())
    expect(read(web).get('shoal_info')).toHaveLength(1)
  })
})

it('measure() rejects an invalid metric, and reports invalid samples as a fault without breaking the scrape', async () => {
  const { web } = await twoNodes()
  const faults: string[] = []
  web.on('fault', ({ message }) => faults.push(message))
  const metric = { name: 'shop.open', kind: 'gauge', about: 'Open.', read: () => [] } as const
  expect(() => web.measure({ ...metric, name: 'shop open' })).toThrow(/name must be letters/)
  expect(() => web.measure({ ...metric, name: 'shoal_info' })).toThrow(/already has a metric named 'shoal_info'/)
  web.measure({ ...metric, read: () => [{ value: 1, attributes: { 'a b': 'c' } }] })
  expect(sampleValue(read(web), 'shop_open')).toBeUndefined()
  expect(faults).toEqual([expect.stringMatching(/^a value of 'shop.open' must be/)])
})

it('measure() reads the getters of a class', async () => {
  class QueueAge implements Metric {
    get name() {
      return 'shop.queue.age'
    }
    get kind() {
      return 'gauge' as const
    }
    get about() {
      return 'The age of the oldest job.'
    }
    get unit() {
      return 's' as const
    }
    read() {
      return [{ value: 3, attributes: {} }]
    }
  }
  net = createTestNetwork()
  const node = await net.node()
  node.measure(new QueueAge())
  expect(node.metrics().match(/^.*shop_queue_age.*$/gm)).toEqual([
    '# HELP shop_queue_age_seconds The age of the oldest job.',
    '# TYPE shop_queue_age_seconds gauge',
    'shop_queue_age_seconds 3',
  ])
})

it.each([
  ['shop.sold.total', 'counter', undefined, 'shop_sold_total'],
  ['shop_sold_total', 'counter', undefined, 'shop_sold_total'],
  ['shop.subtotal', 'counter', undefined, 'shop_subtotal_total'],
  ['shop.total.sold', 'counter', undefined, 'shop_total_sold_total'],
  ['shop.cpu.seconds', 'counter', 's', 'shop_cpu_seconds_total'],
  ['shop_cpu_seconds_total', 'counter', 's', 'shop_cpu_seconds_total'],
  ['shop.sent.total', 'counter', 'By', 'shop_sent_bytes_total'],
  ['shop.age_seconds', 'gauge', 's', 'shop_age_seconds'],
  ['shop.cache.bytes', 'gauge', 'By', 'shop_cache_bytes'],
  ['shop.cart.total', 'gauge', undefined, 'shop_cart_total'],
] as const)(
  'measure() exports %s (%s, unit %s) as %s, with no doubled suffix in either exporter',
  async (name, kind, unit, expected) => {
    const reader = new ManualReader()
    const provider = new MeterProvider({ readers: [reader] })
    net = createTestNetwork()
    const node = await net.node({ meter: provider.getMeter('shoal') })
    node.measure({ name, kind, ...(unit && { unit }), about: 'Any.', read: () => [{ value: 3, attributes: {} }] })
    const custom = (families: Families): string[] => [...families.keys()].filter((each) => each.startsWith('shop'))
    expect(custom(read(node))).toEqual([expected])
    const theirs = parseMetrics(new PrometheusSerializer().serialize((await reader.collect()).resourceMetrics))
    expect(custom(theirs)).toEqual([expect.not.stringMatching(/_(total|seconds|bytes)_\1/)])
    await provider.shutdown()
  },
)

it.each([
  ['shop.orders', 'shop.orders.total'],
  ['shop.orders.total', 'shop.orders'],
  ['shop.orders', 'shop_orders'],
])(
  'measure() accepts the counter %s, and then refuses %s, which has the same Prometheus name',
  async (first, second) => {
    net = createTestNetwork()
    const node = await net.node()
    const measure = (name: string, value: number): unknown =>
      node.measure({ name, kind: 'counter', about: 'Any.', read: () => [{ value, attributes: {} }] })
    measure(first, 2)
    expect(() => measure(second, 250)).toThrow("already has a metric named 'shop_orders_total'")
    expect(node.metrics().match(/^shop_orders.*$/gm)).toEqual(['shop_orders_total 2'])
  },
)

describe('an OpenTelemetry meter', () => {
  it('receives the same names and values as Prometheus', async () => {
    const reader = new ManualReader()
    const provider = new MeterProvider({ readers: [reader] })
    const meter = provider.getMeter('shoal')
    const { web } = await twoNodes({ meter })
    for (let i = 0; i < 3; i++) await net.run(web.callCb('users', 'get', []))
    await net.run(web.callCb('users', 'fail', []).catch(() => {}))
    await net.advance(5_000)
    const collected: CollectionResult = await reader.collect()
    expect(collected.errors).toEqual([])
    const theirs = parseMetrics(new PrometheusSerializer().serialize(collected.resourceMetrics))
    const ours = read(web)
    const names = INSTRUMENTS.map(prometheusName)
    expect([...ours.keys()].filter((name) => !names.includes(name.replace(/_(bucket|sum|count)$/, '')))).toEqual([])
    // Memory usage changes between the two collections.
    const steady = linesOf(ours).filter((line) => !line.startsWith('shoal_memory_'))
    expect(linesOf(theirs)).toEqual(expect.arrayContaining(steady))
    expect(sampleValue(ours, 'shoal_memory_usage_bytes')).toBeGreaterThan(10_000_000)
    expect(sampleValue(theirs, 'shoal_memory_utilization')).toBeGreaterThan(0)
    await provider.shutdown()
  })

  it('delivers the final counters to each reader when the node closes first, and then loses its callbacks', async () => {
    const readers = [new ManualReader(), new ManualReader()]
    const provider = new MeterProvider({ readers })
    const meter = provider.getMeter('shoal')
    const [added, removed] = [
      vi.spyOn(meter, 'addBatchObservableCallback'),
      vi.spyOn(meter, 'removeBatchObservableCallback'),
    ]
    const { web } = await twoNodes({ meter })
    const other = await net.node({ name: 'other', meter })
    await net.run(web.callCb('users', 'get', []))
    for (const reader of readers) await reader.collect()
    const unanswered = net.run(web.callCb('users', 'get', [])).catch(() => {})
    await net.run(Promise.all([web.close(), other.close()]))
    await unanswered
    for (const reader of readers) {
      const { resourceMetrics, errors } = await reader.collect()
      expect(errors).toEqual([])
      const theirs = parseMetrics(new PrometheusSerializer().serialize(resourceMetrics))
      const attempts = theirs
        .get('shoal_rpc_client_attempts_total')
        ?.map(({ labels, value }) => [labels['rpc_status_code'], value])
      expect(attempts).toEqual([
        ['OK', 1],
        ['CLOSED', 1],
      ])
    }
    expect(removed).toHaveBeenCalledTimes(added.mock.calls.length)
    await provider.shutdown()
  })

  it('reports 0 to each reader for a service that has left, and for a node that has closed', async () => {
    const readers = [new ManualReader(), new ManualReader()]
    const provider = new MeterProvider({ readers })
    const { api, web } = await twoNodes({ meter: provider.getMeter('shoal') })
    web.measure({ name: 'shop.stock', kind: 'gauge', about: 'Stock.', read: () => [{ value: 7, attributes: {} }] })
    const expectGauges = async (expected: Record<string, number>): Promise<void> => {
      for (const reader of readers) {
        const theirs = parseMetrics(new PrometheusSerializer().serialize((await reader.collect()).resourceMetrics))
        for (const [name, value] of Object.entries(expected)) expect(sampleValue(theirs, name), name).toBe(value)
      }
    }
    await net.run(web.callCb('users', 'get', []))
    await expectGauges({ shoal_instances: 1, shoal_instances_tracked: 1 })
    await net.run(api.shutdown())
    await net.settled()
    await expectGauges({ shoal_instances: 0, shoal_instances_tracked: 0 })
    await net.run(web.provide('users', { get: () => 1 }))
    await expectGauges({ shoal_instances: 1, shoal_instances_tracked: 1, shoal_service_running: 1 })
    await net.run(web.close())
    await expectGauges({ shoal_instances: 0, shoal_service_running: 0, shop_stock: 7 })
    await provider.shutdown()
  })

  it('can be shut down before its node', async () => {
    const provider = new MeterProvider({ readers: [new ManualReader()] })
    const { web } = await twoNodes({ meter: provider.getMeter('shoal') })
    await provider.shutdown()
    await net.run(web.callCb('users', 'get', []))
    await net.run(web.close())
    expect(sampleValue(read(web), 'shoal_rpc_client_attempts_total')).toBe(1)
  })

  it('distinguishes two nodes that share it by the shoal.node attribute', async () => {
    const reader = new ManualReader()
    const provider = new MeterProvider({ readers: [reader] })
    const meter = provider.getMeter('shoal')
    const { web } = await twoNodes({ meter })
    await net.node({ name: 'other', meter })
    await net.run(web.provide('own', { get: () => 1 }))
    const { resourceMetrics } = await reader.collect()
    const theirs = parseMetrics(new PrometheusSerializer().serialize(resourceMetrics))
    const running = theirs
      .get('shoal_service_running')
      ?.map(({ labels }) => [labels['shoal_node'], labels['shoal_service']])
    expect(running).toEqual([['web', 'own']])
    expect(theirs.get('shoal_info')?.map(({ labels }) => labels['shoal_node'])).toEqual(['web', 'other'])
    await provider.shutdown()
  })

  it('receives custom metrics, as Prometheus does', async () => {
    const reader = new ManualReader()
    const provider = new MeterProvider({ readers: [reader] })
    const { web } = await twoNodes({ meter: provider.getMeter('shoal') })
    web.measure({ name: 'shop.sold', kind: 'counter', about: 'Sold.', read: () => [{ value: 3, attributes: {} }] })
    const theirs = parseMetrics(new PrometheusSerializer().serialize((await reader.collect()).resourceMetrics))
    expect([theirs, read(web)].map((families) => sampleValue(families, 'shop_sold_total'))).toEqual([3, 3])
    await provider.shutdown()
  })

  it('is rejected with INVALID_OPTION if it lacks the methods of a meter', async () => {
    net = createTestNetwork()
    await expect(net.node({ meter: {} as never })).rejects.toMatchObject({ code: 'INVALID_OPTION' })
  })
})
