/** The output of `shoal services`. */
import { describe, expect, test } from 'vitest'
import { showServices } from '../../../src/cli/commands/services.ts'
import type { Screen } from '../../../src/cli/screen.ts'
import type { ClusterClient } from '../../../src/client/cluster-client.ts'

function show(changes: readonly object[], { json = false, name = undefined as string | undefined } = {}): string[] {
  const common = {
    service: 'users',
    version: '1.0.0',
    status: 'running',
    statusAt: 0,
    address: 'h:1',
    methods: ['get'],
    weight: 1,
    meta: {},
  }
  const instances = changes.map((own, index) => ({ ...common, node: `n${index}`, ...own }))
  const lines: string[] = []
  const screen = { print: (text: string) => lines.push(...text.trimEnd().split('\n')), columns: () => 80 }
  const client = { instances: () => instances }
  showServices(client as unknown as ClusterClient, screen as unknown as Screen, { json, now: 0, name })
  return lines
}

const weighted = (...weights: number[]) => weights.map((weight) => ({ weight }))

describe('shoal services', () => {
  test('has a WEIGHT column only if an instance has a weight other than 1', () => {
    expect(show(weighted(1, 1)).join()).not.toContain('WEIGHT')
    expect(show(weighted(1, 0, 0.25)).map((line) => line.split(/ +/)[4])).toEqual(['WEIGHT', '1', '0', '0.25'])
  })

  test('includes every weight in JSON', () => {
    expect(JSON.parse(show(weighted(1, 0), { json: true }).join(''))).toMatchObject([{ weight: 1 }, { weight: 0 }])
  })

  test("leaves shoal's own services out of the table, unless one is named or has failed", () => {
    const instances = [{}, { service: 'shoal.events' }, { service: 'shoal.once', status: 'failed' }]
    const names = (name?: string) => show(instances, { name }).map((line) => line.split(' ')[0])
    expect(names()).toEqual(['SERVICE', 'users', 'shoal.once'])
    expect(names('shoal.events')).toEqual(['SERVICE', 'shoal.events'])
    expect(JSON.parse(show(instances, { json: true }).join(''))).toHaveLength(3)
  })

  const metaColumn = (...changes: object[]): string[] => {
    const lines = show(changes, { name: 'users' })
    return lines.slice(1).map((line) => line.slice(lines[0]?.indexOf('META')))
  }

  test('shows the meta of each instance of a named service, and marks a meta that has not arrived', () => {
    expect(metaColumn({ meta: { os: 'linux' } }, {}, { metaPending: true })).toEqual([
      '{"os":"linux"}',
      '{}',
      '(not received)',
    ])
  })

  test('shortens a long meta, and escapes its control characters', () => {
    expect(metaColumn({ meta: { a: 'x'.repeat(500) } }, { meta: { a: '\u001b[2J\u202e\n' } })).toEqual([
      `{"a":"${'x'.repeat(93)}…`,
      String.raw`{"a":"\u001b[2J\u202e\n"}`,
    ])
  })

  test('has no META column without a name, or if no instance has a meta', () => {
    expect([...show([{ meta: { os: 'linux' } }]), ...show([{}], { name: 'users' })].join()).not.toContain('META')
  })
})
