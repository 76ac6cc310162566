/**
 * The entry point of `npm run bench`. It runs suites, compares two results, or measures a running cluster.
 *
 * The exit code is 0 on success, 1 if a check failed or a comparison found a regression, 2 for a usage error, and 130
 * after an interrupt. An interrupted run still saves what it has measured.
 */

import { ProcessOwner, removeStaleFolders } from '../harness/process.js'
import { type BenchOptions, type Command, OPTIONS_HELP, parseCommandLine } from './lib/options.js'
import { readResult, writeResult } from './lib/output.js'
import { runSuites } from './lib/run-suites.js'
import type { Suite } from './lib/suite.js'
import { COMPARE_DEFAULTS, compareResults, renderComparison } from './report/compare.js'
import { renderTerminal } from './report/terminal.js'
import { balanceSuite } from './suites/balance.js'
import { callsSuite } from './suites/calls.js'
import { convergenceSuite } from './suites/convergence.js'
import { eventsSuite } from './suites/events.js'
import { floodSuite } from './suites/flood.js'
import { gatewaySuite } from './suites/gateway.js'
import { growthSuite, scaleSuite } from './suites/growth.js'
import { lifeguardSuite } from './suites/lifeguard.js'
import { massStartSuite } from './suites/mass-start.js'
import { overloadSuite } from './suites/overload.js'
import { peersSuite } from './suites/peers.js'
import { probeSuite } from './suites/probe.js'
import { registrySuite } from './suites/registry.js'
import { restartsSuite } from './suites/restarts.js'
import { simSuite } from './suites/sim.js'
import { socketIoSuite } from './suites/socket-io.js'
import { startsSuite } from './suites/starts.js'
import { stopsSuite } from './suites/stops.js'

const REPEATED_SIGNAL_MS = 1_000
const STANDARD: readonly Suite[] = [convergenceSuite, callsSuite, growthSuite, lifeguardSuite]
const QUICK: readonly Suite[] = [convergenceSuite, callsSuite, growthSuite]
const SUITES: readonly Suite[] = [
  ...STANDARD,
  peersSuite,
  balanceSuite,
  overloadSuite,
  massStartSuite,
  startsSuite,
  scaleSuite,
  registrySuite,
  simSuite,
  floodSuite,
  stopsSuite,
  eventsSuite,
  restartsSuite,
  gatewaySuite,
  socketIoSuite,
]

function namesOf({ name, alias }: Suite): string[] {
  return alias === undefined ? [name] : [alias, name]
}

function help(): string {
  const list = SUITES.map((suite) => `  ${namesOf(suite).join(', ').padEnd(17)}  ${suite.description}`).join('\n')
  const names = (suites: readonly Suite[]): string => suites.map(({ name }) => name).join(', ')
  return `npm run bench -- [suite ...] [options]\n${list}\n  default suites: ${names(STANDARD)}; with --quick: ${names(QUICK)}\n\n${OPTIONS_HELP}`
}

async function main(args: readonly string[]): Promise<number> {
  const command = parse(args)
  switch (command.do) {
    case 'help':
      return print(help(), 0)
    case 'compare':
      return compare(command)
    case 'probe':
      return run(
        [probeSuite(command)],
        optionsFor(['--profile', command.profile, '--repeats', `${command.repeats}`]),
        command.json,
      )
    case 'run': {
      const suites = SUITES.filter((suite) => namesOf(suite).some((name) => command.suites.includes(name)))
      return run(suites, command.options, command.json)
    }
  }
}

function parse(args: readonly string[]): Command {
  const names = (suites: readonly Suite[]): string[] => suites.map(({ name }) => name)
  const standard = (quick: boolean): string[] => names(quick ? QUICK : STANDARD)
  return parseCommandLine(args, SUITES.flatMap(namesOf), standard)
}

/** Builds the general options for a suite that parses its own command line. */
function optionsFor(args: readonly string[]): BenchOptions {
  const command = parse(args)
  if (command.do !== 'run') throw new Error('these arguments do not describe a run')
  return command.options
}

async function run(suites: readonly Suite[], options: BenchOptions, asJson: boolean): Promise<number> {
  removeStaleFolders()
  const owner = new ProcessOwner()
  const interruption = new AbortController()
  let interruptedAt = Number.POSITIVE_INFINITY
  const interrupt = (): void => {
    // One Ctrl-C can arrive several times, because the terminal signals the process group and npm and tsx forward the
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
  const text = asJson ? JSON.stringify(result) : `${renderTerminal(result)}\nWritten: ${files.join(' ')}`
  const failed = result.misses.length > 0 ? 1 : 0
  return print(text, interruption.signal.aborted ? 130 : failed)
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
