/**
 * The commands of `shoal` and their options, as its help shows them. Everything else is in the file of each command; those
 * that call nodes load it when they run, which spares the others half of their time.
 */
import { type CAC, cac } from 'cac'
import { systemClock } from '../base/clock.js'
import type { Environment } from '../node/environment.js'
import { VERSION } from '../node/version.js'
import { makeCall, parseCall, parseValue } from './call.js'
import { Complaint } from './complaint.js'
import { showMembers, showServices } from './listings.js'
import { Observer } from './observer.js'
import type { Screen } from './screen.js'
import { type GivenOptions, resolveSettings, type Settings, textOf, typed } from './settings.js'
import { watch } from './watch.js'

const ENVIRONMENT = `  SHOAL_SEEDS, SHOAL_CLUSTER  instead of --seed and --cluster
  SHOAL_KEYS                  the keys of the cluster, with commas between them`
const EXIT = '  0 good, 1 the answer is bad, 2 wrong use, 3 no seed answered'

/** Carries out one command line. Throws a Complaint if it is wrong, or if the answer is bad. */
export async function runCommand(words: readonly string[], env: Environment, screen: Screen): Promise<void> {
  const cli = cac('shoal')
  defineOptions(cli)
  defineCommands(cli, { words, env, screen })
  cli.help((sections) => [
    ...sections.filter(({ title }) => title?.startsWith('For more info') !== true),
    { title: 'Environment', body: ENVIRONMENT },
    { title: 'Exit code', body: EXIT },
  ])
  cli.version(VERSION)
  try {
    cli.parse(['', 'shoal', ...words], { run: false })
    if (cli.matchedCommand === undefined) {
      const [unknown] = cli.args
      if (cli.options['help'] === true || cli.options['version'] === true) return
      if (unknown !== undefined) throw new Complaint('usage', `there is no command '${unknown}'`)
      cli.outputHelp()
      throw new Complaint('usage', 'which command?')
    }
    await cli.runMatchedCommand()
  } catch (error) {
    if (error instanceof Error && error.name === 'CACError')
      throw new Complaint('usage', `${error.message}; shoal ${cli.matchedCommandName ?? ''} --help shows what there is`)
    throw error
  }
}

function defineOptions(cli: CAC): void {
  cli
    .option('--seed <host:port>', 'A node to ask, or several with commas; default 127.0.0.1:7946')
    .option('--cluster <name>', 'The option cluster of the nodes')
    .option('--json', 'JSON instead of tables; one object a line for what goes on')
    .option('--timeout <seconds>', 'For each answer; default 3')
    .option('--name <name>', 'What the hook authorize gets as the name of the caller')
    .option('--cert <file>', 'Certificate, for a cluster with rpc.tls; its name must be --name')
    .option('--cert-key <file>', 'Its key')
    .option('--ca <file>', 'The authorities of the cluster')
}

interface CommandLine {
  readonly words: readonly string[]
  readonly env: Environment
  readonly screen: Screen
}

function defineCommands(cli: CAC, { words, env, screen }: CommandLine): void {
  const settingsOf = (given: GivenOptions): Settings => resolveSettings(given, words, env)
  const observed = async (
    given: GivenOptions,
    use: (observer: Observer, settings: Settings) => unknown,
  ): Promise<void> => {
    const settings = settingsOf(given)
    const observer = await Observer.reach(settings)
    try {
      await use(observer, settings)
    } finally {
      await observer.close()
    }
  }
  const now = systemClock.wallMs
  cli
    .command('members', 'The nodes and their states')
    .option('--state <state>', 'Only those in this state; may be repeated')
    .option('--tag <name=value>', 'Only those with this tag; may be repeated')
    .action((given: GivenOptions) => {
      const filter = { states: typed('state', words), tags: typed('tag', words) }
      return observed(given, (observer, { json }) => showMembers(observer, screen, { json, now: now(), ...filter }))
    })
  cli
    .command('services [name]', 'Who provides what')
    .action((name: string | undefined, given: GivenOptions) =>
      observed(given, (observer, { json }) => showServices(observer, screen, { json, now: now(), name })),
    )
  cli
    .command('call <service.method> [...args]', 'Calls a method; each argument is a JSON value')
    .option('--node <name>', 'Only on this node')
    .example(`  $ shoal call users.get '"42"'`)
    .example('  $ shoal call stock.add -- -5')
    .action((target: string, values: readonly unknown[], given: GivenOptions) => {
      const call = parseCall(target, [...values.map(String), ...(given['--'] as string[])])
      const node = textOf('node', given, words)
      return observed(given, (observer, { timeoutMs }) =>
        makeCall(observer, screen, { ...call, node, timeoutMs: given['timeout'] === undefined ? 30_000 : timeoutMs }),
      )
    })
  cli
    .command('publish <event> [data]', 'Publishes an event; its data are a JSON value')
    .example(`  $ shoal publish orders.placed '{"id":"42"}'`)
    .action(async (event: string, data: unknown, given: GivenOptions) => {
      const value = data === undefined ? undefined : parseValue(String(data))
      const { publishEvent } = await import('./events.js')
      return observed(given, (observer, settings) => {
        const handledMs = given['timeout'] === undefined ? 30_000 : settings.timeoutMs
        return publishEvent(observer, screen, { ...settings, event, data: value, handledMs })
      })
    })
  cli
    .command('listen <pattern>', 'A line for each event; * is one part of a name, ** any number')
    .example(`  $ shoal listen 'orders.*'`)
    .action(async (pattern: string, given: GivenOptions) => {
      const { listen } = await import('./events.js')
      return observed(given, (observer, settings) => listen(observer, screen, { ...settings, pattern }))
    })
  cli.command('runs', 'What shoal/once ran last, and where').action(async (given: GivenOptions) => {
    const { showRuns } = await import('./runs.js')
    return observed(given, (observer, settings) => showRuns(observer, screen, { ...settings, now: now() }))
  })
  cli
    .command('watch', 'A line for each change of a node or service')
    .action((given: GivenOptions) => observed(given, (observer, { json }) => watch(observer, screen, json)))
  cli.command('top', 'Calls, latency and event loop of each node').action(async (given: GivenOptions) => {
    const { top } = await import('./top.js')
    return observed(given, (observer, { json }) => top(observer, screen, json))
  })
  cli.command('ui', 'All of this live, on a page for your browser').action(async (given: GivenOptions) => {
    const { ui } = await import('./ui.js')
    return observed(given, (observer, { cluster }) => ui(observer, screen, cluster))
  })
  cli
    .command('bench', 'How long calls take from here to each node; runs no code of yours')
    .option('--calls <count>', 'To each node; default 200')
    .action(async (given: GivenOptions) => {
      const calls = countOf(given['calls'])
      const { bench } = await import('./bench.js')
      return observed(given, (observer, { json, timeoutMs }) => bench(observer, screen, { json, timeoutMs, calls }))
    })
  cli.command('doctor', 'What is wrong, and the way out').action(async (given: GivenOptions) => {
    const settings = settingsOf(given)
    const { examineCluster } = await import('./doctor.js')
    return examineCluster(settings, screen)
  })
  cli
    .command('up [file]', 'Runs the processes of a Procfile on this machine, as one cluster')
    .action(async (file: string | undefined, given: GivenOptions) => {
      const settings = settingsOf(given)
      const { up } = await import('./up.js')
      return up({ file, cluster: settings.cluster, env }, screen)
    })
}

function countOf(value: unknown = 200): number {
  if (typeof value === 'number' && Number.isInteger(value) && value >= 1 && value <= 100_000) return value
  throw new Complaint('usage', '--calls is a whole number from 1 to 100000')
}
