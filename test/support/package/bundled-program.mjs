/**
 * The application that the bundler tests build. It uses every entry point that needs no peer dependency, and prints
 * what it observed as JSON. It has no top-level await, so that it can also be bundled as CommonJS.
 */
import { EventEmitter, once } from 'node:events'
import { createServer } from 'node:http'
import { createNode, defineService, isRpcError, method } from 'shoal'
import { createGateway } from 'shoal/http'
import { runOnce } from 'shoal/once'
import Swim from 'shoal/swim'
import { createTestNetwork } from 'shoal/testing'

const anything = { '~standard': { version: 1, vendor: 'test', validate: (value) => ({ value }) } }
const Forms = defineService('forms', { version: '1.0.0' }, { send: method({ http: 'POST /forms', input: anything }) })

class Users extends EventEmitter {
  get(id) {
    return { id, at: new Date(0), tags: new Set(['a']) }
  }

  fail() {
    throw new RangeError('too far')
  }

  async *all() {
    yield* [1, 2]
  }
}

async function postForm(node) {
  const server = createServer(createGateway(node, [Forms], { forms: true }).listener).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const body = new FormData()
  body.set('name', 'Ada')
  const url = `http://127.0.0.1:${server.address().port}/forms`
  const reply = await (await fetch(url, { method: 'POST', body })).json()
  server.close().closeAllConnections()
  return reply
}

async function main() {
  const options = { cluster: 'bundled', bind: '127.0.0.1:0', keys: [new Uint8Array(32).fill(7)] }
  const server = await createNode(options)
  await server.provide('users', new Users(), { version: '1.2.0', only: ['get', 'fail', 'all'] })
  await server.provide(Forms, { send: (form) => form })
  const client = await createNode({ ...options, seeds: [server.address] })
  await client.waitForServices(['users', 'forms'])
  const call = (name, ...args) => client.callCb('users', name, args, { version: '^1.0.0', timeout: 60_000 })

  // The codec generates code for the shapes of objects that it sees often.
  const users = await Promise.all(Array.from({ length: 200 }, (_, id) => call('get', id)))
  const streamed = []
  for await (const item of client.streamCb('users', 'all', [])) streamed.push(item)
  const failure = await call('fail').catch((error) => error)
  const inherited = await call('removeAllListeners').catch((error) => error)
  const network = createTestNetwork()
  const simulated = await network.node({ name: 'simulated' })
  const observed = {
    user: { ...users[199], tags: [...users[199].tags] },
    streamed,
    failure: [failure.name, failure.message, isRpcError(failure)],
    inherited: inherited.code,
    form: await postForm(client),
    once: await runOnce(client, 'job', () => 'done'),
    simulated: simulated.name,
    swim: typeof Swim,
  }
  await Promise.all([network.close(), client.close(), server.close()])
  console.log(JSON.stringify(observed))
}

void main()
