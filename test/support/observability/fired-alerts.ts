/** Scrapes nodes as Prometheus would, and evaluates the shipped alert rules on the samples with `promtool`. */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'

const RULES = resolve(import.meta.dirname, '../../../examples/monitoring/alerts.yaml')

export const isPromtoolMissing: boolean = spawnSync('promtool', ['--version']).error !== undefined

export class Scrapes {
  readonly #series = new Map<string, string[]>()
  #minutes = 0

  /** Records the samples of the next minute. */
  add(nodes: readonly { readonly name: string; metrics(): string }[]): void {
    for (const node of nodes)
      for (const [, name = '', labels = '', value = ''] of node.metrics().matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm)) {
        // No rule reads the buckets, and the memory is that of the test process.
        if (/_bucket$|^shoal_memory/.test(name)) continue
        const key = `${name}{instance="${node.name}",${labels}}`
        const values = this.#series.get(key) ?? []
        values[this.#minutes] = value
        this.#series.set(key, values)
      }
    this.#minutes++
  }

  /** Returns the alerts that fired at any time, each followed by its method if it has one. */
  firedAlerts(): string[] {
    const input_series = Array.from(this.#series, ([series, values]) => ({
      series,
      values: `${Array.from(values, (value) => value ?? 'stale').join(' ')} stale`,
    }))
    // promtool prints a result only if it is unexpected. `vector(1)` makes sure that there is one.
    const expr = 'count by (alertname, rpc_method) (count_over_time(ALERTS{alertstate="firing"}[1d])) or vector(1)'
    const tests = [{ interval: '1m', input_series, promql_expr_test: [{ expr, eval_time: `${this.#minutes - 1}m` }] }]
    const folder = mkdtempSync(join(tmpdir(), 'shoal-alerts-'))
    writeFileSync(join(folder, 'test.json'), JSON.stringify({ rule_files: [RULES], tests }))
    const { stdout, stderr } = spawnSync('promtool', ['test', 'rules', 'test.json'], { cwd: folder, encoding: 'utf8' })
    rmSync(folder, { recursive: true })
    const output = `${stdout}${stderr}`
    if (!output.includes('got:')) throw new Error(`promtool did not evaluate the rules: ${output}`)
    const alerts = output.matchAll(/alertname="(\w+)"(?:, rpc_method="(.*?)")?/g)
    return Array.from(alerts, ([, alert, method = '']) => `${alert} ${method}`.trim()).sort()
  }
}
