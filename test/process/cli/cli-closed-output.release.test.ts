/** Runs the built CLI with an output that is closed, full or without a size. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { open, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { afterEach, beforeEach, expect, it, onTestFinished } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { CliCluster } from '../../support/cli/cli-cluster.ts'
import { OPERATOR_TOKEN } from '../../support/cli/run-cli.ts'
import { temporaryFolder } from '../../support/temporary-file.ts'

const CLI = resolve(import.meta.dirname, '../../../dist/cli.js')
const OLD_KEY = Buffer.alloc(32, 1).toString('base64')
const NEW_KEY = Buffer.alloc(32, 2).toString('base64')
const APP = `process.on('SIGTERM', () => {
  console.log('stopping')
  setTimeout(() => process.exit(require('fs').writeFileSync('saved', '')), 100)
})
setTimeout(() => {}, 60_000)
console.log('ready')`
const cluster = new CliCluster()
let node: ShoalNode
let cwd: string
let env: Record<string, string>

beforeEach(async () => {
  cluster.keys = [OLD_KEY]
  node = await cluster.start('api')
  await node.provide('users', {
    fail: () => Promise.reject(new Error('broken')),
    async *feed() {
      for (;;) yield 1
    },
  })
  cwd = temporaryFolder()
  env = {
    SHOAL_CLUSTER: 'shop',
    SHOAL_SEEDS: node.address,
    SHOAL_KEYS: OLD_KEY,
    SHOAL_NEW_KEY: NEW_KEY,
    SHOAL_OPERATOR_TOKENS: OPERATOR_TOKEN,
  }
})
afterEach(() => cluster.close())

/** Runs a command with a closed stderr. Its stdout is closed too, unless it is a file descriptor. */
async function exitCodeOf(line: string, stdout: number | 'pipe' = 'pipe'): Promise<number> {
  const args = [CLI, ...line.split(' '), '--timeout', '20']
  const child = spawn(process.execPath, args, { cwd, env, stdio: ['ignore', stdout, 'pipe'] })
  onTestFinished(() => void child.kill('SIGKILL'))
  child.stdout?.destroy()
  child.stderr?.destroy()
  return (await once(child, 'close'))[0]
}

const outputOf = async (...args: string[]): Promise<string> =>
  (await promisify(execFile)(process.execPath, args, { env })).stdout

it('every command shuts down gracefully and keeps its exit code when its pipes are closed', async () => {
  await writeFile(join(cwd, 'app.cjs'), APP)
  await writeFile(join(cwd, 'Procfile'), `app: "${process.execPath}" app.cjs`)
  await node.subscribe('placed', () => {})
  await cluster.crash(await cluster.start('crashed'))
  let ticks = 0
  let running = ''
  // Commands that follow the cluster notice the closed pipe only when they have something to print.
  const timer = setInterval(() => {
    if (running === 'watch') void node.provide(`service${ticks}`, { get: () => 1 })
    if (running.startsWith('listen')) void node.publish('drain', 1) // An event may have the name of a command.
    node.report(new Error(`fault ${ticks++}`))
  }, 500)
  onTestFinished(() => clearInterval(timer))
  const codes = {
    doctor: 1,
    'forget crashed': 0,
    faults: 0,
    members: 0,
    services: 0,
    'call users.feed': 0,
    'call users.fail --json': 1,
    'publish placed --name publisher': 0,
    'listen drain --name listener': 0,
    'runs --json': (await cluster.shoal('runs --json')).code,
    watch: 0,
    top: 0,
    ui: 0,
    'bench users.fail --force --duration 0.2': 1,
    'inspect api': 0,
    'drain api': 0,
    'resume api': 0,
    'wait users': 0,
    'completion bash': 0,
    'keys rotate': 0,
    up: 0,
  }
  const commands = (await outputOf(CLI, '--help'))
    .split('Commands:')[1]
    ?.split('\n\n')[0]
    ?.match(/(?<=^ {2})\w+/gm)
  expect(new Set(Object.keys(codes).map((line) => line.split(' ')[0]))).toEqual(new Set(commands))

  for (const [line, code] of Object.entries(codes)) {
    running = line
    expect(await exitCodeOf(line), line).toBe(code)
    const member = line.split('--name ')[1]
    if (member !== undefined) await cluster.waitForState(member, 'left')
  }
  expect(await cluster.shoal('members', { SHOAL_KEYS: NEW_KEY })).toMatchObject({ code: 0 })
  expect(existsSync(join(cwd, 'saved'))).toBe(true)
}, 180_000)

it.skipIf(!existsSync('/dev/full'))('a full disk fails a command, unless the command changes nodes', async () => {
  const full = await open('/dev/full', 'w')
  onTestFinished(() => full.close())
  expect(await exitCodeOf('members', full.fd)).toBe(1)
  expect(await exitCodeOf('drain api', full.fd)).toBe(0)
  expect(await exitCodeOf('--json', full.fd)).toBe(2)
})

it('a table is complete on a terminal without a size', async () => {
  const terminal = 'data:text/javascript,Object.assign(process.stdout,{isTTY:true,columns:0,rows:0})'
  expect(await outputOf('--import', terminal, CLI, 'members', '--timeout', '20')).toContain(node.address)
})
