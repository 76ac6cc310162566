/** A client in a process of its own: what keeps the process alive, its warnings, and `closeOnSignal`. */
import { setTimeout as pause } from 'node:timers/promises'
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import { createNode, type ShoalNode } from '../../../src/index.ts'
import { BuiltPackage } from '../../support/package/built-package.ts'
import { until } from '../../support/until.ts'

let built: BuiltPackage
let node: ShoalNode
let started: string[]

beforeAll(async () => {
  built = await BuiltPackage.make()
})

beforeEach(async () => {
  started = []
  node = await createNode({ cluster: 'client', bind: '127.0.0.1:0' })
  await node.provide('jobs', {
    run: (name: string) => pause(200, name),
    hang: () => new Promise(() => {}),
    start: (name: string) => void started.push(name),
  })
})

afterEach(() => node.close())
afterAll(() => built?.remove())

/** The time limit only ends a program that hangs. */
function run(body: string, options: object = {}) {
  const source = `import { closeOnSignal, createClient } from 'shoal'
const client = await createClient(${JSON.stringify({ cluster: 'client', seeds: [node.address], ...options })})
const jobs = client.stub('jobs', { timeout: 60_000 })
const say = (line) => process.stdout.write(line + '\\n')
${body}`
  return built.run('mjs', source, { limitMs: 25_000 })
}

it('a wait without a timeout keeps the process alive, and the idle client then lets it exit', async () => {
  const program = run(`closeOnSignal(client)
await jobs.start('late')
await client.waitForServices(['late'], { timeout: Infinity })
say('found')`)
  await until('the program has connected', () => started.length > 0, { within: 25_000 })
  await pause(200).then(() => node.provide('late', { get: () => 1 }))
  expect(await program).toMatchObject({ code: 0, stdout: 'found\n', stderr: '' })
})

it('a wait with a timeout of 0 keeps the process alive until it has a new view', async () => {
  const result = await run(`for (let i = 0; i < 3; i++) await client.waitForServices(['jobs'], { timeout: 0 })
say('found')`)
  expect(result).toMatchObject({ code: 0, stdout: 'found\n' })
})

it('an expiring certificate causes a process warning, and does not keep the process alive', async () => {
  const root = new CertificateAuthority('root')
  const tls = { ...root.issue({ names: ['ada'], validMs: [-3_600_000, 360_000] }), ca: root.ca }
  const { code, stderr } = await run('', { name: 'ada', rpc: { tls } })
  expect({ code, stderr }).toEqual({ code: 0, stderr: expect.stringContaining('SHOAL_TLS_EXPIRES') })
})

it('on a signal a client finishes its calls and closes, and the process exits by that signal', async () => {
  const result = await run(`closeOnSignal(client, { afterClose: () => jobs.run('x').catch(({ code }) => say(code)) })
void jobs.run('first').then(say).then(() => jobs.run('second')).then(say)
process.kill(process.pid, 'SIGTERM')
await client.waitForServices(['never'], { timeout: Infinity })`)
  expect(result).toMatchObject({ signal: 'SIGTERM', stdout: 'first\nsecond\nCLOSED\n', stderr: '' })
})

it('on a signal a client gives up a call after drain, and reports a failure of afterClose', async () => {
  const result = await run(`closeOnSignal(client, { drain: 0, afterClose: () => { throw new Error('no disk') } })
await jobs.start('connected')
void jobs.hang().then(say, ({ code }) => say(code))
process.kill(process.pid, 'SIGTERM')`)
  expect(result).toMatchObject({ signal: 'SIGTERM', stdout: 'CLOSED\n', stderr: expect.stringContaining('no disk') })
})

it('on a signal a web server finishes a request that needs the client', async () => {
  const result = await run(`const { createServer } = await import('node:http')
const server = createServer(async (_request, response) => {
  process.kill(process.pid, 'SIGTERM')
  await new Promise((resolve) => process.once('SIGTERM', resolve))
  response.end(await jobs.run('served'))
})
await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve))
const answered = fetch('http://127.0.0.1:' + server.address().port).then((response) => response.text()).then(say)
closeOnSignal(client, { server, afterClose: () => answered })`)
  expect(result).toMatchObject({ signal: 'SIGTERM', stdout: 'served\n', stderr: '' })
})
