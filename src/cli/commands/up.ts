/**
 * The `up` command runs the processes of a Procfile as a local cluster. Each process gets its own port, and the
 * addresses of all processes as seeds. A process that exits does not stop the others, and is restarted only on request,
 * so you can kill one to see how the cluster reacts.
 *
 * Procfiles for foreman work. Unlike in foreman, the environment takes precedence over `.env`, and there is no
 * `--formation`: a line is repeated instead. A restart does not read the Procfile or `.env` again.
 */
import { statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { describe } from '../../base/names.ts'
import { type Environment, listFrom, settingFrom } from '../../node/options/environment.ts'
import { UP_NODE_VARIABLE } from '../../node/options/known-variables.ts'
import { CliError } from '../cli-error.ts'
import type { Screen } from '../screen.ts'
import { GOSSIP_PORT, suggestFor } from '../settings.ts'
import { padTo } from '../text.ts'
import { PORT_MAX, PortReservations } from '../up/port-reservations.ts'
import { isBackgroundJob } from '../up/process-tree.ts'
import { type ProcfileEntry, readProcfile } from '../up/procfile.ts'
import { SupervisedProcess } from '../up/supervised-process.ts'

interface UpSettings {
  readonly file: string
  /** The empty string if no cluster name was given. */
  readonly cluster: string
  readonly env: Environment
  /** The files that `env` was read from. */
  readonly envFiles: readonly string[]
}

interface Line extends Pick<ProcfileEntry, 'label' | 'name'> {
  readonly supervised: SupervisedProcess
}

const HOST = '127.0.0.1'
const WEB_PORT = 3_000
const HEALTH_PORT = 9_000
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
  const entries = readProcfile(settings.file, (message) => screen.note(`warning: ${message}`))
  const ports = new PortReservations()
  try {
    const environments = await environmentsOf(entries, settings, ports, screen)
    if (screen.signal.aborted) return
    const suggest = suggestFor({
      cluster: [`${environments[0]?.['SHOAL_CLUSTER']}`],
      seed: [seedRangeOf(environments)],
      env: settings.envFiles,
    })
    screen.note(`To list the nodes, ${suggest('members')}`)
    const width = Math.max(...entries.map(({ label }) => label.length))
    const lines = entries.map(({ label, name, command }, at) => {
      const options = { command, prefix: `${padTo(label, width)} |`, cwd: dirname(settings.file) }
      return { label, name, supervised: new SupervisedProcess({ ...options, env: environments[at] ?? {} }, screen) }
    })
    await supervise(lines, screen)
    const failed = lines.filter(({ supervised }) => supervised.hasFailed).map(({ label }) => label)
    if (failed.length > 0) throw new CliError('failed', `failed: ${failed.join(', ')}`)
  } finally {
    await ports.release()
  }
}

/** Starts the processes, and handles Ctrl-C and typed commands until no process is running. */
async function supervise(lines: readonly Line[], screen: Screen): Promise<void> {
  const processes = lines.map(({ supervised }) => supervised)
  const stop = (): void => {
    screen.note('Stopping all processes. Press Ctrl-C again to kill them.')
    for (const each of processes) each.stop()
  }
  const kill = (): void => {
    for (const each of processes) each.kill()
  }
  const input = screen.input === undefined || isBackgroundJob() ? undefined : createInterface({ input: screen.input() })
  input?.on('line', (text) => handleInput(text.trim(), lines, screen))
  input?.on('error', () => input.close()) // The processes keep running without the input.
  const restart = input === undefined ? '' : ` To restart one process, type: restart ${lines[0]?.label}`
  screen.note(`Press Ctrl-C to stop all processes.${restart}`)
  screen.signal.addEventListener('abort', stop)
  process.on('exit', kill)
  try {
    for (const each of processes) each.start()
    while (processes.some(({ running }) => running !== undefined))
      await Promise.all(processes.map(({ running }) => running))
  } finally {
    input?.close()
    screen.signal.removeEventListener('abort', stop)
    process.off('exit', kill)
  }
}

/** Handles `restart users.1`, or `restart users` for all instances. Other input is not repeated, as it may be a secret. */
function handleInput(text: string, lines: readonly Line[], screen: Screen): void {
  if (text === '' || screen.signal.aborted) return
  const wanted = /^restart\s+(\S+)$/.exec(text)?.[1]
  const chosen = lines.filter(({ name }) => name === wanted || name.replace(/\.\d+$/, '') === wanted)
  const labels = (some: readonly Line[]): string => some.map(({ label }) => label).join(', ')
  if (chosen.length === 0) screen.note(`To restart a process, type restart and one of these names: ${labels(lines)}`)
  else screen.note(`Restarting ${labels(chosen)}`)
  for (const { supervised } of chosen) supervised.start()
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

/** The processes have consecutive ports, so one range lists them all. */
function seedRangeOf(environments: readonly Environment[]): string {
  const [first, ...others] = environments.map((env) => env['SHOAL_BIND']?.slice(`${HOST}:`.length))
  return `${HOST}:${[first, ...others.slice(-1)].join('-')}`
}

/** Adapts the settings of a deployment to a cluster on loopback. A variable that is not set stays unset. */
function withLocalSettings(env: Environment): Environment {
  const { SHOAL_ADVERTISE: _gossip, SHOAL_RPC_ADVERTISE: _calls, ...kept } = env
  const local: Record<string, string | undefined> = kept
  for (const name of CLEARED) if (env[name] !== undefined) local[name] = ''
  // The nodes would otherwise drop each other's gossip.
  const allowed = listFrom(env, 'SHOAL_ALLOW')?.join(',')
  if (allowed) local['SHOAL_ALLOW'] = `${allowed},${HOST}`
  return local
}

function basePortFrom(env: Environment): number | undefined {
  const text = settingFrom(env, 'PORT')
  if (text === undefined || text === '') return undefined
  if (/^\d+$/.test(text) && Number(text) <= PORT_MAX) return Number(text) || undefined
  throw new CliError('usage', `PORT must be a port number up to ${PORT_MAX}, got ${describe(text)}`)
}
