/**
 * Tests that a program exits by itself after closing its nodes, so that no timer, socket or listener is left. The
 * programs use the installed ESM and CommonJS builds.
 */
import { once } from 'node:events'
import { createServer } from 'node:net'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { createNode } from '../../../src/index.ts'
import { BuiltPackage } from '../../support/package/built-package.ts'
import { pause } from '../../support/until.ts'

/** Only ends a program that hangs. */
const HANG_GUARD = { limitMs: 25_000 }

let built: BuiltPackage

beforeAll(async () => {
  built = await BuiltPackage.make()
})

afterAll(() => built?.remove())

const IMPORTS = {
  mjs: `import { createNode, defineService, isRpcError, isShoalError, method } from 'shoal'
import { createTestNetwork } from 'shoal/testing'
import { createHook, executionAsyncResource } from 'node:async_hooks'`,
  cjs: `const { createNode, defineService, isRpcError, isShoalError, method } = require('shoal')
const { createTestNetwork } = require('shoal/testing')
const { createHook, executionAsyncResource } = require('node:async_hooks')`,
} as const

const FORMATS = ['mjs', 'cjs'] as const

/**
 * Wraps `body` in a program that prints `done`, or exits with status 1 if `body` throws. Afterwards the program prints
 * a line for each timer that keeps the process alive until the timer fires, however short the timer is. A leaked
 * socket keeps the process alive forever, so the hang guard detects it.
 */
function program(format: 'mjs' | 'cjs', body: string): string {
  return `${IMPORTS[format]}
const options = { cluster: 'exit', bind: '127.0.0.1:0' }
function assert(what, holds) { if (!holds) throw new Error('does not hold: ' + what) }
async function main() {
${body}
}
function reportLeakedTimers() {
  createHook({
    before() {
      const timer = executionAsyncResource()
      if (timer.constructor?.name === 'Timeout' && timer.hasRef()) console.log('leaked timer: ' + timer._onTimeout)
    },
  }).enable()
}
main().then(reportLeakedTimers).then(() => console.log('done'), (error) => { console.error(error); process.exitCode = 1 })
`
}

async function expectToEnd(format: 'mjs' | 'cjs', body: string): Promise<void> {
  const { code, stdout, stderr } = await built.run(format, program(format, body), HANG_GUARD)
  expect({ code, stdout, stderr }).toEqual({ code: 0, stdout: 'done\n', stderr: '' })
}

describe.each(FORMATS)('a program with the %s build exits by itself', (format) => {
  it('after close, after leave and close, and after await using', () =>
    expectToEnd(
      format,
      `
  const closed = await createNode(options)
  await closed.close()
  const left = await createNode(options)
  await left.leave()
  await left.close()
  const disposed = await createNode(options)
  await disposed[Symbol.asyncDispose]()
`,
    ))

  it('after using test networks, even if one is never closed', () =>
    expectToEnd(
      format,
      `
  const nets = [1, 1].map((seed) => createTestNetwork({ seed, latencyMs: 10, loss: 0.1 }))
  const traffic = []
  for (const net of nets) {
    const a = await net.node({ name: 'a' })
    const b = await net.node({ name: 'b' })
    const Sums = defineService('sums', { version: '1.0.0' }, { add: method({ idempotent: true }) })
    await net.run(b.provide(Sums, { add: (x, y) => x + y }))
    await net.settled()
    assert('a call is answered', await net.run(a.stub(Sums).add(1, 2)) === 3)
    net.crash(b)
    const error = await net.run(a.callCb('sums', 'add', [1, 2], { timeout: 2_000 })).catch((error) => error)
    assert('errors are of the same package', isRpcError(error, 'CONNECTION_LOST') && error.executed === 'maybe')
    await net.settled()
    assert('a death is seen', a.members().some(({ name, state }) => name === 'b' && state === 'dead'))
    traffic.push(JSON.stringify([net.now(), net.stats()]))
  }
  assert('a seed gives the same traffic', traffic[0] === traffic[1])
  await nets[0].close()
`,
    ))

  it('after closing nodes with pending calls, waits, retries, watches and handlers', () =>
    expectToEnd(
      format,
      `
  const a = await createNode({ ...options, name: 'a' })
  const b = await createNode({ ...options, name: 'b', seeds: [a.address, '127.0.0.1:1'] })
  let aborted = false
  await a.provide('jobs', { quick: () => 1, endless: () => new Promise(() => {}) })
  await b.waitForServices(['jobs'])
  assert('a call is answered', await b.callCb('jobs', 'quick', []) === 1)
  const faults = []
  b.on('fault', (fault) => faults.push(fault))
  await b.callCb('jobs', 'quick', [], { timeout: 0 })
  const pending = [
    b.callCb('jobs', 'endless', []),
    a.callCb('jobs', 'endless', []),
    b.remote('never', 'there', []),
    b.waitForServices(['never']),
    b.join(['127.0.0.1:1']),
  ]
  const watch = b.watch('jobs')
  assert('the watch begins with what there is', (await watch.next()).value.type === 'up')
  const next = watch.next()
  const settled = Promise.allSettled(pending)
  await new Promise((resolve) => setImmediate(resolve))
  await Promise.all([a.close(), b.close()])
  assert('the watch ended', (await next).done === true)
  const outcomes = await settled
  assert('what was pending ended', outcomes.slice(0, 4).every(({ status }) => status === 'rejected'))
  assert('with an error of ours', outcomes.slice(0, 4).every(({ reason }) => isShoalError(reason)))
  assert('only the one-way call may be reported as lost', faults.every(({ method }) => method === 'quick'))
`,
    ))

  it('after failed starts: port in use, invalid options, and no reachable seed', async () => {
    const taken = createServer().listen(0, '127.0.0.1')
    await once(taken, 'listening')
    const { port } = taken.address() as { port: number }
    try {
      await expectToEnd(
        format,
        `
  const codeOf = (given) => createNode({ ...options, ...given }).then(() => 'none', (error) => error.code)
  assert('gossip port in use', await codeOf({ bind: '127.0.0.1:${port}' }) === 'EADDRINUSE')
  assert('rpc port in use', await codeOf({ rpc: { bind: '127.0.0.1:${port}' } }) === 'EADDRINUSE')
  assert('health port in use', await codeOf({ health: { bind: '127.0.0.1:${port}' } }) === 'EADDRINUSE')
  const withHealth = { bind: '127.0.0.1:${port}', health: { bind: '127.0.0.1:0' } }
  assert('gossip port in use, health bound', await codeOf(withHealth) === 'EADDRINUSE')
  assert('bad seed', await codeOf({ seeds: ['127.0.0.1:0'] }) === 'INVALID_OPTION')
  assert('bad name', await codeOf({ name: 'n'.repeat(256) }) === 'INVALID_OPTION')
  assert('tags too large', await codeOf({ tags: { text: 't'.repeat(600) } }) === 'TOO_LARGE')
  assert('no seed', await codeOf({ seeds: ['127.0.0.1:1'], requireSeed: true }) === 'JOIN_FAILED')
  const first = await createNode(options)
  assert('same port as another node', await codeOf({ bind: first.address }) === 'EADDRINUSE')
  await first.close()
`,
      )
    } finally {
      taken.close()
    }
  })
})

// The next two tests show that the tests above can fail.
it('a timer that is left behind is reported', async () => {
  const { stdout } = await built.run('mjs', program('mjs', 'setTimeout(() => {}, 1)'), HANG_GUARD)
  expect(stdout).toContain('leaked timer')
})

it('a node that is not closed keeps the process alive', async () => {
  // An unreferenced timer fires only while something else keeps the process alive.
  const body = 'await createNode(options); setTimeout(() => process.exit(7), 200).unref()'
  expect(await built.run('mjs', program('mjs', body), HANG_GUARD)).toMatchObject({ code: 7 })
})

it('nodes of both builds in one program call each other and share errors and contracts', async () => {
  const { code, stdout, stderr } = await built.run(
    'mjs',
    `
import { createRequire } from 'node:module'
import * as esm from 'shoal'
const cjs = createRequire(import.meta.url)('shoal')
if (cjs.createNode === esm.createNode) throw new Error('one build only')
const options = { cluster: 'both', bind: '127.0.0.1:0' }
const a = await esm.createNode({ ...options, name: 'esm' })
const b = await cjs.createNode({ ...options, name: 'cjs', seeds: [a.address], requireSeed: true })
const Greeter = cjs.defineService('greeter', { version: '1.0.0' }, { greet: cjs.method(), refuse: cjs.method() })
const handlers = (name) => ({
  greet: (to) => name + ' greets ' + to + ' of ' + esm.currentCall()?.caller.node,
  refuse: () => { throw Object.assign(new Error('refused by ' + name), { code: 'REFUSED' }) },
})
await a.provide(Greeter, handlers('esm'))
await b.provide(Greeter, handlers('cjs'))
await Promise.all([a, b].map((node) => node.waitForServices([Greeter], { min: 2 })))
for (const node of [a, b]) {
  for (const to of ['esm', 'cjs']) console.log(await node.callCb(Greeter, 'greet', ['you'], { nodes: [to] }))
}
const error = await a.callCb(Greeter, 'refuse', [], { nodes: ['cjs'] }).catch((thrown) => thrown)
console.log(cjs.isRpcError(error, 'REMOTE'), esm.isRpcError(error, 'REMOTE'), error.remote.message)
await Promise.all([a.close(), b.close()])
console.log('done')
`,
    HANG_GUARD,
  )
  expect({ code, stderr }).toEqual({ code: 0, stderr: '' })
  expect(stdout.split('\n').slice(0, -1)).toEqual([
    'esm greets you of esm',
    'cjs greets you of esm',
    'esm greets you of cjs',
    'cjs greets you of cjs',
    'true true refused by cjs',
    'done',
  ])
})

it('a program with unclosed clients stays alive for its calls and streams, and then exits by itself', async () => {
  const options = { cluster: 'exit', keys: [Buffer.alloc(32, 1).toString('base64')] }
  await using node = await createNode({ ...options, bind: '127.0.0.1:0' })
  await node.provide(
    'slow',
    {
      get: () => pause(200).then(() => 1),
      async *items() {
        yield 2
        yield await pause(200).then(() => 3)
      },
    },
    { version: '1.0.0' },
  )
  const source = `import { createClient, defineService, method, stream } from 'shoal'
const Slow = defineService('slow', { version: '1.0.0' }, { get: method(), items: stream() })
for (const route of [{ seeds: ['${node.address}'] }, { via: '${node.rpcAddress}' }]) {
  const slow = (await createClient({ ...${JSON.stringify(options)}, ...route })).stub(Slow)
  process.stdout.write(String(await slow.get()))
  for await (const item of slow.items()) process.stdout.write(String(item))
}`
  expect(await built.run('mjs', source, HANG_GUARD)).toMatchObject({ code: 0, stdout: '123123', stderr: '' })
})
