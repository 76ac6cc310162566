/** The runner behind `npm run sim`. It starts the named simulation, and passes the other arguments on to it. */
import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { SIMULATIONS, type Simulation } from './simulations.ts'

const DEFAULT_NAME = 'membership'
const BUNDLE_FOLDER = join(import.meta.dirname, '../../node_modules/.cache/sim')
/** The simulations create many short-lived objects, so a larger young generation speeds them up. */
const HEAP_FLAG = '--max-semi-space-size=64'

const HELP = `Usage: npm run sim -- <name> [arguments]

${SIMULATIONS.flatMap(helpLines).join('\n')}

The default is '${DEFAULT_NAME}', which takes --seeds N. The others take one seed or a range, such as 1 300.
Most simulations print the details of a single seed. test/README.md says what each simulation checks.`

const args = process.argv.slice(2)
const hasName = args[0] !== undefined && !args[0].startsWith('-')
const wanted = hasName ? args.shift() : DEFAULT_NAME
const simulation = SIMULATIONS.find(({ name }) => name === wanted)

if (wanted === 'help' || args.includes('--help') || args.includes('-h')) {
  console.log(HELP)
} else if (simulation === undefined) {
  console.error(`There is no simulation named '${wanted}'.\n\n${HELP}`)
  process.exitCode = 2
} else {
  const child = spawn(process.execPath, [HEAP_FLAG, ...(await prepare(simulation)), ...args], { stdio: 'inherit' })
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => child.kill(signal))
  child.on('exit', (code) => process.exit(code ?? 1))
}

function helpLines({ name, summary, options = {} }: Simulation): string[] {
  const optionLines = Object.entries(options).map(([option, text]) => `      ${option.padEnd(24)}${text}`)
  return [`  ${name.padEnd(12)}${summary}`, ...optionLines]
}

/** Bundles the simulation unless it runs from source, and returns the arguments with which Node.js starts it. */
async function prepare({ name, file, runsFromSource }: Simulation): Promise<string[]> {
  const source = join(import.meta.dirname, file)
  if (runsFromSource) return [source]
  const { build } = await import('tsup')
  await build({
    config: false,
    entry: { [name]: source },
    outDir: BUNDLE_FOLDER,
    outExtension: () => ({ js: '.mjs' }),
    format: ['esm'],
    target: 'node26',
    silent: true,
  })
  return [join(BUNDLE_FOLDER, `${name}.mjs`)]
}
