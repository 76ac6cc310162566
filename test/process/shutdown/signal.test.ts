/** Tests `closeOnSignal` in real processes. */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { BuiltPackage } from '../../support/package/built-package.ts'

let built: BuiltPackage

beforeAll(async () => {
  built = await BuiltPackage.make()
})

afterAll(() => built?.remove())

/** The time limit only ends a program that hangs. */
const run = (source: string) => built.run('mjs', source, { limitMs: 25_000 })

const PROLOGUE = `
import { closeOnSignal, createNode } from 'shoal'
const options = { cluster: 'signal', bind: '127.0.0.1:0' }
const observer = await createNode({ ...options, name: 'observer' })
const node = await createNode({ ...options, name: 'node', seeds: [observer.address] })
const say = (line) => process.stdout.write(line + '\\n')
observer.on('member', ({ type, member }) => { if (member.name === 'node') say(type) })
`

it('on the first signal the node finishes its calls, leaves and closes, and the process exits by that signal', async () => {
  const { code, signal, stdout, stderr } = await run(
    `${PROLOGUE}
closeOnSignal(node, ['SIGTERM'])
let finish
await node.provide('jobs', { slow: () => new Promise((resolve) => { finish = resolve }) }, { stop: () => say('stop hook') })
await observer.waitForServices(['jobs'])
const call = observer.callCb('jobs', 'slow', []).then(() => say('answered'))
while (finish === undefined) await new Promise((resolve) => setImmediate(resolve))
process.kill(process.pid, 'SIGTERM')
for await (const { type } of observer.watch('jobs')) if (type === 'down') break
say('delisted')
finish()
`,
  )
  expect({ code, signal, stderr }).toEqual({ code: null, signal: 'SIGTERM', stderr: '' })
  const lines = stdout.trim().split('\n')
  const order = (line: string): number => lines.indexOf(line)
  expect(order('delisted')).toBeGreaterThanOrEqual(0)
  expect(order('answered')).toBeGreaterThan(order('delisted'))
  expect(order('leave')).toBeGreaterThan(order('delisted'))
  expect(lines.at(-1)).toBe('stop hook')
})

it.each([
  ['whichever is faster', ''],
  ['even if that node has exit: false', ', { exit: false }'],
])('with two nodes, the process exits after the last one has closed, %s', async (_which, options) => {
  const { code, signal, stdout, stderr } = await run(
    `${PROLOGUE}
closeOnSignal(observer, ['SIGTERM'])
closeOnSignal(node, ['SIGTERM']${options})
let finish
await node.provide('jobs', { slow: () => new Promise((resolve) => { finish = resolve }) }, { stop: () => say('stop hook') })
const call = node.callCb('jobs', 'slow', []).then(() => say('answered'))
process.kill(process.pid, 'SIGTERM')
while (observer.health().ready || node.health().ready) await new Promise((resolve) => setImmediate(resolve))
finish()
setTimeout(() => process.exit(1), 60_000)
`,
  )
  expect({ code, signal, stderr }).toEqual({ code: null, signal: 'SIGTERM', stderr: '' })
  expect(stdout.split('\n').filter((line) => line !== 'leave')).toEqual(['answered', 'stop hook', ''])
})

it('a later second signal ends the process while a call is still running', async () => {
  const { code, signal } = await run(
    `${PROLOGUE}
closeOnSignal(node, ['SIGTERM', 'SIGINT'], { drain: 60_000 })
let isRunning = false
await node.provide('jobs', { endless: () => { isRunning = true; return new Promise(() => {}) } })
await observer.waitForServices(['jobs'])
observer.callCb('jobs', 'endless', [], { timeout: 60_000 }).catch(() => {})
while (!isRunning) await new Promise((resolve) => setImmediate(resolve))
process.kill(process.pid, 'SIGINT')
while (node.health().ready) await new Promise((resolve) => setImmediate(resolve))
setInterval(() => process.kill(process.pid, 'SIGTERM'), 20)
`,
  )
  expect({ code, signal }).toEqual({ code: null, signal: 'SIGTERM' })
})

it('a repeated signal does not force an exit, even if the event loop stalls between the two signals', async () => {
  const { stdout, signal } = await run(
    `${PROLOGUE}
closeOnSignal(node)
await node.provide('jobs', { slow: () => 1 }, { stop: () => new Promise((resolve) => setTimeout(resolve, 200)).then(() => say('stop hook')) })
process.once('SIGINT', () => {
  process.kill(process.pid, 'SIGINT')
  const endAt = performance.now() + 700
  while (performance.now() < endAt);
})
process.kill(process.pid, 'SIGINT')
`,
  )
  expect({ stdout: stdout.includes('stop hook'), signal }).toEqual({ stdout: true, signal: 'SIGINT' })
})

it.each([
  ['a start hook', `await node.provide('slow', {}, { start: ({ signal }) => (ready(), later(signal)) })`],
  ['waitForServices', `setImmediate(ready); await node.waitForServices(['none'])`],
  ['its own async step before provide', `ready(); await later(); await node.provide('late', {})`],
  ['createNode of another node', `ready(); const other = await createNode(options); closeOnSignal(other)`],
])('a signal that arrives during %s lets the stop hooks finish', async (_where, rest) => {
  const { code, signal, stdout, stderr } = await run(
    `${PROLOGUE}
const later = (signal) => new Promise((resolve, reject) => {
  setTimeout(resolve, 100)
  signal?.addEventListener('abort', () => reject(signal.reason))
})
const ready = () => process.kill(process.pid, 'SIGTERM')
closeOnSignal(node)
async function main() {
  await node.provide('queue', {}, { stop: () => new Promise((resolve) => setTimeout(resolve, 300)).then(() => say('stop hook')) })
  ${rest}
  say('went on')
}
main().catch((error) => { console.error(error); process.exit(1) })
`,
  )
  expect({ code, signal, stderr }).toEqual({ code: null, signal: 'SIGTERM', stderr: '' })
  expect(stdout).toContain('stop hook\n')
})

it('two copies of the package in one process wait for each other', async () => {
  const { signal, stdout } = await run(
    `${PROLOGUE}
import { createRequire } from 'node:module'
const copy = createRequire(import.meta.url)('shoal')
const own = await copy.createNode({ ...options, seeds: [observer.address] })
let finish
await own.provide('jobs', { slow: () => new Promise((resolve) => { finish = resolve }) })
const call = own.callCb('jobs', 'slow', []).then(() => say('answered'))
closeOnSignal(node)
copy.closeOnSignal(own)
if (copy.closeOnSignal === closeOnSignal) say('one copy')
process.kill(process.pid, 'SIGTERM')
observer.on('member', ({ type, member }) => { if (type === 'leave' && member.name === 'node') finish() })
`,
  )
  expect(signal).toBe('SIGTERM')
  expect(stdout).toContain('answered\n')
  expect(stdout).not.toContain('one copy')
})

it('with exit: false the process exits by itself, and the signal listeners are removed', async () => {
  const { code, signal, stdout } = await run(
    `${PROLOGUE}
closeOnSignal(node, ['SIGTERM'], { exit: false })
const off = closeOnSignal(observer, ['SIGINT'])
off()
say('listeners ' + process.listenerCount('SIGINT'))
observer.on('member', ({ type, member }) => { if (type === 'leave' && member.name === 'node') void observer.close() })
process.kill(process.pid, 'SIGTERM')
process.on('exit', () => say('listeners ' + process.listenerCount('SIGTERM')))
`,
  )
  expect({ code, signal }).toEqual({ code: 0, signal: null })
  expect(stdout.match(/listeners \d/g)).toEqual(['listeners 0', 'listeners 0'])
})

const LAST_STEP = `${PROLOGUE}
const later = () => new Promise((resolve) => setTimeout(resolve, 20))
await node.provide('jobs', {}, { stop: () => say('stop hook') })
`
const linesOf = (stdout: string): string[] => stdout.split('\n').filter((line) => line !== 'leave' && line !== '')

it('afterClose runs when the node is closed, and the process waits for the last step of every node', async () => {
  const { signal, stdout, stderr } = await run(
    `${LAST_STEP}
closeOnSignal(observer)
closeOnSignal(node, {
  afterClose: async () => {
    say(await node.callCb('jobs', 'any', []).catch((error) => error.code))
    await later()
    say('flushed')
  },
})
process.kill(process.pid, 'SIGTERM')
`,
  )
  expect({ signal, stderr }).toEqual({ signal: 'SIGTERM', stderr: '' })
  expect(linesOf(stdout)).toEqual(['stop hook', 'CLOSED', 'flushed'])
})

it('an error of afterClose is printed with its stack, and the process still exits by the signal', async () => {
  const { signal, stderr } = await run(
    `${LAST_STEP}
closeOnSignal(node, { afterClose: function flushSpans() { throw new Error('no collector') } })
process.kill(process.pid, 'SIGTERM')
`,
  )
  expect(signal).toBe('SIGTERM')
  expect(stderr).toMatch(/SHOAL_SERVICE_FAILED.*afterClose.*no collector.*at flushSpans/s)
})

it('an afterClose that hangs is reported as a fault, and the process still exits by the signal', async () => {
  const { signal, stdout } = await run(
    `${LAST_STEP}
node.on('fault', (fault) => fault.code === 'SERVICE_FAILED' && say(fault.reason))
closeOnSignal(observer)
closeOnSignal(node, { afterClose: () => new Promise(() => {}) })
process.kill(process.pid, 'SIGTERM')
`,
  )
  expect({ signal, lines: linesOf(stdout) }).toEqual({ signal: 'SIGTERM', lines: ['stop hook', 'after-close-timeout'] })
}, 30_000)

it('a later second signal ends the process while afterClose is still running', async () => {
  const { signal, stderr } = await run(
    `${LAST_STEP}
closeOnSignal(node, { afterClose: () => new Promise(() => setInterval(() => process.kill(process.pid, 'SIGINT'), 20)) })
process.kill(process.pid, 'SIGTERM')
`,
  )
  expect({ signal, stderr }).toEqual({ signal: 'SIGINT', stderr: '' })
})

it('where the platform is Windows, the process exits with the code 130 after Ctrl-C', async () => {
  const { code, signal } = await run(
    `${LAST_STEP}
closeOnSignal(node, { afterClose: () => Object.defineProperty(process, 'platform', { value: 'win32' }) })
process.emit('SIGINT', 'SIGINT')
`,
  )
  expect({ code, signal }).toEqual({ code: 130, signal: null })
})
