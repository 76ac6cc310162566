/** The output of `shoal services`. */
import { describe, expect, test } from 'vitest'
import { showServices } from '../../../src/cli/commands/services.js'
import type { Screen } from '../../../src/cli/screen.js'
import type { ClusterClient } from '../../../src/client/cluster-client.js'

function show(weights: readonly number[], json = false): string[] {
  const common = {
    service: 'users',
    version: '1.0.0',
    status: 'running',
    statusAt: 0,
    address: 'h:1',
    methods: ['get'],
  }
  const instances = weights.map((weight, index) => ({ ...common, node: `n${index}`, weight }))
  const lines: string[] = []
  const screen = { print: (text: string) => lines.push(...text.trimEnd().split('\n')), columns: () => 200 }
  const client = { instances: () => instances }
  showServices(client as unknown as ClusterClient, screen as unknown as Screen, { json, now: 0, name: undefined })
  return lines
}

describe('shoal services', () => {
  test('has a WEIGHT column only if an instance has a weight other than 1', () => {
    expect(show([1, 1]).join()).not.toContain('WEIGHT')
    expect(show([1, 0, 0.25]).map((line) => line.split(/ +/)[4])).toEqual(['WEIGHT', '1', '0', '0.25'])
  })

  test('includes every weight in JSON', () => {
    expect(JSON.parse(show([1, 0], true).join(''))).toMatchObject([{ weight: 1 }, { weight: 0 }])
  })
})
