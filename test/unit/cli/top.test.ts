/** Tests the table that the `top` command renders. */
import { expect, it } from 'vitest'
import { renderTable } from '../../../src/cli/commands/top.ts'
import type { NodeRow } from '../../../src/cli/stats-board.ts'
import { widthOf } from '../../../src/cli/text.ts'
import { rowNamed, STATS } from '../../support/cli/cli-fixtures.ts'

const ALL = Number.POSITIVE_INFINITY
const textsOf = (rows: readonly NodeRow[], columns = 80, height = ALL): string[] =>
  renderTable(rows, columns, height).map(({ text }) => text)
const cellsOf = (line = ''): string[] => line.split(/ +/)

it('fits the table to the terminal, with problems first and then the busiest nodes', () => {
  const rows = Array.from({ length: 60 }, (_, at) =>
    rowNamed(`shop-api-7d9f8c-long-name-${at}`, { callsPerSecond: at }),
  )
  const lines = textsOf([...rows, rowNamed('ill', {}, 'suspect')], 80, 22)
  expect(lines).toHaveLength(22)
  expect(lines[0]).toBe('NODE                STATE   CALLS/S P99ms REFUSED LAGms FAIL% MADE/S MFAIL% MEM%')
  expect(lines[1]).toMatch(/^ill +suspect/)
  expect(lines[2]).toBe('shop-api-…g-name-59 alive        59  12.3       0     2     0      0      0   30')
  expect(lines.at(-1)).toBe('and 41 more with fewer calls')
})

it('never truncates or misaligns a number, for any terminal width and for wide names', () => {
  const rows = [
    rowNamed('注文'.repeat(20), { p99Ms: 250_000 }),
    rowNamed('b', { callsPerSecond: 435_000, memoryUsed: 1 }),
  ]
  for (let columns = 40; columns <= 160; columns++) {
    const lines = textsOf(rows, columns)
    expect(new Set(lines.map(widthOf)).size).toBe(1)
    expect(lines.filter((line) => widthOf(line) > columns || line.endsWith('…'))).toEqual([])
    expect(lines[0]).toMatch(/CALLS\/S.*P99ms.*FAIL%/)
  }
})

it('lists live nodes before 300 dead nodes', () => {
  const dead = Array.from({ length: 300 }, (_, at) => rowNamed(`job-${at}`, {}, 'dead'))
  const lines = textsOf([...dead, rowNamed('web-1', { callsPerSecond: 0 })], 80, 22)
  expect(lines.slice(1, 3).map((line) => cellsOf(line)[1])).toEqual(['alive', 'dead'])
  expect(lines.at(-1)).toBe('and 281 dead')
})

it('labels each problem, and ranks a failing callee before its callers', () => {
  const lines = renderTable(
    [
      rowNamed('well', { callsPerSecond: 9_000 }),
      rowNamed('tight', { memoryUsed: 0.85 }),
      rowNamed('caller', { madePerSecond: 900, madeFailedPerSecond: 300 }),
      rowNamed('hot', { loopBusy: 0.95, callsPerSecond: 10 }),
      rowNamed('callee', { failedPerSecond: 33 }),
    ],
    80,
    ALL,
  ).slice(1)
  expect(lines.map(({ text, style }) => [...cellsOf(text).slice(0, 2), style].join(' ').trim())).toEqual([
    ...['callee failing red', 'hot busy red', 'caller errors red', 'tight memory yellow', 'well alive'],
  ])
})

it('shows a stall for ten seconds', () => {
  const after = (ageMs: number): string | undefined => {
    const stall = { ageMs, spanMs: 2_000, stats: { ...STATS, loopLagMs: 1_500 } }
    const samples = [stall, { ageMs: 0, spanMs: 1_000, stats: STATS }]
    return cellsOf(textsOf([{ ...rowNamed('api'), samples }])[1])[1]
  }
  expect([after(9_000), after(11_000)]).toEqual(['stalls', 'alive'])
})

it('adds the failed streams to the failed outgoing calls', () => {
  const web = rowNamed('web', { madePerSecond: 200, madeFailedPerSecond: 50, madeStreamsFailedPerSecond: 30 })
  const [header, row] = textsOf([web], ALL).map(cellsOf)
  expect(row?.[header!.indexOf('MFAIL%')]).toBe('40')
})

it('prints all columns and the plain state for scripts', () => {
  const web = rowNamed('web', { callsPerSecond: 0, madePerSecond: 200, madeFailedPerSecond: 50, madeP99Ms: 40 })
  const lines = textsOf([web], ALL)
  expect(lines.map((line) => cellsOf(line).join(' '))).toEqual([
    'NODE STATE CALLS/S P50ms P99ms RUNNING REFUSED LAGms FAIL% MADE/S MFAIL% MP99ms BUSY% MEMmb MEM%',
    'web alive 0 0.50 12.3 3 0 2 0 200 25 40 20 200 30',
  ])
})
