/** Processes that Node.js runs in a special way: with frozen intrinsics, and as workers of `node:cluster`. */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { BuiltPackage } from '../../support/package/built-package.ts'

let built: BuiltPackage

beforeAll(async () => {
  built = await BuiltPackage.make()
})

afterAll(() => built?.remove())

it('errors reach the caller under --frozen-intrinsics', async () => {
  const program = `
import { createNode, defineService, method, RpcError } from 'shoal'
import { createGateway } from 'shoal/http'
const options = { cluster: 'frozen', bind: '127.0.0.1:0' }
const provider = await createNode(options)
const caller = await createNode({ ...options, seeds: [provider.address] })
const never = { '~standard': { version: 1, vendor: 'test', validate: () => ({ issues: [{ message: 'no' }] }) } }
const methods = { fail: method({ http: 'GET /fail' }), refuse: method(), echo: method(), wait: method(), check: method({ input: never }) }
const Orders = defineService('orders', { version: '1.0.0' }, methods)
await provider.provide(Orders, {
  fail() { throw new Error('no order') },
  refuse() { throw new RpcError('UNAVAILABLE', 'loading', { executed: 'no' }) },
  echo: (value) => value,
  wait: () => new Promise((resolve) => setTimeout(resolve, 500)),
  check() {},
})
await caller.waitForServices([Orders])
for (const node of [caller, provider]) {
  const code = (name, args = [], options) => node.callCb('orders', name, args, options).catch((error) => error.code)
  const { name, message } = await node.callCb('orders', 'echo', [new RangeError('too far')])
  const codes = [await code('fail'), await code('refuse'), await code('check', [1]), await code('wait', [], { timeout: 20 })]
  const missing = await node.callCb('nobody', 'get', []).catch((error) => error.code)
  const { status } = await createGateway(node, [Orders]).fetch(new Request('http://localhost/fail'))
  console.log(Object.isFrozen(Error), name, message, ...codes, missing, status)
}
await Promise.all([caller.close(), provider.close()])`
  const { code, stdout, stderr } = await built.run('mjs', program, { env: { NODE_OPTIONS: '--frozen-intrinsics' } })
  expect(code, stderr).toBe(0)
  expect(stdout).toBe(
    'true RangeError too far REMOTE UNAVAILABLE INVALID_ARGUMENT DEADLINE_EXCEEDED NO_INSTANCES 500\n'.repeat(2),
  )
})

it.each(['after', 'before'])(
  'a worker that is disconnected %s closeOnSignal finishes its call and exits',
  async (when) => {
    const program = `
import cluster from 'node:cluster'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { closeOnSignal, createNode } from 'shoal'
const options = { cluster: 'workers', bind: '127.0.0.1:0' }
if (cluster.isWorker) {
  const node = await createNode({ ...options, seeds: [process.env.SEED] })
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const install = () => closeOnSignal(node, { server, drain: 60_000, afterClose: () => console.log('closed') })
  if ('${when}' === 'after') install()
  else cluster.worker.once('disconnect', () => setImmediate(install))
  const get = () => new Promise((resolve) => {
    node.on('shutdown', () => resolve('answered'))
    process.send('running')
  })
  await node.provide('orders', { get })
} else {
  const caller = await createNode(options)
  const worker = cluster.fork({ SEED: caller.address })
  process.once('exit', () => worker.process.kill('SIGKILL'))
  const exited = once(worker, 'exit')
  worker.once('message', () => worker.disconnect())
  await caller.waitForServices(['orders'], { timeout: 60_000 })
  const answer = await caller.callCb('orders', 'get', [], { timeout: 30_000 })
  await exited
  console.log(answer, worker.exitedAfterDisconnect)
  await caller.close()
}`
    const { code, stdout, stderr } = await built.run('mjs', program)
    expect({ code, stdout }, stderr).toEqual({ code: 0, stdout: 'closed\nanswered true\n' })
  },
)

it('a worker that is disconnected while its web server has an open response leaves and exits', async () => {
  const program = `
import cluster from 'node:cluster'
import { once } from 'node:events'
import { createServer, get } from 'node:http'
import { closeOnSignal, createNode } from 'shoal'
if (cluster.isWorker) {
  const node = await createNode({ cluster: 'workers', bind: '127.0.0.1:0' })
  const server = createServer((_request, response) => {
    response.write('first')
    node.on('shutdown', () => response.end('last'))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  closeOnSignal(node, { server, drain: 60_000, afterClose: () => console.log('closed') })
  process.send(server.address().port)
} else {
  const worker = cluster.fork()
  process.once('exit', () => worker.process.kill('SIGKILL'))
  const exited = once(worker, 'exit')
  const [port] = await once(worker, 'message')
  const [response] = await once(get({ host: '127.0.0.1', port }), 'response')
  worker.disconnect()
  const body = (await response.toArray()).join('')
  await exited
  console.log(body, worker.exitedAfterDisconnect)
}`
  const { code, stdout, stderr } = await built.run('mjs', program)
  expect({ code, stdout }, stderr).toEqual({ code: 0, stdout: 'closed\nfirstlast true\n' })
})
