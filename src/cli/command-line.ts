/**
 * Defines the commands and options of `shoal` and dispatches a command line. Each command is implemented in
 * `commands/`. Commands that make RPC calls are imported lazily, which halves the run time of the other commands.
 */
import { type CAC, type Command, cac } from 'cac'
import { systemClock } from '../base/clock.js'
import type { ClusterClient } from '../client/cluster-client.js'
import { type Environment, listFrom } from '../node/options/environment.js'
import { unknownVariables } from '../node/options/known-variables.js'
import { VERSION } from '../node/version.js'
import { CliError } from './cli-error.js'
import { showMembers } from './commands/members.js'
import { connectClient } from './connect-client.js'
import type { Context } from './control-client.js'
import { withEnvFiles } from './env-file.js'
import type { Screen } from './screen.js'
import {
  flagOption,
  type ParsedOptions,
  parseTimeout,
  rawOption,
  rawValues,
  resolveSettings,
  type Settings,
  sameNameWarning,
  suggestFor,
} from './settings.js'
import { decodeEscapes, quoteJson } from './suggestion.js'
import { sanitize } from './text.js'

const ENVIRONMENT_HELP = `  SHOAL_SEEDS, SHOAL_CLUSTER  Defaults for --seed and --cluster
  SHOAL_KEYS                  The encryption keys of the cluster, separated by commas
  SHOAL_KEYS_FILE             A file that holds these keys
  SHOAL_NEW_KEY               The new key for keys rotate
  SHOAL_OPERATOR_TOKENS       The first token is sent by drain, resume, forget and keys rotate
  SHOAL_CERT, SHOAL_CERT_KEY  Defaults for --cert and --cert-key (a file path or PEM text)
  SHOAL_CA, SHOAL_CERT_NAME   Defaults for --ca and --name
  SHOAL_TLS_VERIFY_NAME       Set to false if certificates do not name their nodes, as with SPIFFE
  SHOAL_TLS_CRL_FILE          A file that holds certificate revocation lists
  SHOAL_HEADERS               Headers as for --header, one per line (use this for tokens)`
const EXIT_CODE_HELP = '  0 success, 1 the command failed or found a problem, 2 usage error, 3 no seed answered'
const CERTIFICATE_ADVICE =
  'this command needs its own certificate: pass --cert, --cert-key and --ca, and the name in that certificate as --name; for a SPIFFE ID, set SHOAL_TLS_VERIFY_NAME=false'

/** Runs one command line. Throws a CliError for a usage error or a failed command. */
export async function runCommand(words: readonly string[], env: Environment, screen: Screen): Promise<void> {
  const argv = withAliases(words.map(decodeEscapes))
  const cli = cac('shoal')
  defineOptions(cli)
  const invocation = createInvocation(argv, env, screen)
  defineCommands(cli, invocation)
  defineOperationalCommands(cli, invocation)
  cli.help((sections) => [
    ...sections.filter(({ title }) => title?.startsWith('For more info') !== true),
    { title: 'Environment', body: ENVIRONMENT_HELP },
    { title: 'Exit code', body: EXIT_CODE_HELP },
  ])
  cli.version(VERSION)
  if (argv[0] === '__complete') return completeWords(cli, argv.slice(1), invocation)
  try {
    cli.parse(['', 'shoal', ...withFlagValues(cli, argv)], { run: false })
    if (cli.matchedCommand === undefined) {
      const [unknown] = cli.args
      if (cli.options['help'] === true || cli.options['version'] === true) return
      if (unknown !== undefined)
        throw new CliError('usage', `unknown command '${unknown}'; to list the commands, run: npx shoal --help`)
      cli.outputHelp()
      throw new CliError('usage', 'no command was given')
    }
    // Arguments that start with a dash, such as negative numbers, follow `--`.
    cli.args = [...cli.args, ...cli.options['--']]
    if (changesNodes(cli)) screen.beginChange?.()
    await cli.runMatchedCommand()
  } catch (error) {
    if (error instanceof Error && error.name === 'CACError' && error.message.includes('`--envFile`'))
      throw new CliError('usage', 'the flag --env-file belongs to Node.js: write --env instead')
    if (error instanceof Error && error.name === 'CACError')
      throw new CliError(
        'usage',
        `${redactKeys(error.message, cli)}; for usage, run: npx shoal ${cli.matchedCommandName ?? ''} --help`,
      )
    if (error instanceof Error && 'nameMismatch' in error)
      throw new CliError('usage', `${error.nameMismatch}; ${CERTIFICATE_ADVICE}`)
    throw error
  }
}

function changesNodes({ matchedCommandName: name = '', args }: CAC): boolean {
  return ['drain', 'resume', 'forget'].includes(name) || (name === 'keys' && args[0] === 'rotate')
}

/** Rewrites `--seeds` to `--seed`. */
function withAliases(argv: readonly string[]): string[] {
  const end = argv.includes('--') ? argv.indexOf('--') : argv.length
  return argv.map((word, index) => (index < end ? word.replace(/^--seeds(?==|$)/, '--seed') : word))
}

/**
 * Rewrites `--flag` to `--flag=true`. Otherwise the parser consumes the next argument as the flag's value and hands it
 * back as a number, so that `--json 007` would yield the argument 7.
 */
function withFlagValues(cli: CAC, argv: readonly string[]): string[] {
  const options = [cli.globalCommand, ...cli.commands].flatMap((command) => command.options)
  const flags = options.filter(({ isBoolean }) => isBoolean).map(({ rawName }) => rawName)
  const end = argv.includes('--') ? argv.indexOf('--') : argv.length
  return argv.map((word, index) => {
    if (index >= end || !flags.includes(word)) return word
    const next = argv[index + 1]
    if (next !== 'true' && next !== 'false') return `${word}=true`
    throw new CliError(
      'usage',
      `${word} ${next} is ambiguous: write ${word}=${next}, or put the argument before ${word}`,
    )
  })
}

/**
 * Replaces a parser error that would echo an extra argument of `keys`, because that argument is probably a secret key.
 * Errors of cac have no code, so the message is compared.
 */
function redactKeys(message: string, { matchedCommandName }: CAC): string {
  const isKey = matchedCommandName === 'keys' && message.startsWith('Unused args')
  return isKey ? 'keys come from SHOAL_KEYS and SHOAL_NEW_KEY, never from arguments' : message
}

async function completeWords(cli: CAC, argv: readonly string[], { env, screen }: Invocation): Promise<void> {
  const { complete } = await import('./commands/completion.js')
  const parsed = { seed: rawValues('seed', argv)[0], cluster: rawValues('cluster', argv)[0], timeout: 1 }
  // If the cluster is unreachable, completion offers no node or service names.
  const connect = async (): Promise<ClusterClient | undefined> =>
    connectClient(resolveSettings(parsed, argv, env())).catch(() => undefined)
  for (const word of await complete(cli, argv, connect)) screen.print(word)
}

function defineOptions(cli: CAC): void {
  cli
    .option(
      '--seed <host:port>',
      'Gossip address of a node, or a comma-separated list (also --seeds); default 127.0.0.1:7946',
    )
    .option('--cluster <name>', 'Name of the cluster, as in the cluster option of its nodes')
    .option('--json', 'Output JSON (NDJSON for streaming commands)')
    .option(
      '--timeout <seconds>',
      'Timeout for each request; default 3, 30 for call, publish and drain, 60 for wait, and that of the method for a load test',
    )
    .option('--name <name>', 'Caller name that the authorize hook receives')
    .option('--cert <file>', 'Client certificate for a cluster that uses rpc.tls; must be issued for --name')
    .option('--cert-key <file>', 'Private key of the client certificate')
    .option('--ca <file>', 'CA certificates of the cluster')
    .option('--header <name=value>', 'Header to send with every call; may be repeated')
    .option('--env <file>', 'Read environment variables from a file such as .env; may be repeated')
}

type ClientCommand = (client: ClusterClient, settings: Settings) => unknown

interface Invocation {
  readonly argv: readonly string[]
  /**
   * The environment, merged with the `--env` files, or else with `defaultFile`. Each file is read only once, because it
   * may be a pipe.
   */
  readonly env: (defaultFile?: string) => Environment
  readonly screen: Screen
  readonly settingsOf: (parsed: ParsedOptions) => Settings
  readonly withClient: (parsed: ParsedOptions, use: ClientCommand) => Promise<void>
}

function createInvocation(argv: readonly string[], processEnv: Environment, screen: Screen): Invocation {
  let mergedEnv: Environment | undefined
  const env = (defaultFile?: string): Environment => {
    if (mergedEnv !== undefined) return mergedEnv
    const warn = (message: string): void => screen.note(sanitize(`warning: ${message}`))
    const files = rawValues('env', argv)
    if (files.length === 0 && defaultFile !== undefined) {
      files.push(defaultFile)
      screen.note(sanitize(`Reading variables from ${defaultFile}`))
    }
    mergedEnv = withEnvFiles(processEnv, files, warn)
    for (const message of unknownVariables(mergedEnv)) warn(message)
    return mergedEnv
  }
  const settingsOf = (parsed: ParsedOptions): Settings => {
    const settings = resolveSettings(parsed, argv, env())
    // After an interrupted key rotation, some nodes already encrypt their replies with the new key.
    return { ...settings, keys: settings.keys?.concat(listFrom(env(), 'SHOAL_NEW_KEY') ?? []) }
  }
  const withClient: Invocation['withClient'] = async (parsed, use) => {
    const settings = settingsOf(parsed)
    const client = await connectClient(settings)
    const warning = sameNameWarning(settings, client.live)
    if (warning !== undefined) screen.note(warning)
    try {
      await use(client, settings)
    } catch (error) {
      if (error instanceof CliError && settings.tls === undefined && env()['SHOAL_TLS_CERT_FILE'])
        screen.note(`to call nodes that use mTLS, ${CERTIFICATE_ADVICE}`)
      throw error
    } finally {
      await client.close()
    }
  }
  return { argv, env, screen, settingsOf, withClient }
}

function defineCommands(cli: CAC, { argv, env, screen, settingsOf, withClient }: Invocation): void {
  const now = systemClock.wallMs
  const filter = { states: rawValues('state', argv), tags: rawValues('tag', argv) }
  const commandWithFilter = (name: string, description: string): Command =>
    cli
      .command(name, description)
      .option('--state <state>', 'Show only nodes in this state; may be repeated')
      .option('--tag <name=value>', 'Show only nodes with this tag; may be repeated')
  commandWithFilter('members', 'List the nodes and their states').action((parsed: ParsedOptions) =>
    withClient(parsed, (client, { json }) => showMembers(client, screen, { json, now: now(), ...filter })),
  )
  cli
    .command('services [name]', 'List the service instances, their methods and the consumer groups')
    .action(async (name: string | undefined, parsed: ParsedOptions) => {
      const { showServices } = await import('./commands/services.js')
      return withClient(parsed, (client, { json }) => showServices(client, screen, { json, now: now(), name }))
    })
  cli
    .command('call <service.method> [...args]', 'Call a method; each argument is a JSON value')
    .option('--node <name>', 'Send the call to this node')
    .option('--routing-key <text>', 'Send the call to the instance that serves this affinity key')
    .option('--via <host:port>', 'Call the node behind this forwarded RPC address, without using seeds')
    .example(`  npx shoal call users.get ${quoteJson('"42"', process.platform)}`)
    .example('  npx shoal call stock.add "--" -5')
    .action(async (target: string, values: readonly unknown[], parsed: ParsedOptions) => {
      const { makeCall, parseCall } = await import('./commands/call.js')
      const call = parseCall(target, values.map(String))
      const node = rawOption('node', parsed, argv)
      if (node === undefined && parsed['node'] !== undefined)
        throw new CliError('usage', '--node is empty: name a node, or remove --node')
      const key = rawOption('routingKey', parsed, argv) ?? rawValues('routingKey', argv)[0] // A key may be blank.
      return withClient(parsed, (client, settings) => {
        const timeoutMs = parsed['timeout'] === undefined ? 30_000 : settings.timeoutMs
        return makeCall(client, screen, { ...call, node, key, timeoutMs, json: settings.json })
      })
    })
  cli
    .command('publish <event> [data]', 'Publish an event; the data is a JSON value')
    .example(`  npx shoal publish orders.placed ${quoteJson('{"id":"42"}', process.platform)}`)
    .action(async (event: string, data: unknown, parsed: ParsedOptions) => {
      const { parseValue } = await import('./commands/call.js')
      const value = data === undefined ? undefined : parseValue(String(data))
      const { publishEvent } = await import('./commands/publish.js')
      return withClient(parsed, (client, settings) => {
        const handledMs = parsed['timeout'] === undefined ? 30_000 : settings.timeoutMs
        return publishEvent(client, screen, { ...settings, event, data: value, handledMs })
      })
    })
  cli
    .command('listen <pattern>', 'Print matching events; * matches one part of a name, ** one or more')
    .example('  npx shoal listen "orders.*"')
    .action(async (pattern: string, parsed: ParsedOptions) => {
      const { listen } = await import('./commands/listen.js')
      return withClient(parsed, (client, settings) => listen(client, screen, { ...settings, pattern }))
    })
  cli.command('runs', 'Show the latest run of each shoal/once job').action(async (parsed: ParsedOptions) => {
    const { showRuns } = await import('./commands/runs.js')
    return withClient(parsed, (client, settings) => showRuns(client, screen, { ...settings, now: now() }))
  })
  cli.command('watch', 'Print changes to nodes and services as they happen').action(async (parsed: ParsedOptions) => {
    const { watch } = await import('./commands/watch.js')
    return withClient(parsed, (client, { json }) => watch(client, screen, json))
  })
  commandWithFilter('top', 'Show the call rate, failures, latency and memory of each node')
    .option('--by <node|service|method>', 'What each row stands for; default node')
    .action(async (parsed: ParsedOptions) => {
      const by = parsed['by'] ?? 'node'
      if (by !== 'node' && by !== 'service' && by !== 'method')
        throw new CliError('usage', `--by must be node, service or method, got '${String(by)}'`)
      const { top } = await import('./commands/top.js')
      const timeoutMs = parsed['timeout'] === undefined ? undefined : parseTimeout(parsed['timeout'])
      return withClient(parsed, (client, { json }) => top(client, screen, json, { ...filter, by, timeoutMs }))
    })
  cli.command('ui', 'Serve a live dashboard of the cluster for your browser').action(async (parsed: ParsedOptions) => {
    const { ui } = await import('./commands/ui.js')
    return withClient(parsed, (client, { cluster }) => ui(client, screen, cluster))
  })
  cli
    .command('bench [service.method] [...args]', 'Load test a method, or measure each node without running a handler')
    .option(
      '--rate <calls>',
      'Calls per second, on a fixed schedule; default 10. A range such as 100..1000 finds the capacity',
    )
    .option('--concurrency <count>', 'Instead of a rate, keep this many calls in flight')
    .option('--duration <seconds>', 'Length of the load test; default 10, or 50 for a range of rates')
    .option('--warmup <seconds>', 'First send calls for this long without counting them; default 0')
    .option('--file <file>', 'Read the arguments from a file with one JSON array on each line')
    .option('--script <module>', 'Get the arguments of each call from a module: export default (n) => [n]')
    .option('--max-p99 <ms>', 'Exit with 1 if the p99 latency of all calls or of the successful calls is higher')
    .option('--max-failed <percent>', 'Exit with 1 if more calls fail; default 0')
    .option('--force', 'Call the method even if it is not declared idempotent')
    .option('--calls <count>', 'Without a method, the number of calls in each measurement; default 200')
    .option('--join', 'Without a method, also join and leave the cluster to measure convergence')
    .example(`  npx shoal bench users.get ${quoteJson('"42"', process.platform)} --rate 200 --duration 30`)
    .action(async (target: string | undefined, values: readonly unknown[], parsed: ParsedOptions) => {
      const { parseLoadOptions, rejectLoadOptions } = await import('./load/load-options.js')
      if (target === undefined) {
        rejectLoadOptions(parsed)
        const calls = parseCount('calls', parsed['calls'] ?? 200)
        const joinEnv = flagOption('join', parsed) ? env() : undefined
        const { bench } = await import('./commands/bench.js')
        return withClient(parsed, (client, settings) => bench(client, screen, { ...settings, calls, joinEnv }))
      }
      const options = parseLoadOptions(String(target), values.map(String), parsed, rawOption('file', parsed, argv))
      const script = rawOption('script', parsed, argv)
      const { importArguments } = await import('./load/load-arguments.js')
      const argumentsOf = script === undefined ? options.argumentsOf : await importArguments(script)
      const { loadTest } = await import('./load/load-test.js')
      return withClient(parsed, (client, settings) => {
        const callTimeoutMs = parsed['timeout'] === undefined ? undefined : settings.timeoutMs
        return loadTest(client, screen, { ...settings, callTimeoutMs }, { ...options, argumentsOf })
      })
    })
  cli.command('doctor', 'Diagnose problems in the cluster and suggest fixes').action(async (parsed: ParsedOptions) => {
    const settings = settingsOf(parsed)
    const { runDoctor } = await import('./commands/doctor.js')
    return runDoctor(settings, screen)
  })
  cli
    .command('up [file]', 'Run the processes of a Procfile as a local cluster')
    .action(async (file: string | undefined, parsed: ParsedOptions) => {
      const { findEnvFile, up } = await import('./commands/up.js')
      const procfile = String(file ?? 'Procfile')
      const defaultFile = findEnvFile(procfile)
      const variables = env(defaultFile)
      const given = rawValues('env', argv)
      const envFiles = given.length > 0 || defaultFile === undefined ? given : [defaultFile]
      // The processes read the key file themselves, relative to their own working directory.
      const { cluster } = resolveSettings(parsed, argv, { ...variables, SHOAL_KEYS_FILE: undefined })
      return up({ file: procfile, cluster, env: variables, envFiles }, screen)
    })
}

/** Defines the operational commands: those that change nodes, and related commands such as `wait` and `inspect`. */
function defineOperationalCommands(cli: CAC, { argv, env, screen, settingsOf, withClient }: Invocation): void {
  const withAction = (parsed: ParsedOptions, use: (action: Context) => Promise<void>): Promise<void> =>
    withClient(parsed, (client, settings) => {
      if (screen.signal.aborted) throw new CliError('failed', 'interrupted')
      return use({ client, screen, settings })
    })
  /** For commands that wait, `--timeout` limits the total wait, and each request uses the default timeout. */
  const splitTimeout = (parsed: ParsedOptions, defaultS: number): { waitMs: number; requestOptions: ParsedOptions } => {
    const waitMs = parseTimeout(parsed['timeout'] ?? defaultS)
    return { waitMs, requestOptions: { ...parsed, timeout: undefined } }
  }
  cli
    .command('faults', 'Print the faults (background errors and warnings) of all nodes')
    .action(async (parsed: ParsedOptions) => {
      const { followFaults } = await import('./commands/faults.js')
      return withAction(parsed, followFaults)
    })
  cli
    .command('inspect <node>', 'Print the state and all counters of a node')
    .action(async (node: string, parsed: ParsedOptions) => {
      const { inspect } = await import('./commands/inspect.js')
      return withAction(parsed, (action) => inspect(action, node))
    })
  cli
    .command('wait <service>', 'Wait until a service is running; --timeout defaults to 60')
    .option('--instances <count>', 'Number of running instances to wait for; default 1')
    .action(async (service: string, parsed: ParsedOptions) => {
      const instances = parseCount('instances', parsed['instances'] ?? 1)
      const { waitMs, requestOptions } = splitTimeout(parsed, 60)
      const { wait } = await import('./commands/wait.js')
      return wait(settingsOf(requestOptions), screen, { service, instances, waitMs })
    })
  const commandWithTarget = (name: string, description: string): Command =>
    cli
      .command(`${name} [node] [service]`, description)
      .option('--local', 'Instead of naming the node, use the node on this machine; see also SHOAL_BIND and SHOAL_NAME')
      .option('--pid <pid>', 'With --local, use the node of this process')
      .example(`  npx shoal ${name} api-1`)
      .example(`  npx shoal ${name} --local`)
  /** Like `withAction`, for a command whose node is either named or found with `--local`. */
  const withTarget = async (
    parsed: ParsedOptions,
    { node, pid }: Target,
    use: (action: Context, node: string) => Promise<void>,
  ): Promise<void> => {
    if (node !== undefined) return withAction(parsed, (action) => use(action, node))
    const settings = settingsOf(parsed)
    const { findLocalNode } = await import('./local-node.js')
    const { client, node: found } = await findLocalNode(settings, env(), pid)
    try {
      if (screen.signal.aborted) throw new CliError('failed', 'interrupted')
      // The node may have been found through SHOAL_BIND, which a command with a node name does not read.
      const suggest = suggestFor([`--seed=${client.source.address}`, ...argv])
      await use({ client, screen, settings: { ...settings, suggest } }, found)
    } finally {
      await client.close()
    }
  }
  commandWithTarget('drain', 'Stop new calls to a node and wait for running calls; --timeout defaults to 30')
    .option('--all', 'Also stop the group events and shoal/once work of the node')
    .action(async (first: string | undefined, second: string | undefined, parsed: ParsedOptions) => {
      const target = parseTarget(first, second, parsed)
      const { service } = target
      const all = flagOption('all', parsed)
      if (all && service !== undefined)
        throw new CliError('usage', `--all drains the whole node; remove either --all or the service '${service}'`)
      const { waitMs, requestOptions } = splitTimeout(parsed, 30)
      const { drain } = await import('./commands/drain.js')
      return withTarget(requestOptions, target, (action, node) => drain(action, { node, service, all }, waitMs))
    })
  commandWithTarget('resume', 'Let a drained node accept calls and work again').action(
    async (first: string | undefined, second: string | undefined, parsed: ParsedOptions) => {
      const target = parseTarget(first, second, parsed)
      const { resume } = await import('./commands/resume.js')
      return withTarget(parsed, target, (action, node) => resume(action, { node, service: target.service }))
    },
  )
  cli
    .command('forget <node>', 'Remove a dead member from the member list of every node')
    .action(async (node: string, parsed: ParsedOptions) => {
      const { forget } = await import('./commands/forget.js')
      return withAction(parsed, (action) => forget(action, node))
    })
  cli
    .command('keys <list|rotate>', 'List the keys of each node, or replace SHOAL_KEYS with SHOAL_NEW_KEY')
    .option('--keep-old', 'Switch to the new key, but keep accepting the old key')
    .option('--ignore-dead', 'Rotate even if members are dead; any that still run will be locked out')
    .action(async (subcommand: string, parsed: ParsedOptions) => {
      if (subcommand !== 'list' && subcommand !== 'rotate')
        throw new CliError('usage', 'unknown subcommand: use keys list or keys rotate')
      const newKeys = listFrom(env(), 'SHOAL_NEW_KEY') ?? []
      const options = {
        newKeys,
        keepsOld: flagOption('keepOld', parsed),
        ignoresDead: flagOption('ignoreDead', parsed),
      }
      const { listKeys, rotateKeys } = await import('./commands/keys.js')
      return (subcommand === 'list' ? listKeys : rotateKeys)(resolveSettings(parsed, argv, env()), screen, options)
    })
  cli
    .command('completion <bash|zsh|fish>', 'Print a shell completion script')
    .example('  source <(shoal completion bash)')
    .action(async (shell: string) => {
      const { completionScript } = await import('./commands/completion.js')
      screen.print(completionScript(shell))
    })
}

/** The arguments of `drain` and `resume`. With `--local`, `node` is undefined. */
interface Target {
  readonly node: string | undefined
  readonly service: string | undefined
  readonly pid: number | undefined
}

function parseTarget(first: string | undefined, second: string | undefined, parsed: ParsedOptions): Target {
  const { pid } = parsed
  if (!flagOption('local', parsed)) {
    if (pid !== undefined) throw new CliError('usage', '--pid chooses among the nodes on this machine: add --local')
    if (first === undefined) throw new CliError('usage', 'name a node, or pass --local for the node on this machine')
    return { node: first, service: second, pid }
  }
  if (second !== undefined)
    throw new CliError('usage', `--local replaces the name of the node: remove either --local or '${first}'`)
  if (pid === undefined || (typeof pid === 'number' && Number.isInteger(pid) && pid >= 1))
    return { node: undefined, service: first, pid }
  throw new CliError('usage', `--pid must be a process ID, which is a whole number from 1, got '${String(pid)}'`)
}

function parseCount(option: string, value: unknown): number {
  if (typeof value === 'number' && Number.isInteger(value) && value >= 1 && value <= 100_000) return value
  throw new CliError('usage', `--${option} must be a whole number from 1 to 100000, got '${String(value)}'`)
}
