/** Sets up the app `users` with the configuration, the options and the commands of the guide's recipe for PM2. */
import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { onTestFinished } from 'vitest'
import { createNode, type ShoalNode } from '../../../src/index.ts'
import { freePortRange } from '../network/free-ports.ts'
import { BuiltPackage } from '../package/built-package.ts'
import { PM2_PROGRAM, pm2Advice, pm2Environment, pm2In } from './pm2.ts'
import { recipeText } from './recipe.ts'

export interface Release {
  /** Code that runs between `createNode` and `provide`. */
  readonly setUp?: string
  /** The body of the `start` hook. */
  readonly start?: string
}

export interface Pm2App {
  /** Starts a node in the cluster of the workers. Their method `users.pid` returns the pid of a worker. */
  join(): Promise<ShoalNode>
  /** Replaces the program that new workers run. */
  install(release: Release): void
  pm2(args: readonly string[]): Promise<string>
  /** Runs the guide's deploy script in a shell. */
  deploy(): Promise<{ code: unknown; stderr: string }>
  /** Returns the workers that PM2 lists. */
  listed(): Promise<{ pid: number; name: string }[]>
  /** Returns the pids of all workers that have ever started, whether PM2 lists them or not. */
  started(): number[]
}

const program = ({ setUp = '', start = '' }: Release): string => `
import { appendFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { closeOnSignal, createNode } from 'shoal'
appendFileSync('started', process.pid + ' ')
const node = await createNode()
closeOnSignal(node)
${setUp}
await node.provide('users', { pid: () => sleep(200, process.pid) }, {
  async start() { ${start} },
  ${pm2Advice(/`(startTimeout: \w+)`/)},
})
${pm2Advice(/`(process\.send.*?)`/)}
`

const GUIDE_WORKERS = Number(pm2Advice(/instances: (\d+)/))

/** Returns a folder with the commands `pm2` and `npx`. This `npx` runs only shoal, so that it never asks a registry. */
function writeCommands(built: BuiltPackage): string {
  const bin = join(built.folder, 'bin')
  mkdirSync(bin)
  const run = (file: string): string => `exec '${process.execPath}' '${file}' "$@"`
  const commands = {
    pm2: run(PM2_PROGRAM),
    npx: `[ "$1" = shoal ] && shift && ${run(join(built.home, 'dist/cli.js'))}`,
  }
  for (const [name, line] of Object.entries(commands))
    writeFileSync(join(bin, name), `#!/bin/sh\n${line}\n`, { mode: 0o755 })
  return bin
}

/** `workers` replaces the guide's number of workers. */
export async function createPm2App(workers?: number): Promise<Pm2App> {
  const built = await BuiltPackage.make()
  onTestFinished(() => built.remove())
  const range = await freePortRange(16)
  const withFreePorts = (text: string): string => text.replaceAll('127.0.0.1:7946-7961', range.text)
  const config = recipeText('deployment', '// ecosystem.config.cjs').replace(
    /(?<=instances: )\d+/,
    (count) => `${workers ?? count}`,
  )
  writeFileSync(join(built.folder, 'ecosystem.config.cjs'), withFreePorts(config))
  const script = pm2Advice(/^```sh\n(APP=.*?)^```/ms).replace(
    /(?<=--instances )\d+/,
    (count) => `${(Number(count) * (workers ?? GUIDE_WORKERS)) / GUIDE_WORKERS}`,
  )
  const bin = writeCommands(built)
  const keys = [randomBytes(32).toString('base64')]
  const pm2 = pm2In(built.folder)
  return {
    async join() {
      const node = await createNode({ cluster: 'shop', bind: '127.0.0.1:0', seeds: [range.text], keys })
      onTestFinished(() => node.close())
      return node
    },
    install: (release) => writeFileSync(join(built.folder, 'server.mjs'), program(release)),
    pm2: (args) => pm2(args, keys),
    deploy() {
      const env = { ...pm2Environment(built.folder, keys), PATH: `${bin}${delimiter}${process.env['PATH']}` }
      return new Promise((resolve) => {
        execFile('sh', ['-c', withFreePorts(script)], { cwd: built.folder, env }, (error, _, stderr) =>
          resolve({ code: error === null ? 0 : error.code, stderr }),
        )
      })
    },
    listed: async () => JSON.parse(await pm2(['jlist'], keys)),
    started: () => readFileSync(join(built.folder, 'started'), 'utf8').trim().split(' ').map(Number),
  }
}
