/** Tests the committed copy of a result, and how its values reach the tables of the docs. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { readFinalResult } from '../lib/output.js'
import { withCurrentTables } from '../report/docs-tables.js'
import { publishedJson } from '../report/published.js'
import { type Metric, parseResult, type Result } from '../report/result.js'
import { benchResult } from './sample-result.js'

const COLUMNS = ['64 in flight', 'one at a time, median', 'one at a time, p99']
const CALLS = ['shoal', 'Moleculer', 'NATS', 'grpc-js', 'HTTP'].flatMap((row, i) =>
  COLUMNS.map((column, j): Metric => {
    const values = [1, (1_234.5678 * (i + 1)) / 10 ** j, 99_999]
    return { suite: 'peers', table: 'Production profile', row, column, unit: '', better: 'lower', values }
  }),
)
const MEMBER_PEERS = ['shoal, lan', 'swim-js, probe each 100 ms', 'swim-js, probe each 1 s', 'memberlist, LAN']
const CONVERGENCE = MEMBER_PEERS.flatMap((row, i) =>
  ['join', 'leave', 'kill'].map((column): Metric => {
    return { suite: 'peers', table: 'Time until all 30 know', row, column, unit: 'ms', better: 'lower', values: [i] }
  }),
)
const RATIOS = ['Moleculer', 'NATS', 'grpc-js', 'HTTP'].map((name, i): Metric => {
  const row = `Production profile: 64 in flight, against ${name}`
  return { suite: 'peers', table: 'Ratios', row, column: 'ratio', unit: '', better: 'higher', values: [i + 2] }
})
const FIGURES = [...CALLS, ...RATIOS, ...CONVERGENCE]
const PAGE = `| Production profile | shoal | NATS | Moleculer | HTTP (undici) | grpc-js |
|---|--:|--:|--:|--:|--:|
| Calls per second, 64 in flight | 0 | 0 | 0 | 0 | 0 |
| shoal's throughput relative to each system, round by round | 1 | 0 | 0 | 0 | 0 |
| Median latency, one call at a time (µs) | 0 | 0 | 0 | 0 | 0 |
| p99 latency (µs) | 0 | 0 | 0 | 0 | 0 |

| Convergence of 30 processes | shoal | memberlist | swim-js, 1 s probes | swim-js, 100 ms probes |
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

it("the README's tables get the rounded median of each peer in that peer's column", () => {
  const lines = withCurrentTables('README.md', PAGE, benchResult({ figures: FIGURES })).split('\n')
  expect(lines.slice(2, 7)).toEqual([
    '| Calls per second, 64 in flight | 1,230 | 3,700 | 2,470 | 6,170 | 4,940 |',
    "| shoal's throughput relative to each system, round by round | 1 | 3.00 | 2.00 | 5.00 | 4.00 |",
    '| Median latency, one call at a time (µs) | 123 | 370 | 247 | 617 | 494 |',
    '| p99 latency (µs) | 12 | 37 | 25 | 62 | 49 |',
    '',
  ])
  expect(lines).toContain('| A node joins (ms) | 0 | 3 | 2 | 1 |')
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
  const partial = benchResult({ figures: FIGURES.filter(({ row }) => row !== 'NATS') })
  expect(() => withCurrentTables('README.md', PAGE, partial)).toThrow(/no metric .*NATS/)
  const reworded = PAGE.replace('p99 latency', 'Tail latency')
  expect(() => withCurrentTables('README.md', reworded, benchResult({ figures: FIGURES }))).toThrow("no row 'p99")
})
