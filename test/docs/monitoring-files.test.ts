/** The dashboard and the alert rules in `examples/monitoring` query only metrics and labels that a node exports. */
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { beforeAll, describe, expect, it } from 'vitest'
import { parse } from 'yaml'
import { z } from 'zod'
import { defineService, method } from '../../src/index.ts'
import { keyedState, memoryStore } from '../../src/keyed/index.ts'
import { INSTRUMENTS, prometheusName } from '../../src/metrics/instruments.ts'
import { runOnce } from '../../src/once/index.ts'
import { createTestNetwork } from '../../src/testing/index.ts'
import { parseMetrics } from '../support/observability/prometheus.ts'

interface Rule {
  readonly alert: string
  readonly expr: string
}

const read = (path: string): string => readFileSync(fileURLToPath(new URL(`../../${path}`, import.meta.url)), 'utf8')
const rules: readonly Rule[] = parse(read('examples/monitoring/alerts.yaml')).groups[0].rules
const panels: readonly { readonly title: string; readonly targets: readonly { readonly expr: string }[] }[] =
  JSON.parse(read('examples/monitoring/dashboard.json')).panels
const queries = [
  ...rules.map(({ alert, expr }): [string, string] => [alert, expr]),
  ...panels.flatMap(({ title, targets }) => targets.map(({ expr }): [string, string] => [title, expr])),
]

const names = new Set(
  INSTRUMENTS.flatMap((instrument) => {
    const name = prometheusName(instrument)
    return instrument.kind === 'histogram' ? [`${name}_bucket`, `${name}_sum`, `${name}_count`] : [name]
  }),
)
const labels = new Set(['instance'])

beforeAll(async () => {
  await using net = createTestNetwork()
  const node = await net.node()
  const Users = defineService('users', { version: '1.0.0', errors: { NO_USER: z.string() } }, { get: method() })
  await net.run(node.provide(Users, { get: () => Promise.reject(Users.errors.NO_USER('7')) }))
  await net.run(node.subscribe('users.added', () => {}, { group: 'mail' }))
  node.metrics()
  await net.run(node.publish('users.added', 1))
  for (const name of ['get', 'none']) await net.run(node.callCb('users', name, []).catch(() => {}))
  await net.run(runOnce(node, 'report:1', () => {}))
  await net.run(runOnce(node, 'report:2', () => Promise.reject(new Error('no database'))).catch(() => {}))
  keyedState(node, Users, { store: memoryStore() })
  await net.advance(31_000)
  for (const [name, samples] of parseMetrics(node.metrics())) {
    if (/^shoal_(once|keyed)_/.test(name)) names.add(name)
    for (const sample of samples) for (const label of Object.keys(sample.labels)) labels.add(label)
  }
})

describe('monitoring', () => {
  it.each(queries)('%s', (_title, query) => {
    const asked: string[] = []
    const grouped = /\b(?:by|without|on) \(([^)]*)\)/g
    const selected = /\{([^}]*)\}/g
    for (const [, list = ''] of query.matchAll(grouped)) asked.push(...(list.match(/\w+/g) ?? []))
    for (const [, list = ''] of query.matchAll(selected)) asked.push(...(list.match(/\w+(?=[=!])/g) ?? []))
    expect(asked.filter((label) => !labels.has(label))).toEqual([])
    const metrics =
      query
        .replace(grouped, '')
        .replace(selected, '')
        .match(/[a-z]+(_[a-z]+)+/g) ?? []
    const functions = [
      'avg_over_time',
      'last_over_time',
      'max_over_time',
      'min_over_time',
      'histogram_quantile',
      '__rate_interval',
      'rate_interval',
    ]
    const measured = metrics.filter((name) => !functions.includes(name))
    expect(measured).not.toEqual([])
    expect(measured.filter((name) => !names.has(name))).toEqual([])
  })

  it.each(['ShoalCallsFail', 'Failed calls (client side)'])('%s excludes typed errors', (title) => {
    expect(new Map(queries).get(title)).toContain('shoal_listed_error=""')
  })

  it('each alert has a comment that says when it fires and how to respond', () => {
    const explained = /# Fires when .+\n(?: +# .+\n)* +# Response: .+\n(?: +# .+\n)* +- alert: (\w+)/g
    const found = Array.from(read('examples/monitoring/alerts.yaml').matchAll(explained), ([, alert]) => alert)
    expect(found).toEqual(rules.map(({ alert }) => alert))
  })
})

describe('the counters of the alerts', () => {
  async function zeroLabelsOf(counter: string, label: string): Promise<string[]> {
    await using net = createTestNetwork()
    const samples = parseMetrics((await net.node()).metrics()).get(counter) ?? []
    return samples.filter(({ value }) => value === 0).map(({ labels }) => labels[label] ?? '')
  }

  // `increase()` misses the first value of a series. A rule may instead look for new series itself, which it must do
  // if the values of the label are not known in advance.
  const counters = rules.flatMap(({ alert, expr }) =>
    Array.from(expr.matchAll(/(\w+_total)(?:\{(\w+)=~?"(.*?)"\})?/g))
      .filter(([, counter]) => !expr.includes(`${counter} unless last_over_time(${counter}`))
      .map(([, counter = '', label = '', values = '']) => ({ alert, counter, label, values })),
  )

  it.each(counters)('$counter of $alert exists at 0 on a new node', async ({ counter, label, values }) => {
    const found = await zeroLabelsOf(counter, label)
    for (const value of values.split('|')) expect(found).toContainEqual(expect.stringMatching(`^${value}$`))
  })

  it('ShoalOneWayCallsLost sees the first loss for each reason that the manual lists', async () => {
    const table = /^\| What happened to the resolved call.*?\n\n/ms.exec(read('docs/reference/errors.md'))?.[0] ?? ''
    const reasons = table.match(/(?<=`)\w+(?:-\w+)+(?=`)/g) ?? []
    const { counter, label, values } = counters.find(({ alert }) => alert === 'ShoalOneWayCallsLost')!
    const selected = (await zeroLabelsOf(counter, label)).filter((reason) => new RegExp(`^(${values})$`).test(reason))
    expect(reasons).toContain('cast-draining')
    expect(selected).toEqual(expect.arrayContaining(reasons))
  })
})
