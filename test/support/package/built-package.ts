/**
 * Installs the package as a user would have it, under `node_modules/shoal` of a temporary folder, and runs programs
 * against it. The files come from `dist`, which `npm test` and `npm run test:full` build first.
 */
import { spawn } from 'node:child_process'
import { copyFile, cp, mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'

export interface ProgramResult {
  /** `null` if a signal ended the program, including the kill after the time limit. */
  readonly code: number | null
  readonly signal: NodeJS.Signals | null
  readonly stdout: string
  readonly stderr: string
}

export interface RunOptions {
  readonly limitMs?: number
  /** A wrapper command, with its arguments, that runs the program. */
  readonly through?: readonly string[]
  /** Additional environment variables. */
  readonly env?: Readonly<Record<string, string>>
}

export class BuiltPackage {
  readonly #folder: string
  #programs = 0

  private constructor(folder: string) {
    this.#folder = folder
  }

  static async make(): Promise<BuiltPackage> {
    const root = resolve(import.meta.dirname, '../../..')
    const folder = await mkdtemp(join(tmpdir(), 'shoal-package-'))
    const home = join(folder, 'node_modules/shoal')
    await mkdir(home, { recursive: true })
    await copyFile(join(root, 'package.json'), join(home, 'package.json'))
    // Windows lets every user create a junction, but not a symbolic link. Other systems ignore the type.
    await symlink(join(root, 'node_modules'), join(home, 'node_modules'), 'junction')
    await cp(join(root, 'dist'), join(home, 'dist'), { recursive: true })
    return new BuiltPackage(folder)
  }

  /** Runs a program until it exits, or kills it after `limitMs`. */
  async run(
    extension: 'cjs' | 'mjs',
    source: string,
    { through = [], ...options }: RunOptions = {},
  ): Promise<ProgramResult> {
    const file = join(this.#folder, `program-${++this.#programs}.${extension}`)
    await writeFile(file, source)
    return this.#spawn([...through, process.execPath, file], options)
  }

  /** Runs the package's CLI with additional environment variables. */
  cli(args: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<ProgramResult> {
    return this.#spawn([process.execPath, join(this.home, 'dist/cli.js'), ...args], { env })
  }

  /** The folder of the user's project. */
  get folder(): string {
    return this.#folder
  }

  /** The folder in which the package is installed. */
  get home(): string {
    return join(this.#folder, 'node_modules/shoal')
  }

  #spawn([command = '', ...args]: readonly string[], { limitMs = 90_000, env }: RunOptions): Promise<ProgramResult> {
    return new Promise((done, reject) => {
      const child = spawn(command, args, {
        stdio: ['ignore', 'pipe', 'pipe'],
        cwd: this.#folder,
        ...(env === undefined ? {} : { env: { ...process.env, ...env } }),
      })
      const limit = setTimeout(() => child.kill('SIGKILL'), limitMs)
      let [stdout, stderr] = ['', '']
      child.stdout.on('data', (chunk: Buffer) => {
        stdout += chunk.toString()
      })
      child.stderr.on('data', (chunk: Buffer) => {
        stderr += chunk.toString()
      })
      child.on('error', reject)
      child.on('close', (code, signal) => {
        clearTimeout(limit)
        done({ code, signal, stdout, stderr })
      })
    })
  }

  remove(): Promise<void> {
    return rm(this.#folder, { recursive: true, force: true })
  }
}
