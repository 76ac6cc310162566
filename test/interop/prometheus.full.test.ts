/** Checks the metrics of a node and the alert rules with Prometheus' `promtool`. */
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, describe, expect, it } from 'vitest'
import { TestNodes } from '../support/nodes/test-nodes.ts'
import { temporaryFolder } from '../support/temporary-file.ts'

const nodes = new TestNodes()
afterAll(() => nodes.close())

const promtool = (args: readonly string[], input = ''): { output: string; status: number | null } => {
  const cwd = fileURLToPath(new URL('.', import.meta.url))
  const { stdout, stderr, status } = spawnSync('promtool', args, { cwd, input, encoding: 'utf8' })
  return { output: `${stdout}${stderr}`, status }
}
const isMissing = spawnSync('promtool', ['--version']).error !== undefined
if (isMissing) process.stderr.write('\n!!! the tests with Prometheus are skipped: there is no promtool\n\n')

describe.skipIf(isMissing)('promtool', () => {
  it('accepts the metrics that a node serves', async () => {
    const node = await nodes.start('a', { health: { bind: '127.0.0.1:0', metrics: true } })
    await node.provide('users', { get: () => 1 })
    for (const method of ['get', 'none']) await node.callCb('users', method, []).catch(() => {})
    node.measure({ name: 'shop_cpu_seconds_total', kind: 'counter', unit: 's', about: 'CPU.', read: () => [] })
    const answer = await fetch(`http://${node.healthAddress}/metrics`)
    expect(answer.headers.get('content-type')).toContain('version=0.0.4')
    const text = await answer.text()
    expect(text).toContain('rpc_method="users/get"')
    expect(promtool(['check', 'metrics'], text)).toEqual({ output: '', status: 0 })
  })

  it('accepts the queries of the dashboard', () => {
    const { panels } = JSON.parse(
      readFileSync(new URL('../../examples/monitoring/dashboard.json', import.meta.url), 'utf8'),
    )
    const queries: { expr: string }[] = panels.flatMap(({ targets }: { targets: unknown[] }) => targets)
    const rules = queries.map(({ expr }, at) => ({
      record: `panel_${at}`,
      expr: expr.replaceAll('$__rate_interval', '5m'),
    }))
    const folder = temporaryFolder()
    writeFileSync(join(folder, 'rules.json'), JSON.stringify({ groups: [{ name: 'dashboard', rules }] }))
    const { output, status } = promtool(['check', 'rules', join(folder, 'rules.json')])
    expect([output, status]).toEqual([expect.stringContaining(`${rules.length} rules found`), 0])
  })

  it('sees each alert fire under its condition, and not earlier', () => {
    const { output, status } = promtool(['test', 'rules', 'alerts.yaml'])
    expect([output, status]).toEqual([expect.stringContaining('SUCCESS'), 0])
  })
})
