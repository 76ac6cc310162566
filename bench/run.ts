/**
 * The entry point of `npm run bench`. It runs suites, measures a running cluster, compares two results, compares the
 * working tree with a release, or updates the results in the docs.
 *
 * The exit code is 0 on success, 2 for a usage error, and 130 after an interrupt. It is 1 after a failure, a regression
 * in a comparison, or a missed target with `--check`. An interrupted run still saves what it has measured.
 */

import { ProcessOwner, removeStaleFolders } from '../harness/process.ts'
import { runProcess } from '../src/cli/run-process.ts'
import { type BenchOptions, type Command, parseCommandLine } from './lib/options.ts'
import { publishResult, readFinalResult, readResult, writeDocsCharts, writeResult } from './lib/output.ts'
import { runSuites } from './lib/run-suites.ts'
import type { Suite } from './lib/suite.ts'
import { runRegressions } from './regressions/command.ts'
import { COMPARE_DEFAULTS, compareResults, renderComparison } from './report/compare.ts'
import { renderTerminal } from './report/terminal.ts'
import { DEFAULT_SUITE, helpText, SUITE_NAMES, suitesNamed, unusedFlags } from './suites/catalog.ts'
import { probeSuite } from './suites/probe.ts'

const REPEATED_SIGNAL_MS = 1_000

async function main(args: readonly string[]): Promise<number> {
  if (args[0] === 'regressions') return regressions(args.slice(1))
  const command = parseCommandLine(args, SUITE_NAMES, () => [DEFAULT_SUITE])
  if (command.do === 'run') removeClusterVariables()
  switch (command.do) {
    case 'help':
      return print(helpText(), 0)
    case 'compare':
      return compare(command)
    case 'charts': {
      const written = await writeDocsCharts(await Promise.all(command.files.map(readFinalResult)))
      return print(`Written: ${written.join(' ')}`, 0)
    }
    case 'publish':
      return print(`Written: ${(await publishResult(await readFinalResult(command.file))).join(' ')}`, 0)
    case 'load':
      await runProcess(command.words)
      return print('', Number(process.exitCode ?? 0))
    case 'probe':
    case 'run': {
      const suites = command.do === 'probe' ? [probeSuite(command.settings)] : suitesNamed(command.suites)
      for (const warning of unusedFlags(command.flags, suites)) process.stderr.write(`Warning: ${warning}\n`)
      return run(suites, command.options, command.json)
    }
  }
}

/** Exported `SHOAL_*` variables describe the user's own cluster, so a cluster that a benchmark starts must ignore them. */
function removeClusterVariables(): void {
  for (const name of Object.keys(process.env)) if (name.startsWith('SHOAL_')) delete process.env[name]
}

async function run(suites: readonly Suite[], options: BenchOptions, asJson: boolean): Promise<number> {
  removeStaleFolders()
  const owner = new ProcessOwner()
  const interruption = new AbortController()
  let interruptedAt = Number.POSITIVE_INFINITY
  const interrupt = (): void => {
    // One Ctrl-C can arrive several times, because the terminal signals the process group and npm forwards the
    // signal. Only a later signal forces an immediate exit.
    if (performance.now() - interruptedAt > REPEATED_SIGNAL_MS) process.exit(130)
    interruptedAt = Math.min(interruptedAt, performance.now())
    interruption.abort()
  }
  process.on('exit', () => owner.release())
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, interrupt)
  const result = await runSuites(suites, options, owner, interruption.signal)
  owner.release()
  const files = await writeResult(result)
  const text = asJson ? JSON.stringify(result) : `${renderTerminal(result)}\nWritten: ${files.join('\n         ')}`
  const failed = result.misses.length > 0 ? 1 : 0
  return print(text, interruption.signal.aborted ? 130 : failed)
}

async function regressions(args: readonly string[]): Promise<number> {
  removeClusterVariables()
  removeStaleFolders()
  const owner = new ProcessOwner()
  process.on('exit', () => owner.release())
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => process.exit(130))
  const { text, code } = await runRegressions(args, owner)
  return print(text, code)
}

async function compare({ files, margin, json }: Command & { readonly do: 'compare' }): Promise<number> {
  const [before, after] = [await readResult(files[0]), await readResult(files[1])]
  const options = { ...COMPARE_DEFAULTS, margin }
  const comparisons = compareResults(before, after, options)
  const text = json ? JSON.stringify({ options, comparisons }) : renderComparison(before, after, options)
  return print(text, comparisons.some(({ verdict }) => verdict === 'regression') ? 1 : 0)
}

function print(text: string, code: number): Promise<number> {
  return new Promise((resolve) => process.stdout.write(`${text}\n`, () => resolve(code)))
}

main(process.argv.slice(2)).then(
  (code) => process.exit(code), // An interrupted suite may still have pending work.
  (error: unknown) => {
    process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`)
    process.exit(2)
  },
)
