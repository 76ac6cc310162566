/** Tests the committed copy of a result, and how its values reach the tables of the docs. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { readFinalResult } from '../lib/output.ts'
import { withCurrentTables } from '../report/docs-tables.ts'
import { publishedJson } from '../report/published.ts'
import { type Metric, parseResult, type Result } from '../report/result.ts'
import { benchResult } from './sample-result.ts'

const MEMBER_PEERS = ['shoal, lan', 'swim-js, probe each 100 ms', 'swim-js, probe each 1 s', 'memberlist, LAN']
const FIGURES = MEMBER_PEERS.flatMap((row, i) =>
  ['join', 'leave', 'kill'].map((column, j): Metric => {
    const values = [1, (1_234.5678 * (i + 1)) / 10 ** j, 99_999]
    return { suite: 'peers', table: 'Time until all 30 know', row, column, unit: 'ms', better: 'lower', values }
  }),
)
const PAGE = `| Convergence of 30 processes | shoal | memberlist | swim-js, 1 s probes | swim-js, 100 ms probes |
|---|--:|--:|--:|--:|
| A node joins (ms) | 0 | 0 | 0 | 0 |
| A node leaves (ms) | 0 | 0 | 0 | 0 |
| A process is killed (ms) | 0 | 0 | 0 | 0 |
`

it('the published copy keeps all samples and the versions, but no text that can name the machine', () => {
  const notes = ['* NATS: nats-server 2.9', '* HTTP is NOT MEASURED: ENOTFOUND private.example', 'Uses /home/private.']
  const json = publishedJson(
    benchResult({
      figures: FIGURES,
      options: { nodes: 30, overload: { callerLibrary: '/home/private' } },
      suites: [{ name: 'peers', seconds: 1, complete: true, notes, ownTables: false }],
      misses: ['peers: HTTP failed: at /home/private/http.mjs'],
    }),
  )
  expect(json).not.toContain('private')
  const { figures, suites, misses } = parseResult(json, 'published')
  expect(figures).toHaveLength(FIGURES.length)
  expect(figures[0]?.values).toEqual([1, 1_234.6, 99_999])
  expect([suites[0]?.notes, misses]).toEqual([['* NATS: nats-server 2.9'], ['peers: a check failed']])
})

it("the README's table gets the rounded median of each peer in that peer's column", () => {
  const lines = withCurrentTables('README.md', PAGE, benchResult({ figures: FIGURES })).split('\n')
  expect(lines.slice(2)).toEqual([
    '| A node joins (ms) | 1,230 | 4,940 | 3,700 | 2,470 |',
    '| A node leaves (ms) | 123 | 494 | 370 | 247 |',
    '| A process is killed (ms) | 12 | 49 | 37 | 25 |',
    '',
  ])
})

it('a run is refused for the docs if it began on a busy machine, was quick or did not finish', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'shoal-result-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const read = (parts: Partial<Result>): Promise<Result> => {
    const file = join(folder, 'result.json')
    writeFileSync(file, JSON.stringify(benchResult(parts)))
    return readFinalResult(file)
  }
  const { environment } = await read({ misses: ['peers: a missed target'] })
  await expect(read({ environment: { ...environment, loadBefore: 1.01 } })).rejects.toThrow(/preliminary.*1\.01/)
  await expect(read({ options: { quick: true } })).rejects.toThrow('--quick')
  await expect(read({ complete: false })).rejects.toThrow('did not finish')
  const failed = { name: 'peers', seconds: 1, complete: false, notes: [], ownTables: false }
  await expect(read({ suites: [failed] })).rejects.toThrow('did not finish')
  const cold = { ...failed, complete: true, notes: ['Unreliable: NATS did not warm up.'] }
  await expect(read({ suites: [cold] })).rejects.toThrow('unreliable')
})

it('a missing metric or row is an error, so that no table keeps an outdated value', () => {
  const partial = benchResult({ figures: FIGURES.filter(({ row }) => row !== 'memberlist, LAN') })
  expect(() => withCurrentTables('README.md', PAGE, partial)).toThrow(/no metric .*memberlist/)
  const reworded = PAGE.replace('A node leaves', 'A node exits')
  expect(() => withCurrentTables('README.md', reworded, benchResult({ figures: FIGURES }))).toThrow("no row 'A node")
})
