/**
 * Tests Ctrl-C for a program that runs under npm, a shell script or tsx. The terminal signals the whole process group
 * and the runner may forward the signal, so the program receives the signal several times.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { BuiltPackage } from '../../support/package/built-package.ts'
import { until } from '../../support/until.ts'

const PROGRAM = `
import { closeOnSignal, createNode } from 'shoal'
const say = (line) => process.stdout.write(line + '\\n')
const node = await createNode({ cluster: 'runners', bind: '127.0.0.1:0' })
closeOnSignal(node)
const slow = () => new Promise((resolve) => {
  say('called')
  process.once('SIGINT', () => setTimeout(resolve, 300))
})
await node.provide('jobs', { slow }, { stop: () => say('stop hook') })
await node.callCb('jobs', 'slow', [])
say('answered')
`

const SCRIPT = `
node program.mjs &
child=$!
trap 'kill -INT $child' INT
wait $child
wait $child
`

const TSX = resolve(import.meta.dirname, '../../../node_modules/.bin/tsx')

let built: BuiltPackage
let folder = ''
const running: ChildProcess[] = []

beforeAll(async () => {
  built = await BuiltPackage.make()
  folder = join(built.home, '../..')
  await writeFile(join(folder, 'program.mjs'), PROGRAM)
  await writeFile(join(folder, 'run.sh'), SCRIPT)
  await writeFile(join(folder, 'package.json'), JSON.stringify({ scripts: { start: 'node program.mjs' } }))
})

afterAll(async () => {
  for (const { pid } of running) {
    try {
      if (pid !== undefined) process.kill(-pid, 'SIGKILL')
    } catch {} // The process group has already exited.
  }
  await built?.remove()
})

it.skipIf(process.platform === 'win32').each([
  ['npm', 'run', 'start'],
  ['sh', 'run.sh'],
  [TSX, 'watch', 'program.mjs'],
])('one Ctrl-C for %s %s lets running calls and stop hooks finish', async (command, ...args) => {
  const child = spawn(command, args, { cwd: folder, detached: true, stdio: ['ignore', 'pipe', 'pipe'] })
  running.push(child)
  let text = ''
  const hear = (chunk: Buffer): unknown => (text += String(chunk))
  child.stdout.on('data', hear)
  child.stderr.on('data', hear)
  const closed = once(child, 'close')
  await until('the program serves the call', () => text.includes('called\n'), { within: 20_000, show: () => text })
  process.kill(-(child.pid as number), 'SIGINT')
  await closed
  expect(text).toContain('answered\nstop hook\n')
})
