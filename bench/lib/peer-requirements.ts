/**
 * Prepares what a peer requires before it can be measured. Missing npm packages are installed from the peer's lock
 * file, Debian packages are installed only on request, and programs are compiled. A peer that cannot be prepared is
 * reported with the reason.
 */
import { exec, execFile } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'

const run = promisify(execFile)
export const PEERS_FOLDER: string = resolve(import.meta.dirname, '../peers')
const INSTALL_TIMEOUT_MS = 600_000

export interface PeerRequirements {
  /** Set if the peer runs only on Linux. Debian packages imply this requirement. */
  readonly linux?: true
  /** The folder that holds the peer's package.json, and the packages whose versions are printed. */
  readonly npm?: { readonly folder: string; readonly packages: readonly string[] }
  /** A development dependency of shoal, whose version is printed. */
  readonly devDependency?: string
  /** A program on the PATH, the arguments that print its version, and the Debian package that `--install` uses. */
  readonly program?: { readonly command: string; readonly versionArgs: readonly string[]; readonly debian: string }
  readonly debian?: readonly string[]
  readonly build?: {
    /** The folder that the compiler writes to. */
    readonly folder: string
    readonly command: string
    readonly args: readonly string[]
    readonly env?: Readonly<Record<string, string>>
  }
}

export type Readiness =
  { readonly ready: true; readonly versions: string } | { readonly ready: false; readonly reason: string }

export interface InstallOptions {
  /** Whether Debian packages may be installed, which requires root. */
  readonly install: boolean
  readonly log: (line: string) => void
}

export async function prepare(needs: PeerRequirements, options: InstallOptions): Promise<Readiness> {
  const { linux, npm, devDependency, program, debian, build } = needs
  if ((linux || debian !== undefined) && process.platform !== 'linux') return { ready: false, reason: 'it needs Linux' }
  try {
    const versions: string[] = []
    if (npm !== undefined) versions.push(...(await prepareNpm(npm, options)))
    if (devDependency !== undefined) versions.push(installedVersion(devDependency))
    if (program !== undefined) versions.push(await prepareProgram(program, options))
    if (debian !== undefined) versions.push(...(await prepareDebian(debian, options)))
    if (build !== undefined) await prepareBuild(build, options)
    return { ready: true, versions: versions.join(', ') }
  } catch (error) {
    return { ready: false, reason: reasonOf(error) }
  }
}

async function prepareNpm({ folder, packages }: NonNullable<PeerRequirements['npm']>, { log }: InstallOptions) {
  const cwd = join(PEERS_FOLDER, folder)
  const { dependencies } = readJson(join(cwd, 'package.json')) as { dependencies: Record<string, string> }
  const versionOf = (name: string): unknown => readJson(join(cwd, 'node_modules', name, 'package.json'))['version']
  // npm writes this file when an installation is complete.
  const isComplete = existsSync(join(cwd, 'node_modules/.package-lock.json'))
  if (!isComplete || packages.some((name) => versionOf(name) !== dependencies[name])) {
    log(`npm ci in bench/peers/${folder} (${packages.join(', ')})`)
    // On Windows, npm is a batch file, which only a shell can start.
    await promisify(exec)('npm ci --ignore-scripts --no-audit --no-fund', { cwd, timeout: INSTALL_TIMEOUT_MS })
  }
  return packages.map((name) => `${name} ${versionOf(name)}`)
}

function installedVersion(name: string): string {
  const { version } = readJson(resolve(PEERS_FOLDER, '../../node_modules', name, 'package.json'))
  if (version === undefined) throw new Error(`the package ${name} is not installed; run npm ci --include=dev`)
  return `${name} ${version}`
}

/** Returns an empty object if the file does not exist. */
function readJson(path: string): Record<string, unknown> {
  return existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : {}
}

/** Returns the version that the program prints. */
async function prepareProgram(
  { command, versionArgs, debian }: NonNullable<PeerRequirements['program']>,
  options: InstallOptions,
): Promise<string> {
  const version = async (): Promise<string> => (await run(command, versionArgs)).stdout.trim()
  try {
    return await version()
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
    if (!options.install) throw new Error(`${command} is not on the PATH; install it, or run as root with --install`)
    await prepareDebian([debian], options)
    return version()
  }
}

async function prepareDebian(packages: readonly string[], { install, log }: InstallOptions): Promise<string[]> {
  const missing: string[] = []
  for (const name of packages) if ((await debianVersion(name)) === undefined) missing.push(name)
  if (missing.length > 0) {
    const command = `apt-get install ${missing.join(' ')}`
    if (!install) throw new Error(`not installed: ${command} (or run as root with --install)`)
    log(command)
    const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive' }
    await run('apt-get', ['update', '-qq'], { env, timeout: INSTALL_TIMEOUT_MS })
    const args = ['install', '-y', '-qq', '--no-install-recommends', ...missing]
    await run('apt-get', args, { env, timeout: INSTALL_TIMEOUT_MS })
  }
  return Promise.all(packages.map(async (name) => `${name} ${await debianVersion(name)}`))
}

async function debianVersion(name: string): Promise<string | undefined> {
  try {
    // biome-ignore lint/suspicious/noTemplateCurlyInString: the format of dpkg-query
    const { stdout } = await run('dpkg-query', ['-W', '-f=${db:Status-Status} ${Version}', name])
    const [status, version] = stdout.split(' ')
    return status === 'installed' ? version : undefined
  } catch {
    return undefined // dpkg does not know the package, or this is not Debian.
  }
}

/** Compiles the program for every run, because the compiler or the runtime on the PATH may have changed. */
async function prepareBuild(build: NonNullable<PeerRequirements['build']>, { log }: InstallOptions): Promise<void> {
  log(`building bench/peers/${build.folder}`)
  mkdirSync(join(PEERS_FOLDER, build.folder), { recursive: true })
  const env = { ...process.env, ...build.env }
  await run(build.command, build.args, { cwd: PEERS_FOLDER, env, timeout: INSTALL_TIMEOUT_MS })
}

/** Condenses an error to one line. npm's path to its log file is omitted, because it is useless on other machines. */
function reasonOf(error: unknown): string {
  const { stderr = '', message } = error as Error & { readonly stderr?: string }
  const errorLines = stderr.split('\n').filter((line) => line.trim() !== '' && !line.includes('complete log'))
  return [message.split('\n')[0], ...errorLines.slice(0, 2)].join('; ').replaceAll('|', '/')
}
