/** Tests restarts by `tsx watch` and `node --watch` while an endless stream ignores `drainSignal`. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { isTsxWatchCommand } from '../../../src/node/shutdown/file-watcher.ts'
import { BuiltPackage } from '../../support/package/built-package.ts'
import { until } from '../../support/until.ts'

const TSX = resolve(import.meta.dirname, '../../../node_modules/.bin/tsx')

/** With these options, only a shortened shutdown ever reaches the stop hook while the stream is open. */
const program = (version: number, afterSignal = ''): string => `
import { setTimeout as sleep } from 'node:timers/promises'
import { closeOnSignal, createNode } from 'shoal'
const say = (line) => process.stdout.write(line + '\\n')
say('pid ' + process.pid)
const options = { cluster: 'watch', bind: '127.0.0.1:0' }
const node = await createNode(options)
closeOnSignal(node, { drain: Infinity })
let isEndless = true
async function* feed() { while (isEndless) yield await sleep(20, 1) }
node.on('shutdown', async () => { say('shutting down'); ${afterSignal} })
await node.provide('greeter', { feed }, { stop: () => say('stop hook') })
const reader = await createNode({ ...options, seeds: [node.address] })
await reader.waitForServices(['greeter'])
let items = 0
try {
  for await (const _ of reader.streamCb('greeter', 'feed', [], { timeout: Infinity }))
    if (++items === 1) say('version ${version} streams')
} catch {}
`

let built: BuiltPackage
let programs = 0

beforeAll(async () => {
  built = await BuiltPackage.make()
})

afterAll(() => built?.remove())

async function start([command = '', ...args]: readonly string[], source: string) {
  const file = join(built.home, `../../server-${++programs}.mjs`)
  await writeFile(file, source)
  const child = spawn(command, [...args, file], { detached: true, stdio: ['ignore', 'pipe', 'pipe'] })
  const closed = once(child, 'close')
  onTestFinished(async () => {
    try {
      if (child.pid !== undefined) process.kill(-child.pid, 'SIGKILL')
    } catch {} // The process group has already exited.
    await closed
  })
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += String(chunk)))
  const printed = (text: string) => until(`'${text}' is printed`, () => output.includes(text), { show: () => output })
  await printed('version 1 streams')
  return { file, printed, output: () => output }
}

it.each([
  ['tsx watch', [TSX, 'watch']],
  ['node --watch', [process.execPath, '--watch']],
])('%s restarts the program without waiting for the stream, and the stop hooks run', async (_name, command) => {
  const { file, printed, output } = await start(command, program(1))
  // A watcher can miss a change right after its start, so the file is saved until the old version shuts down.
  let savedAt = Number.NEGATIVE_INFINITY
  await until('the old version shuts down', async () => {
    if (output().includes('shutting down')) return true
    if (performance.now() - savedAt < 10_000) return false
    savedAt = performance.now()
    return writeFile(file, program(2)).then(() => false)
  })
  await printed('version 2 streams')
  expect(output()).toContain('stop hook')
  expect(output()).not.toContain('Force killing')
})

it.each([
  ['under tsx without watch', [TSX]],
  ['under node --watch in production', ['env', 'NODE_ENV=production', process.execPath, '--watch']],
  ['with the variable of node --watch only inherited', ['env', 'WATCH_REPORT_DEPENDENCIES=1', process.execPath]],
])('%s, the shutdown waits for the stream', async (_name, command) => {
  const endLater = `await sleep(1_000); say('stream ends'); isEndless = false`
  const { printed, output } = await start(command, program(1, endLater))
  // The signal goes straight to the program, because tsx kills a program that is slow to confirm a forwarded signal.
  const pid = Number(/pid (\d+)/.exec(output())?.[1])
  expect(pid).toBeGreaterThan(1)
  process.kill(pid, 'SIGTERM')
  await printed('stop hook')
  expect(output()).toContain('stream ends\nstop hook')
})

it.each([
  ['node /app/node_modules/.bin/tsx watch server.ts', true],
  ['node /my app/node_modules/.bin/../tsx/dist/cli.mjs watch --clear-screen=false server.ts', true],
  ['node /app/node_modules/.bin/tsx server.ts watch', false],
  ['node /app/node_modules/.bin/tsx tools/tsx watch', false],
  ['node supervisor.js watch', false],
])('the command line %s is tsx watch: %s', (commandLine, expected) => {
  expect(isTsxWatchCommand(commandLine)).toBe(expected)
})
