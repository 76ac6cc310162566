/**
 * The commands and options of `shoal`, from which parsing, help and completion are derived. Each command is implemented
 * in `commands/`. Commands that make RPC calls are imported lazily, which halves the run time of the other commands.
 */
import { systemClock } from '../base/clock.ts'
import { listFrom } from '../node/options/environment.ts'
import { flagOption, numberOption, type Options, type ParsedOptions, textOption } from './arguments.ts'
import { CliError } from './cli-error.ts'
import { showMembers } from './commands/members.ts'
import type { Invocation, Target } from './invocation.ts'
import { parseTimeout, resolveSettings } from './settings.ts'
import { quoteJson } from './suggestion.ts'

export interface Command {
  /** The name, followed by `<required>`, `[optional]` and `[...remaining]` arguments. */
  readonly usage: string
  readonly description: string
  readonly options?: Options
  readonly examples?: readonly string[]
  run(invocation: Invocation, ...args: string[]): Promise<void>
}

export const GLOBAL_OPTIONS: Options = {
  '--seed <host:port>': 'Gossip address of a node, or a comma-separated list (also --seeds); default 127.0.0.1:7946',
  '--cluster <name>': 'Name of the cluster, as in the cluster option of its nodes',
  '--json': 'Output JSON (NDJSON for streaming commands)',
  '--timeout <seconds>':
    'Timeout for each request; default 3, 30 for call, publish and drain, 60 for wait, and that of the method for a load test',
  '--name <name>': 'Caller name that the authorize hook receives',
  '--cert <file>': 'Client certificate for a cluster that uses rpc.tls; must be issued for --name',
  '--cert-key <file>': 'Private key of the client certificate',
  '--ca <file>': 'CA certificates of the cluster',
  '--header <name=value>': 'Header to send with every call; may be repeated',
  '--env <file>': 'Read environment variables from a file such as .env; may be repeated',
  '-h, --help': 'Display this message',
  '-v, --version': 'Display version number',
}
const FILTER_OPTIONS: Options = {
  '--state <state>': 'Show only nodes in this state; may be repeated',
  '--tag <name=value>': 'Show only nodes with this tag; may be repeated',
}
const TARGET_OPTIONS: Options = {
  '--local': 'Instead of naming the node, use the node on this machine; see also SHOAL_BIND and SHOAL_NAME',
  '--pid <pid>': 'With --local, use the node of this process',
}

const now = (): number => systemClock.wallMs()

export const COMMANDS: readonly Command[] = [
  {
    usage: 'members',
    description: 'List the nodes and their states',
    options: FILTER_OPTIONS,
    run: ({ parsed, screen, withClient }) =>
      withClient((client, { json }) => showMembers(client, screen, { json, now: now(), ...parseFilter(parsed) })),
  },
  {
    usage: 'services [name]',
    description: 'List the service instances, their methods and the consumer groups',
    async run({ screen, withClient }, name?: string) {
      const { showServices } = await import('./commands/services.ts')
      return withClient((client, { json }) => showServices(client, screen, { json, now: now(), name }))
    },
  },
  {
    usage: 'call <service.method> [...args]',
    description: 'Call a method; each argument is a JSON value',
    options: {
      '--node <name>': 'Send the call to this node',
      '--routing-key <text>': 'Send the call to the instance that serves this affinity key',
      '--via <host:port>': 'Call the node behind this forwarded RPC address, without using seeds',
    },
    examples: [`npx shoal call users.get ${quoteJson('"42"', process.platform)}`, 'npx shoal call stock.add "--" -5'],
    async run({ parsed, screen, withClient }, target, ...values) {
      const { makeCall, parseCall } = await import('./commands/call.ts')
      const call = parseCall(target, values)
      const node = textOption('node', parsed)
      if (node === undefined && parsed['node'] !== undefined)
        throw new CliError('usage', '--node is empty: name a node, or remove --node')
      const key = textOption('routingKey', parsed) ?? parsed['routingKey']?.[0] // A key may be blank.
      return withClient((client, { json }) =>
        makeCall(client, screen, { ...call, node, key, timeoutMs: parseTimeout(parsed) ?? 30_000, json }),
      )
    },
  },
  {
    usage: 'publish <event> [data]',
    description: 'Publish an event; the data is a JSON value',
    examples: [`npx shoal publish orders.placed ${quoteJson('{"id":"42"}', process.platform)}`],
    async run({ parsed, screen, withClient }, event, text?: string) {
      const { parseValue } = await import('./commands/call.ts')
      const data = text === undefined ? undefined : parseValue(text)
      const { publishEvent } = await import('./commands/publish.ts')
      return withClient((client, settings) =>
        publishEvent(client, screen, { ...settings, event, data, handledMs: parseTimeout(parsed) ?? 30_000 }),
      )
    },
  },
  {
    usage: 'listen <pattern>',
    description: 'Print matching events; * matches one part of a name, ** one or more',
    examples: ['npx shoal listen "orders.*"'],
    async run({ screen, withClient }, pattern) {
      const { listen } = await import('./commands/listen.ts')
      return withClient((client, settings) => listen(client, screen, { ...settings, pattern }))
    },
  },
  {
    usage: 'runs',
    description: 'Show the latest run of each shoal/once job',
    async run({ screen, withClient }) {
      const { showRuns } = await import('./commands/runs.ts')
      return withClient((client, settings) => showRuns(client, screen, { ...settings, now: now() }))
    },
  },
  {
    usage: 'watch',
    description: 'Print changes to nodes and services as they happen',
    async run({ screen, withClient }) {
      const { watch } = await import('./commands/watch.ts')
      return withClient((client, { json }) => watch(client, screen, json))
    },
  },
  {
    usage: 'top',
    description: 'Show the call rate, failures, latency and memory of each node',
    options: { ...FILTER_OPTIONS, '--by <node|service|method>': 'What each row stands for; default node' },
    async run({ parsed, screen, withClient }) {
      const by = parsed['by']?.join() ?? 'node'
      if (by !== 'node' && by !== 'service' && by !== 'method')
        throw new CliError('usage', `--by must be node, service or method, got '${by}'`)
      const { top } = await import('./commands/top.ts')
      const timeoutMs = parseTimeout(parsed)
      return withClient((client, { json }) => top(client, screen, json, { ...parseFilter(parsed), by, timeoutMs }))
    },
  },
  {
    usage: 'ui',
    description: 'Serve a live dashboard of the cluster for your browser',
    async run({ screen, withClient }) {
      const { ui } = await import('./commands/ui.ts')
      return withClient((client, { cluster }) => ui(client, screen, cluster))
    },
  },
  {
    usage: 'bench [service.method] [...args]',
    description: 'Load test a method, or measure each node without running a handler',
    options: {
      '--rate <calls>':
        'Calls per second, on a fixed schedule; default 10. A range such as 100..1000 finds the capacity',
      '--concurrency <count>': 'Instead of a rate, keep this many calls in flight',
      '--duration <seconds>': 'Length of the load test; default 10, or 50 for a range of rates',
      '--warmup <seconds>': 'First send calls for this long without counting them; default 0',
      '--file <file>': 'Read the arguments from a file with one JSON array on each line',
      '--script <module>': 'Get the arguments of each call from a module: export default (n) => [n]',
      '--max-p99 <ms>': 'Exit with 1 if the p99 latency of all calls or of the successful calls is higher',
      '--max-failed <percent>': 'Exit with 1 if more calls fail; default 0',
      '--force': 'Call the method even if it is not declared idempotent',
      '--calls <count>': 'Without a method, the number of calls in each measurement; default 200',
      '--join': 'Without a method, also join and leave the cluster to measure convergence',
    },
    examples: [`npx shoal bench users.get ${quoteJson('"42"', process.platform)} --rate 200 --duration 30`],
    async run({ parsed, env, screen, withClient }, target?: string, ...values: string[]) {
      const { parseLoadOptions, rejectLoadOptions } = await import('./load/load-options.ts')
      if (target === undefined) {
        rejectLoadOptions(parsed)
        const calls = parseCount('calls', parsed) ?? 200
        const joinEnv = flagOption('join', parsed) ? env() : undefined
        const { bench } = await import('./commands/bench.ts')
        return withClient((client, settings) => bench(client, screen, { ...settings, calls, joinEnv }))
      }
      const options = parseLoadOptions(target, values, parsed)
      const script = textOption('script', parsed)
      const { importArguments } = await import('./load/load-arguments.ts')
      const argumentsOf = script === undefined ? options.argumentsOf : await importArguments(script)
      const { loadTest } = await import('./load/load-test.ts')
      return withClient((client, settings) =>
        loadTest(client, screen, { ...settings, callTimeoutMs: parseTimeout(parsed) }, { ...options, argumentsOf }),
      )
    },
  },
  {
    usage: 'doctor',
    description: 'Diagnose problems in the cluster and suggest fixes',
    async run({ screen, settingsOf }) {
      const { runDoctor } = await import('./commands/doctor.ts')
      return runDoctor(settingsOf(), screen)
    },
  },
  {
    usage: 'up [file]',
    description: 'Run the processes of a Procfile as a local cluster',
    async run({ parsed, env, screen }, file = 'Procfile') {
      const { findEnvFile, up } = await import('./commands/up.ts')
      const defaultFile = findEnvFile(file)
      const variables = env(defaultFile)
      const envFiles = parsed['env'] ?? (defaultFile === undefined ? [] : [defaultFile])
      // The processes read the key file themselves, relative to their own working directory.
      const { cluster } = resolveSettings(parsed, { ...variables, SHOAL_KEYS_FILE: undefined })
      return up({ file, cluster, env: variables, envFiles }, screen)
    },
  },
  {
    usage: 'faults',
    description: 'Print the faults (background errors and warnings) of all nodes',
    async run({ withAction }) {
      const { followFaults } = await import('./commands/faults.ts')
      return withAction(followFaults)
    },
  },
  {
    usage: 'inspect <node>',
    description: 'Print the state and all counters of a node',
    async run({ withAction }, node) {
      const { inspect } = await import('./commands/inspect.ts')
      return withAction((action) => inspect(action, node))
    },
  },
  {
    usage: 'wait <service>',
    description: 'Wait until a service is running; --timeout defaults to 60',
    options: { '--instances <count>': 'Number of running instances to wait for; default 1' },
    async run({ parsed, screen, withoutTimeout }, service) {
      const instances = parseCount('instances', parsed) ?? 1
      const waitMs = parseTimeout(parsed) ?? 60_000
      const { wait } = await import('./commands/wait.ts')
      return wait(withoutTimeout().settingsOf(), screen, { service, instances, waitMs })
    },
  },
  {
    usage: 'drain [node] [service]',
    description: 'Stop new calls to a node and wait for running calls; --timeout defaults to 30',
    options: { ...TARGET_OPTIONS, '--all': 'Also stop the group events and shoal/once work of the node' },
    examples: ['npx shoal drain api-1', 'npx shoal drain --local'],
    async run({ parsed, screen, withoutTimeout }, ...args) {
      screen.beginChange()
      const target = parseTarget(args, parsed)
      const { service } = target
      const all = flagOption('all', parsed)
      if (all && service !== undefined)
        throw new CliError('usage', `--all drains the whole node; remove either --all or the service '${service}'`)
      const waitMs = parseTimeout(parsed) ?? 30_000
      const { drain } = await import('./commands/drain.ts')
      return withoutTimeout().withTarget(target, (action, node) => drain(action, { node, service, all }, waitMs))
    },
  },
  {
    usage: 'resume [node] [service]',
    description: 'Let a drained node accept calls and work again',
    options: TARGET_OPTIONS,
    examples: ['npx shoal resume api-1', 'npx shoal resume --local'],
    async run({ parsed, screen, withTarget }, ...args) {
      screen.beginChange()
      const target = parseTarget(args, parsed)
      const { resume } = await import('./commands/resume.ts')
      return withTarget(target, (action, node) => resume(action, { node, service: target.service }))
    },
  },
  {
    usage: 'forget <node>',
    description: 'Remove a dead member from the member list of every node',
    async run({ screen, withAction }, node) {
      screen.beginChange()
      const { forget } = await import('./commands/forget.ts')
      return withAction((action) => forget(action, node))
    },
  },
  {
    usage: 'keys <list|rotate>',
    description: 'List the keys of each node, or replace SHOAL_KEYS with SHOAL_NEW_KEY',
    options: {
      '--keep-old': 'Switch to the new key, but keep accepting the old key',
      '--ignore-dead': 'Rotate even if members are dead; any that still run will be locked out',
    },
    async run({ parsed, env, screen }, subcommand) {
      if (subcommand !== 'list' && subcommand !== 'rotate')
        throw new CliError('usage', 'unknown subcommand: use keys list or keys rotate')
      if (subcommand === 'rotate') screen.beginChange()
      const options = {
        newKeys: listFrom(env(), 'SHOAL_NEW_KEY') ?? [],
        keepsOld: flagOption('keepOld', parsed),
        ignoresDead: flagOption('ignoreDead', parsed),
      }
      const { listKeys, rotateKeys } = await import('./commands/keys.ts')
      return (subcommand === 'list' ? listKeys : rotateKeys)(resolveSettings(parsed, env()), screen, options)
    },
  },
  {
    usage: 'completion <bash|zsh|fish>',
    description: 'Print a shell completion script',
    examples: ['source <(shoal completion bash)'],
    async run({ screen }, shell) {
      const { completionScript } = await import('./commands/completion.ts')
      screen.print(completionScript(shell))
    },
  },
]

export const ALL_OPTIONS: readonly string[] = COMMANDS.flatMap(optionsOf)

export function nameOf({ usage }: Command): string {
  return usage.replace(/ .*/, '')
}

export function findCommand(name: string | undefined): Command | undefined {
  return COMMANDS.find((command) => nameOf(command) === name)
}

/** Returns the options that a command accepts, including the global options. */
export function optionsOf(command: Command | undefined): string[] {
  return Object.keys({ ...GLOBAL_OPTIONS, ...command?.options })
}

function parseFilter(parsed: ParsedOptions): Record<'states' | 'tags', readonly string[]> {
  return { states: parsed['state'] ?? [], tags: parsed['tag'] ?? [] }
}

function parseTarget([first, second]: readonly string[], parsed: ParsedOptions): Target {
  const pid = numberOption('pid', parsed)
  if (!flagOption('local', parsed)) {
    if (pid !== undefined) throw new CliError('usage', '--pid chooses among the nodes on this machine: add --local')
    if (first === undefined) throw new CliError('usage', 'name a node, or pass --local for the node on this machine')
    return { node: first, service: second, pid }
  }
  if (second !== undefined)
    throw new CliError('usage', `--local replaces the name of the node: remove either --local or '${first}'`)
  if (pid === undefined || (typeof pid === 'number' && Number.isInteger(pid) && pid >= 1))
    return { node: undefined, service: first, pid }
  throw new CliError('usage', `--pid must be a process ID, which is a whole number from 1, got '${pid}'`)
}

function parseCount(option: string, parsed: ParsedOptions): number | undefined {
  const value = numberOption(option, parsed)
  if (value === undefined) return undefined
  if (typeof value === 'number' && Number.isInteger(value) && value >= 1 && value <= 100_000) return value
  throw new CliError('usage', `--${option} must be a whole number from 1 to 100000, got '${value}'`)
}
