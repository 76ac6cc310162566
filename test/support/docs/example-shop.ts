/**
 * Starts a copy of `examples/shop` with `npm start`, and triggers the drills of its README. The example uses the built
 * package in `dist`. `shoal up` chooses free ports.
 */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { appendFile, cp, mkdtemp, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { until } from '../until.ts'

const ROOT = resolve(import.meta.dirname, '../../..')
const EXAMPLE = join(ROOT, 'examples/shop')
const START_MS = 240_000

/** The reason to skip a test of the example, or undefined if the example can run. */
export const shopMissing: string | undefined = existsSync(join(EXAMPLE, 'node_modules/@electric-sql/pglite'))
  ? undefined
  : 'needs `npm ci --include=dev --ignore-scripts` in examples/shop'

/** The arguments of `shoal publish` that start each drill, and those that end it. */
export const DRILLS = {
  kill: ['drill.kill.checkout.1'],
  killDatabase: ['drill.kill.database.1'],
  slow: ['drill.slow', '700'],
  endSlow: ['drill.slow', '0'],
  overload: ['drill.load', '150'],
  endOverload: ['drill.load', '10'],
  batch: ['drill.batch', '2000'],
  canary: ['drill.canary', '1'],
  endCanary: ['drill.canary', '0'],
  rollBackOne: ['drill.rollback', '1'],
  rollBackBoth: ['drill.rollback', '2'],
  endRollback: ['drill.rollback', '0'],
  stopMailer: ['drill.stop.mailer.1'],
} as const

export interface RunningShop {
  /** The address of the HTTP gateway, without a final slash. */
  readonly url: string
  /** The address of `shoal ui`, with its token. */
  readonly uiUrl: string
  /** Everything that `npm start` has printed. */
  output(): string
  /** Runs the CLI against the shop, and resolves with its standard output. Rejects if the command fails. */
  cli(...args: readonly string[]): Promise<string>
  drill(name: keyof typeof DRILLS): Promise<void>
  /** Types `restart NAME`, which ends the drills that kill or stop a process. */
  restart(name: string): void
  /** Presses Ctrl-C, waits until all processes have exited, and removes the copy. */
  stop(): Promise<void>
}

/** Copies the example to a temporary folder, so that tests which run at the same time do not share its build output. */
export async function copyShop(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'shoal-shop-'))
  await cp(EXAMPLE, folder, {
    recursive: true,
    filter: (path) => !/shop[\\/](node_modules|dist|data|\.env)$/.test(path),
  })
  await symlink(join(EXAMPLE, 'node_modules'), join(folder, 'node_modules'))
  return folder
}

/**
 * Resolves when every service runs and the load generator has begun. The shop uses PGlite unless `env` has a
 * `DATABASE_URL`. Each of `extraRoles` adds a process to the Procfile.
 */
export async function startShop(
  env: Readonly<Record<string, string>> = {},
  extraRoles: readonly string[] = [],
): Promise<RunningShop> {
  const cwd = await copyShop()
  for (const role of extraRoles) await appendFile(join(cwd, 'Procfile'), `${role}: node dist/src/main.js ${role}\n`)
  // A process group of its own receives a signal as it would from a terminal.
  const child = spawn('npm', ['start'], { cwd, env: { ...process.env, DATABASE_URL: '', ...env }, detached: true })
  const closed = once(child, 'close')
  let output = ''
  let isClosed = false
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += chunk))
  child.stdin.on('error', () => {}) // A write fails if the shop has exited, which the test notices.
  const interrupt = (): void => {
    try {
      if (!isClosed && child.pid !== undefined) process.kill(-child.pid, 'SIGINT')
    } catch {} // The last process has just exited.
  }
  process.on('exit', interrupt)
  child.on('close', () => {
    isClosed = true
    process.off('exit', interrupt)
  })
  const stop = async (): Promise<void> => {
    interrupt()
    await closed
    await rm(cwd, { recursive: true, force: true })
  }
  const printed = (pattern: RegExp): Promise<string> => {
    const poll = (): string | undefined => {
      if (isClosed || /\| exited with code/.test(output)) throw new Error(`the shop did not start:\n${output}`)
      return pattern.exec(output)?.[1]
    }
    return until(`the shop prints ${pattern}`, poll, { within: START_MS, every: 100, show: () => output })
  }

  try {
    const seed = await printed(/--seed[= ]"?([\d.:-]+)/)
    const url = await printed(/the shop is at (http:[^"]+)\/products/)
    const uiUrl = await printed(/^ui +\| (http:\S+)\n/m)
    await printed(/(sending visitors)/)
    const cli = async (...args: readonly string[]): Promise<string> => {
      const command = [join(ROOT, 'dist/cli.js'), ...args, '--cluster', 'shop', '--seed', seed]
      const options = { env: { ...process.env, ...env }, timeout: 120_000 }
      return (await promisify(execFile)(process.execPath, command, options)).stdout
    }
    // A process may still be starting, in which case nobody has accepted the event and it is published again.
    const drill = async (name: keyof typeof DRILLS): Promise<void> => {
      let failure: unknown
      const publish = (): Promise<boolean> =>
        cli('publish', ...DRILLS[name]).then(
          () => true,
          (error: Error) => {
            failure = error.message
            return false
          },
        )
      await until(`the drill '${name}' is accepted`, publish, { every: 500, show: () => failure })
    }
    for (const [service, count] of Object.entries({ catalog: '3', checkout: '2' }))
      await cli('wait', service, '--instances', count, '--timeout', '100')
    return {
      url,
      uiUrl,
      output: () => output,
      cli,
      drill,
      restart: (name) => void child.stdin.write(`restart ${name}\n`),
      stop,
    }
  } catch (error) {
    await stop()
    throw error
  }
}
