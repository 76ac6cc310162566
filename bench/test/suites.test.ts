/** Tests the suite runner and the command line parser. */
import { expect, it } from 'vitest'
import { ProcessOwner } from '../../harness/process.ts'
import { type BenchOptions, hasTimeBudget, parseCommandLine, seedsOr } from '../lib/options.ts'
import { runSuites } from '../lib/run-suites.ts'
import type { Bench, Suite } from '../lib/suite.ts'
import { DEFAULT_SUITE, helpText, SUITE_NAMES, suitesNamed, unusedFlags } from '../suites/catalog.ts'

const CELL = { table: 't', row: 'r', column: 'c', unit: 'ms', better: 'lower' } as const

function suite(name: string, run: (bench: Bench) => Promise<void>): Suite {
  return { name, description: '', plan: () => ({ steps: 1, seconds: 60 }), run }
}

function optionsOf(...args: string[]): BenchOptions {
  const command = parseCommandLine(args, ['calls'], () => ['calls'])
  if (command.do !== 'run') throw new Error('no run')
  return command.options
}

it('a failing suite is reported and keeps its metrics, and the next suite runs', async () => {
  const failing = suite('first', async ({ record }) => {
    record({ ...CELL, value: 1 })
    throw new Error('out of luck')
  })
  const working = suite('second', async ({ record, note }) => {
    record({ ...CELL, value: 2 })
    record({ ...CELL, value: 3 })
    note('all well')
  })
  const result = await runSuites([failing, working], optionsOf(), new ProcessOwner(), new AbortController().signal)
  expect(result.misses).toEqual(['first: stopped early: out of luck'])
  expect(result.figures.map(({ suite: name, values }) => [name, values])).toEqual([
    ['first', [1]],
    ['second', [2, 3]],
  ])
  expect(result.suites.map(({ complete, notes }) => [complete, notes])).toEqual([
    [false, []],
    [true, ['all well']],
  ])
  expect(result.complete).toBe(true)
})

it.each([
  { args: [], misses: ['first: a call failed'] },
  { args: ['--check'], misses: ['first: too slow', 'first: a call failed'] },
])('a missed target counts only with --check, and a failure always counts: $args', async ({ args, misses }) => {
  const slow = suite('first', async ({ miss, missTarget }) => {
    missTarget('too slow')
    miss('a call failed')
  })
  const result = await runSuites([slow], optionsOf(...args), new ProcessOwner(), new AbortController().signal)
  expect(result.misses).toEqual(misses)
})

it('a failing scenario is reported, and the rest of its suite runs', async () => {
  const some = suite('first', async ({ attempt, record }) => {
    await attempt('kill', async () => Promise.reject(new Error('nobody died')))
    await attempt('leave', async () => record({ ...CELL, value: 1 }))
  })
  const result = await runSuites([some], optionsOf(), new ProcessOwner(), new AbortController().signal)
  expect(result).toMatchObject({ misses: ['first: kill failed: nobody died'], suites: [{ complete: true }] })
  expect(result.figures).toHaveLength(1)
})

it('an interrupted run finishes the report of its suite, returns at once and starts no other suite', async () => {
  const interruption = new AbortController()
  const endless = suite('first', async ({ record, atEnd, miss }) => {
    record({ ...CELL, value: 1 })
    atEnd(() => {
      record({ ...CELL, value: 3 })
      miss('a target that partial samples miss')
    })
    interruption.abort()
    await new Promise(() => {})
  })
  const never = suite('second', async ({ record }) => record({ ...CELL, value: 2 }))
  const result = await runSuites([endless, never], optionsOf(), new ProcessOwner(), interruption.signal)
  expect(result).toMatchObject({ complete: false, misses: [], suites: [{ name: 'first', complete: false }] })
  expect(result.figures.map(({ values }) => values)).toEqual([[1, 3]])
})

it.each([
  { args: ['nonsense'], error: "unknown suite 'nonsense'; --help lists the suites" },
  { args: ['--nodes', '101'], error: '--nodes 101 must be 3 to 100' },
  { args: ['--profile', 'moon'], error: '--profile moon must be lan, wan or local' },
  { args: ['--compare', 'a.json'], error: '--compare takes two files' },
  { args: ['--repeats', '0'], error: '--repeats 0 must be an integer of at least 1' },
])('rejects an invalid command line: $args', ({ args, error }) => {
  expect(() => parseCommandLine(args, ['calls'], () => ['calls'])).toThrow(error)
})

it('parses --quick into the quick suites with small clusters, and --compare into two files and a margin', () => {
  expect(parseCommandLine(['--quick'], ['a', 'b'], (quick) => [quick ? 'b' : 'a'])).toMatchObject({
    do: 'run',
    suites: ['b'],
    options: { quick: true, nodes: 10, repeats: 2, seed: 1 },
  })
  expect(parseCommandLine(['--compare', 'a.json', 'b.json', '--margin', '20'], [], () => [])).toEqual({
    do: 'compare',
    files: ['a.json', 'b.json'],
    margin: 0.2,
    json: false,
  })
})

function selectedBy(...args: string[]): string[] {
  const command = parseCommandLine(args, SUITE_NAMES, () => [DEFAULT_SUITE])
  if (command.do !== 'run') throw new Error('no run')
  return suitesNamed(command.suites).map(({ name }) => name)
}

it('runs only the summary by default', () => {
  expect(selectedBy()).toEqual(['summary'])
})

it('lists the suites in the help', () => {
  expect(helpText()).toMatch(/^ +mass-start /m)
})

it.each(suitesNamed(SUITE_NAMES))('the suite $name plans more steps for each higher value of --repeats', ({ plan }) => {
  for (const more of [[], ['--quick']]) {
    const stepsFor = (repeats: string): number => plan(optionsOf('--repeats', repeats, ...more)).steps
    expect(stepsFor('7')).toBeGreaterThan(stepsFor('4'))
  }
})

it('the suite peers plans eight rounds of calls by default, and two with --quick', () => {
  const stepsFor = (...args: string[]) => suitesNamed(['peers']).map(({ plan }) => plan(optionsOf(...args)).steps)
  expect(stepsFor()).toEqual(stepsFor('--repeats', '8'))
  expect(stepsFor('--quick')).toEqual(stepsFor('--repeats', '2'))
  expect(stepsFor('--only', 'host-loss')).toEqual(stepsFor('--only', 'host-loss', '--repeats', '5'))
})

it('an explicit --repeats overrides the default of a measurement and lifts the time budget', () => {
  expect(seedsOr(optionsOf('--seed', '4'), 1)).toEqual([4])
  expect(seedsOr(optionsOf('--seed', '4', '--repeats', '3'), 1)).toEqual([4, 5, 6])
  expect([[], ['--repeats', '3'], ['--patient']].map((args) => hasTimeBudget(optionsOf(...args)))).toEqual([
    true,
    false,
    false,
  ])
})

it('warns about an option that none of the selected suites uses', () => {
  expect(unusedFlags(['nodes', 'load', 'quick'], suitesNamed(['growth', 'overload']))).toEqual([
    '--nodes has no effect on overload, growth',
  ])
})

it('the options of mass-start select one event for pods, or for a shared machine', () => {
  const pods = optionsOf('--event', 'scale-up', '--quota', '250', '--discovery', 'dns').massStart
  expect(pods).toEqual({ events: ['scale-up'], speeds: [], quotas: [250], discoveries: ['dns'] })
  expect(optionsOf('--event', 'start', '--speed', '0.5').massStart).toMatchObject({ speeds: [0.5], quotas: [] })
})

it.each([
  [['--quota', '100m'], '--quota 100m must be one or more positive numbers, without a unit'],
  [['--discovery', 'mdns'], '--discovery mdns must be one or more of: address, dns'],
  [['--event', 'half leave', '--quota', '100'], 'must be one or more of: start, scale-up, pool replacement'],
])('the options %j of mass-start are rejected with the valid values', (args, error) => {
  expect(() => optionsOf(...args)).toThrow(error)
})
