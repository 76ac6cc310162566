/**
 * The `up` command runs the processes of a Procfile as a local cluster. Each process gets its own port, and the
 * addresses of all processes as seeds. A process that exits is not restarted and does not stop the others, so you can
 * kill one to see how the cluster reacts.
 */
import { spawn } from 'node:child_process'
import { once, setMaxListeners } from 'node:events'
import { statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { describe } from '../../base/names.js'
import { type Environment, settingFrom } from '../../node/environment.js'
import { UP_NODE_VARIABLE } from '../../node/known-variables.js'
import { CliError } from '../cli-error.js'
import { PORT_MAX, PortReservations } from '../port-reservations.js'
import { type ProcfileEntry, readProcfile, withoutKeys } from '../procfile.js'
import type { Screen } from '../screen.js'
import { GOSSIP_PORT } from '../settings.js'
import { padTo, sanitize } from '../text.js'

export interface UpSettings {
  readonly file: string
  /** The empty string if no cluster name was given. */
  readonly cluster: string
  readonly env: Environment
}

const HOST = '127.0.0.1'
const WEB_PORT = 3_000
const HEALTH_PORT = 9_000
/** The grace period between SIGTERM and SIGKILL. It is longer than a node needs to leave and run its stop hooks. */
const STOP_GRACE_MS = 20_000
/**
 * These settings of a deployment do not fit a local cluster: the processes would share a port and a file, and the first
 * process would find no seed. Empty variables count as unset, and a process that loads `.env` itself keeps them empty.
 */
const CLEARED = ['SHOAL_RPC_BIND', 'SHOAL_SNAPSHOT', 'SHOAL_REQUIRE_SEED']
const REPLACED = ['SHOAL_NAME', 'SHOAL_BIND', 'SHOAL_SEEDS', 'SHOAL_ADVERTISE', 'SHOAL_RPC_ADVERTISE']

/** Returns `.env` next to the Procfile, or else `.env` in the current directory, which is where foreman looks. */
export function findEnvFile(procfile: string): string | undefined {
  // A directory named `.env` is usually a Python environment.
  const isReadable = (path: string): boolean => statSync(path, { throwIfNoEntry: false })?.isDirectory() === false
  return [join(dirname(procfile), '.env'), '.env'].find(isReadable)
}

/** Resolves when all processes have exited. Throws a CliError if a process failed before it was asked to stop. */
export async function up(settings: UpSettings, screen: Screen): Promise<void> {
  const entries = readProcfile(settings.file, (message) => screen.note(sanitize(`warning: ${message}`)))
  const ports = new PortReservations()
  try {
    const environments = await environmentsOf(entries, settings, ports, screen)
    const { SHOAL_CLUSTER: cluster, SHOAL_SEEDS: seeds } = environments[0] ?? {}
    screen.note(
      sanitize(
        `Press Ctrl-C to stop all processes. To list the nodes, run: npx shoal members --cluster ${cluster} --seed ${seeds}`,
      ),
    )
    const width = Math.max(...entries.map(({ label }) => label.length))
    setMaxListeners(process.getMaxListeners() + entries.length, screen.signal, process)
    const failures = await Promise.all(
      entries.map(({ label, command }, at) => {
        const options = { label: `${padTo(label, width)} |`, cwd: dirname(settings.file), env: environments[at] ?? {} }
        return run(command, options, screen)
      }),
    )
    const failed = entries.filter((_, at) => failures[at]).map(({ label }) => label)
    if (failed.length > 0) throw new CliError('failed', `failed: ${failed.join(', ')}`)
  } finally {
    await ports.release()
  }
}

/** Reserves the ports, and returns the environment of each process. */
async function environmentsOf(
  entries: readonly ProcfileEntry[],
  { cluster, env }: UpSettings,
  ports: PortReservations,
  screen: Screen,
): Promise<Environment[]> {
  const base = basePortFrom(env)
  const addresses = (await ports.block(GOSSIP_PORT, entries.length)).map((port) => `${HOST}:${port}`)
  const shared = { ...withLocalSettings(env), SHOAL_CLUSTER: cluster || 'dev', SHOAL_SEEDS: addresses.join(',') }
  const ignored = [...CLEARED, ...REPLACED].filter((name) => env[name])
  if (ignored.length > 0) screen.note(`Ignoring ${ignored.join(', ')}, because shoal up configures the local cluster`)
  const environments: Record<string, string | undefined>[] = []
  for (const [at, { label, name, portOffset }] of entries.entries()) {
    const wanted = base === undefined ? WEB_PORT : base + portOffset
    const port = await ports.one(wanted)
    if (base !== undefined && port !== wanted) screen.note(`warning: port ${wanted} is taken, so ${label} gets ${port}`)
    const node = { SHOAL_NAME: name, SHOAL_BIND: addresses[at], [UP_NODE_VARIABLE]: `${name}@${addresses[at]}` }
    environments.push({ ...shared, ...node, PS: name, PORT: String(port) })
  }
  if (settingFrom(env, 'SHOAL_HEALTH_BIND'))
    for (const own of environments) own['SHOAL_HEALTH_BIND'] = `${HOST}:${await ports.one(HEALTH_PORT)}`
  return environments
}

/** Adapts the settings of a deployment to a cluster on loopback. A variable that is not set stays unset. */
function withLocalSettings(env: Environment): Environment {
  const { SHOAL_ADVERTISE: _gossip, SHOAL_RPC_ADVERTISE: _calls, ...kept } = env
  const local: Record<string, string | undefined> = kept
  for (const name of CLEARED) if (env[name] !== undefined) local[name] = ''
  // The nodes would otherwise drop each other's gossip.
  const allowed = settingFrom(env, 'SHOAL_ALLOW')
  if (allowed) local['SHOAL_ALLOW'] = `${allowed},${HOST}`
  return local
}

function basePortFrom(env: Environment): number | undefined {
  const text = settingFrom(env, 'PORT')
  if (text === undefined || text === '') return undefined
  if (/^\d+$/.test(text) && Number(text) <= PORT_MAX) return Number(text) || undefined
  throw new CliError('usage', `PORT must be a port number up to ${PORT_MAX}, got ${describe(text)}`)
}

/**
 * Replaces `$PORT` and `$PS` as foreman does, which also works in single quotes and on Windows. A variable that the
 * command assigns itself is left to the shell.
 */
function expand(command: string, env: Environment): string {
  return command.replace(/(?<![\\$])\$(PORT|PS)\b/g, (text, name: string) =>
    new RegExp(`(?<![\\w$])${name}=(?!"?\\$${name}\\b)|\\b(for|read) ${name}\\b`).test(command)
      ? text
      : (env[name] ?? text),
  )
}

interface ProcessOptions {
  readonly label: string
  readonly cwd: string
  readonly env: Environment
}

/** Runs one process and prefixes its output. Resolves with true if it failed before it was asked to stop. */
async function run(command: string, { label, cwd, env }: ProcessOptions, screen: Screen): Promise<boolean> {
  if (screen.signal.aborted) return false
  // In its own process group, the child gets a signal only from this command and not also from the terminal. The signal
  // also reaches the processes that the child's shell has started.
  const hasGroup = process.platform !== 'win32'
  // The standard input stays open, because watchers such as those of esbuild and Tailwind exit when it ends.
  const child = spawn(expand(command, env), { shell: true, detached: hasGroup, cwd, env, stdio: 'pipe' })
  const send = (signal: NodeJS.Signals): void => {
    try {
      if (child.pid !== undefined) process.kill(hasGroup ? -child.pid : child.pid, signal)
    } catch {
      // The process has already exited.
    }
  }
  const kill = (): void => send('SIGKILL')
  let timer: NodeJS.Timeout | undefined
  const stop = (): void => {
    send('SIGTERM')
    timer = setTimeout(kill, STOP_GRACE_MS)
  }
  const signalGroup = (signal: NodeJS.Signals): void => {
    if (hasGroup && !screen.signal.aborted) send(signal)
  }
  // The printed pid may belong to a shell, which does not forward signals, so a fatal signal is repeated for its group.
  child.on('exit', (_code, signal) => signal !== null && signalGroup(signal))
  screen.signal.addEventListener('abort', stop)
  process.on('exit', kill)
  const addresses = ['SHOAL_BIND', 'SHOAL_HEALTH_BIND', 'PORT']
    .filter((name) => env[name])
    .map((name) => `${name}=${env[name]}`)
  screen.note(sanitize(`${label} ${withoutKeys(command)} (pid ${child.pid}, ${addresses.join(', ')})`))
  for (const input of [child.stdout, child.stderr])
    createInterface({ input }).on('line', (line) => screen.print(`${label} ${line}`))
  try {
    const [code, signal] = await once(child, 'close')
    // Stop any background processes that the command started. After a signal, the exit listener has already done so.
    if (signal === null) signalGroup('SIGTERM')
    screen.note(`${label} ${code === null ? `was terminated by ${signal}` : `exited with code ${code}`}`)
    return code !== 0 && !screen.signal.aborted
  } finally {
    clearTimeout(timer)
    screen.signal.removeEventListener('abort', stop)
    process.off('exit', kill)
  }
}
