/** What a provider prints when its handlers throw. Each program is a new process, because a warning appears only once. */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { BuiltPackage } from '../../support/package/built-package.ts'

let built: BuiltPackage

beforeAll(async () => {
  built = await BuiltPackage.make()
})

afterAll(() => built?.remove())

async function run(body: string, providerOptions = '{}'): Promise<{ warnings: string[]; lines: string[] }> {
  const { code, stdout, stderr } = await built.run(
    'mjs',
    `
import { currentCall, defineService, method, RpcError } from 'shoal'
import { createTestNetwork } from 'shoal/testing'
const net = createTestNetwork({ time: 'virtual' })
const provider = await net.node({ name: 'provider', ...${providerOptions} })
const caller = await net.node({ name: 'caller' })
const provide = async (service, methods) => { await net.run(provider.provide(service, methods)); await net.settled() }
const call = (method, args = [], options) => net.run(caller.callCb('users', method, args, options).catch(() => {}))
${body}
await net.advance(1_000)
await net.close()
`,
  )
  expect(code, stderr).toBe(0)
  return { warnings: stderr.split(/^\(node:\d+\) /m).slice(1), lines: stdout.split('\n').slice(0, -1) }
}

it('prints the stack of an error once for each place, for calls, streams, one-way calls and events', async () => {
  const { warnings } = await run(`
await provide('users', {
  bug: function readName(user) { return user.name },
  plain: async function query(id) { throw new Error('no connection for ' + id, { cause: new Error('refused') }) },
  parse: function parseBoth(first) {
    if (first) return JSON.parse('{')
    return JSON.parse('[')
  },
  list: async function* listAll() { yield 1; throw new Error('cursor lost') },
  notify: function sendMail() { throw new Error('no mail server') },
})
await net.run(provider.subscribe('paid', function book() { throw new Error('no ledger') }))
await net.settled()
for (let id = 0; id < 3; id++) {
  await call('bug')
  await call('plain', [id])
  await call('parse', [true])
  await call('parse', [false])
  await net.run(async () => { for await (const _ of caller.streamCb('users', 'list', [])); }).catch(() => {})
  await call('notify', [], { oneWay: true })
  await net.run(caller.publish('paid', id))
}`)
  const place = (warning: string) => /at (?:Object\.)?(\w+) .*program-\d+\.mjs:\d+/.exec(warning)?.[1]
  const errors = warnings.filter((warning) => warning.startsWith('[SHOAL_HANDLER_ERROR]'))
  expect(errors.map(place)).toEqual(['readName', 'query', 'parseBoth', 'parseBoth', 'listAll', 'sendMail', 'book'])
  expect(errors[0]).toMatch(/users\.bug.*\nTypeError: Cannot read/)
  expect(errors[1]).toContain('\n  caused by Error: refused\n    at ')
  expect(errors[6]).toContain("the event 'paid'")
  // No caller receives the failure of a one-way call or an event, so it is also a fault.
  expect(warnings.filter((warning) => !errors.includes(warning)).map(place)).toEqual(['sendMail', 'book'])
})

it('prints a listed error only if no caller receives it, and no refusal, cancellation or invalid input', async () => {
  const { warnings, lines } = await run(`
const anything = { '~standard': { version: 1, vendor: 'test', validate: (value) => ({ value }) } }
const methods = { listed: method(), byCode: method(), refuse: method(), wait: method(), abort: method() }
const Users = defineService('users', { version: '1.0.0', errors: { NO_USER: anything } }, methods)
const thrown = (error) => { console.log('thrown'); throw error }
await provide(Users, {
  listed: () => thrown(Users.errors.NO_USER({})),
  byCode: () => thrown(Object.assign(new Error('no user'), { code: 'NO_USER' })),
  refuse: () => thrown(new RpcError('UNAVAILABLE', 'loading', { executed: 'no' })),
  wait: async () => {
    await new Promise((resolve) => currentCall().signal.addEventListener('abort', resolve))
    thrown(new Error('query interrupted'))
  },
  abort: () => thrown(AbortSignal.abort().reason),
})
await net.run(provider.subscribe('paid', () => thrown(Users.errors.NO_USER({}))))
await net.settled()
for (const name of ['listed', 'byCode', 'refuse', 'abort']) await call(name)
await call('listed', [], { oneWay: true })
await net.run(caller.publish('paid', 1))
await call('wait', [], { timeout: 100 })
const cancel = new AbortController()
void net.sleep(100).then(() => cancel.abort())
await call('wait', [], { signal: cancel.signal })
await net.advance(100)
console.log(await net.run(caller.callCb('shoal.events', 'deliver', [1], { nodes: ['provider'] }).catch((error) => error.code)))`)
  expect(lines).toEqual([...Array(8).fill('thrown'), 'REMOTE'])
  expect(warnings).toEqual([
    expect.stringMatching(/^\[SHOAL_REMOTE\].*users\.listed on 'provider' failed: NO_USER/),
    expect.stringMatching(/^\[SHOAL_REMOTE\].*shoal\.events\.paid on 'provider' failed: NO_USER/),
  ])
})

it("keeps a caller's text on one line, and does not take it for a new place", async () => {
  const { warnings } = await run(`
await provide('users', { get: function find(id) { throw new Error('no user ' + id) } })
for (let i = 0; i < 5; i++) await call('get', ['\\u001b[2J\\n    at forged (/app/x.js:' + i + ':1)\\n' + 'x'.repeat(100_000)])`)
  expect(warnings).toHaveLength(1)
  const [, message, frame] = warnings[0]!.split('\n')
  expect(message).toContain('no user \\u001b[2J\\u000a    at forged')
  expect(frame).toMatch(/^ {4}at Object\.find /)
  expect(warnings[0]!.length).toBeLessThan(5_000)
})

it("prints a system error of a file stream once, and nothing if the caller's upload fails or is cancelled", async () => {
  const { warnings, lines } = await run(`
const { createReadStream, createWriteStream } = await import('node:fs')
const { once } = await import('node:events')
const { PassThrough } = await import('node:stream')
const { pipeline } = await import('node:stream/promises')
const [writeError] = await once(createWriteStream('no such folder/file'), 'error')
const [readError] = await once(createReadStream('no such file'), 'error')
await provide('users', {
  save: () => Promise.reject(writeError),
  receive: (upload) => pipeline(upload, new PassThrough().resume()).finally(() => console.log('ended')),
})
async function* chunks(interrupt) { yield 'a'; await net.sleep(100); await interrupt(); await net.sleep(100) }
for (let i = 0; i < 3; i++) await call('save')
await call('receive', [chunks(() => Promise.reject(readError))])
const cancel = new AbortController()
await call('receive', [chunks(() => cancel.abort(readError))], { signal: cancel.signal })
await call('receive', [chunks(() => caller.close())])`)
  expect(lines).toEqual(['ended', 'ended', 'ended'])
  expect(warnings).toEqual([expect.stringMatching(/users\.save.*\nError: ENOENT/)])
})

it('takes an error with a code as deliberate only if the application created it', async () => {
  const { warnings } = await run(`
const { readFileSync } = await import('node:fs')
await provide('users', {
  own() { throw Object.assign(new Error('no user'), { code: 'NO_USER' }) },
  system() { readFileSync('no such file') },
})
await call('own')
await call('system')`)
  expect(warnings).toEqual([expect.stringMatching(/users\.system.*ENOENT/s)])
})

it('prints at most 100 places', async () => {
  const { warnings } = await run(`
await provide('users', { get(line) { throw Object.assign(new Error('x'), { stack: 'Error: x\\n    at get (/app/users.js:' + line + ':1)' }) } })
for (let line = 0; line < 150; line++) await call('get', [line])`)
  expect(warnings).toHaveLength(100)
})

const BUG_AND_FAILURE = `
await provide('users', { bug: (user) => user.name, plain() { throw new Error('no connection') } })
for (const name of ['bug', 'plain', 'bug', 'plain']) await call(name)`

it('gives each error to the logger once, and prints nothing', async () => {
  const warn = `(_, { event, reason, stack }) => console.log(event, reason, stack.includes('.mjs:'))`
  const { warnings, lines } = await run(
    BUG_AND_FAILURE,
    `{ logger: { debug() {}, info() {}, error() {}, warn: ${warn} } }`,
  )
  expect({ warnings, lines }).toEqual({
    warnings: [],
    lines: ['fault handler-bug true', 'handler.error undefined true'],
  })
})

it('prints only the errors that a fault listener does not receive', async () => {
  const { warnings, lines } = await run(`provider.on('fault', (fault) => console.log(fault.reason))${BUG_AND_FAILURE}`)
  expect(lines).toEqual(['handler-bug'])
  expect(warnings).toEqual([expect.stringContaining('users.plain')])
})
