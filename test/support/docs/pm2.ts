/** Runs a PM2 daemon for one test, and reads the commands for it from the guide "Docker Compose, systemd and PM2". */
import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { onTestFinished } from 'vitest'

const page = readFileSync(new URL('../../../docs/guide/deployment.md', import.meta.url), 'utf8')
const section = /^## PM2$.*?^## /ms.exec(page)?.[0] ?? ''

/** Returns the first group of `pattern` in the guide's section about PM2. */
export function pm2Advice(pattern: RegExp): string {
  const text = pattern.exec(section)?.[1]
  if (text === undefined) throw new Error(`The section about PM2 does not match ${pattern}`)
  return text
}

export function reloadArguments(): string[] {
  return pm2Advice(/^pm2 (reload .*)$/m).split(' ')
}

export const PM2_PROGRAM: string = createRequire(import.meta.url).resolve('pm2/bin/pm2')

/** The environment of the PM2 commands for a project in `folder`. */
export function pm2Environment(folder: string, keys: readonly string[]): NodeJS.ProcessEnv {
  return {
    PATH: process.env['PATH'],
    SHOAL_KEYS: keys.join(),
    PM2_HOME: join(folder, 'pm2'),
    // These variables switch off PM2's update checks and its monitoring agent, which would contact its servers.
    PM2_DISCRETE_MODE: 'true',
    PM2_DISABLE_VERSION_CHECK: 'true',
    PM2_NO_INTERACTION: 'true',
  }
}

/**
 * Returns a function that runs a PM2 command with `keys` in `SHOAL_KEYS`, and resolves with its output. The first command
 * starts a daemon, which is stopped after the test.
 */
export function pm2In(folder: string): (args: readonly string[], keys: readonly string[]) => Promise<string> {
  onTestFinished(async () => {
    // The daemon leads a process group, which includes the workers.
    const pid = Number(await readFile(join(folder, 'pm2/pm2.pid'), 'utf8').catch(() => ''))
    if (pid > 1) process.kill(-pid, 'SIGKILL')
  })
  return async (args, keys) => {
    const options = { cwd: folder, env: pm2Environment(folder, keys), timeout: 180_000 }
    return (await promisify(execFile)(process.execPath, [PM2_PROGRAM, ...args], options)).stdout
  }
}

export interface Calls {
  /** The workers that have answered. */
  readonly pids: Set<number>
  readonly failures: readonly string[]
  stop(): Promise<unknown>
}

/** Keeps eight calls in flight until `stop` is called or the test ends. Each call returns the pid of its worker. */
export function keepCalling(call: () => Promise<number>): Calls {
  const pids = new Set<number>()
  const failures: string[] = []
  let isCalling = true
  onTestFinished(() => {
    isCalling = false
  })
  const callers = Array.from({ length: 8 }, async () => {
    while (isCalling)
      await call().then(
        (pid) => pids.add(pid),
        (error) => failures.push(String(error)),
      )
  })
  return {
    pids,
    failures,
    stop() {
      isCalling = false
      return Promise.all(callers)
    },
  }
}
