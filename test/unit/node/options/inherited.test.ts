/** Options apply if they are inherited or not enumerable, for example as members of a class. */
import { randomUUID } from 'node:crypto'
import { expect, it, onTestFinished, vi } from 'vitest'
import { z } from 'zod'
import { plainOptions } from '../../../../src/base/options.ts'
import { seededRandom } from '../../../../src/base/random.ts'
import { createGateway } from '../../../../src/http/index.ts'
import { createClient, createNode, defineService, method } from '../../../../src/index.ts'
import { NODE_OPTIONS, resolveOptions } from '../../../../src/node/options/resolve-options.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

const Vault = defineService('vault', { version: '1.0.0' }, { read: method<[], string>({ http: 'GET /read' }) })
const vault = { read: () => 'secret' }
const use = [() => 'intercepted']
const resolve = (given: object) => ({
  ...resolveOptions(plainOptions(given, NODE_OPTIONS), {
    env: { SHOAL_CLUSTER: 'shop' },
    hostname: 'host',
    random: seededRandom(1),
  }),
})

const keys = ['a'.repeat(32)]
const tls = { cert: 'cert', key: 'key', ca: 'ca' }

/** Returns an object whose properties are not enumerable. */
function hidden(values: object): object {
  return Object.defineProperties(
    {},
    Object.fromEntries(Object.entries(values).map(([name, value]) => [name, { value }])),
  )
}

it.each(['authorize', 'admitMember', 'admitMerge'] as const)('an inherited %s keeps its this', (name) => {
  const hook = vi.fn()
  const given = Object.create({ [name]: hook })
  resolve(given)[name]?.({} as never)
  expect(hook.mock.contexts[0]).toBe(given)
})

it('a getter for allow can read a private field', () => {
  class Settings {
    readonly #blocks = ['127.0.0.0/8']
    get allow() {
      return this.#blocks
    }
  }
  expect(resolve(new Settings()).allow).toEqual(['127.0.0.0/8'])
})

it('a getter for rpc can read a private field', () => {
  class Settings {
    readonly #rpc = { exposeStacks: true }
    get rpc() {
      return this.#rpc
    }
  }
  expect(resolve(new Settings()).exposeStacks).toBe(true)
})

it('getters for other options, and inside rpc, can read private fields', () => {
  class RpcSettings {
    readonly #exposeStacks = true
    get exposeStacks() {
      return this.#exposeStacks
    }
  }
  class Settings {
    readonly #cluster = 'bank'
    readonly rpc = new RpcSettings()
    get cluster() {
      return this.#cluster
    }
  }
  expect(resolve(new Settings())).toMatchObject({ cluster: 'bank', exposeStacks: true })
})

it.each([
  ['are inherited', Object.create({ keys, use, useOutgoing: use, rpc: Object.create({ tls }) })],
  ['are not enumerable', hidden({ keys, use, useOutgoing: use, rpc: hidden({ tls }) })],
])('a node applies keys, middleware and rpc.tls if they %s', (_, given) => {
  const resolved = resolve(given)
  expect([resolved.keys, resolved.use, resolved.useOutgoing, resolved.rpc?.tls]).toEqual([keys, use, use, tls])
})

it.each([
  ['inherited', (): object => Object.create({ keys })],
  ['not enumerable', (): object => hidden({ keys })],
])('createNode and createClient apply keys that are %s', async (_, create) => {
  const cluster = randomUUID()
  await using node = await createNode(Object.assign(create(), { cluster, bind: '127.0.0.1:0', seeds: [] }))
  expect(node.keyring.list()).toEqual(keys)
  await node.provide(Vault, vault)
  await using client = await createClient(Object.assign(create(), { cluster, seeds: [node.address] }))
  expect(await client.stub(Vault).read()).toBe('secret')
})

it('operators apply if the property is not enumerable', () => {
  const value = { tokens: ['a'.repeat(32)] }
  expect(resolve(Object.defineProperty({}, 'operators', { value })).operators).toEqual(value)
})

it('a test node applies getters, methods and inherited middleware of a class, without a warning', async () => {
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  class Settings {
    readonly #allowed = 'get'
    readonly #rack = '7'
    get tags() {
      return { rack: this.#rack }
    }
    get use() {
      return [() => 'intercepted']
    }
    authorize(call: { readonly method: string }) {
      return call.method === this.#allowed
    }
  }
  await using net = createTestNetwork()
  const node = await net.node(new Settings())
  await node.provide('users', { get: () => 'Ada', erase: () => {} })
  expect(await net.run(node.callCb('users', 'get', []))).toBe('intercepted')
  await expect(net.run(node.callCb('users', 'erase', []))).rejects.toMatchObject({ code: 'UNAUTHORIZED' })
  expect(node.members()[0]?.tags).toMatchObject({ rack: '7' })
  expect(warn).not.toHaveBeenCalled()
})

it('a test node keeps the static methods of an inherited logger class', async () => {
  const info = vi.fn()
  const logger = Object.assign(class {}, { debug() {}, info, warn() {}, error() {} })
  await using net = createTestNetwork()
  await net.node(Object.create({ logger }))
  expect(info).toHaveBeenCalled()
})

it('a test client ignores the inherited options that only a node has', async () => {
  await using net = createTestNetwork()
  await net.node()
  await net.client(Object.create({ tags: {}, rpc: Object.create({ exposeStacks: true }) }))
})

it.each([
  ['profile', Object.create({ profile: 'production' }), 'INVALID_OPTION'],
  ['requireSeed', hidden({ requireSeed: true }), 'JOIN_FAILED'],
  ['rpc.codec', { rpc: Object.create({ codec: 'xml' }) }, 'INVALID_OPTION'],
  ['tuning.gossipNodes', { tuning: hidden({ gossipNodes: -1 }) }, 'INVALID_OPTION'],
  ['operators.tokens', { operators: Object.assign(hidden({ tokens: ['short'] }), { names: [] }) }, 'INVALID_OPTION'],
])('an inherited or non-enumerable %s can fail the start of a test node', async (_name, given, code) => {
  await using net = createTestNetwork()
  await expect(net.node(given)).rejects.toMatchObject({ code })
})

it('a test node does not start if the getter of an option throws', async () => {
  class Settings {
    get tags(): never {
      throw new Error('not loaded')
    }
  }
  await using net = createTestNetwork()
  await expect(async () => net.node(new Settings())).rejects.toThrow('not loaded')
})

it('provide applies inherited middleware, and the gateway applies an inherited headers method', async () => {
  class Settings {
    readonly #status = 401
    headers() {
      return new Response(null, { status: this.#status })
    }
  }
  await using net = createTestNetwork()
  const node = await net.node()
  await node.provide(Vault, vault, Object.create({ use }))
  expect(await net.run(node.stub(Vault).read())).toBe('intercepted')
  const gateway = createGateway(node, [Vault], new Settings())
  expect((await net.run(gateway.fetch(new Request('http://localhost/read')))).status).toBe(401)
})

it('the gateway applies a maxBodyBytes that comes from a getter', async () => {
  class Settings {
    readonly #bytes = 20
    get maxBodyBytes() {
      return this.#bytes
    }
  }
  const Notes = defineService(
    'notes',
    { version: '1.0.0' },
    { add: method({ http: 'POST /notes', input: z.string() }) },
  )
  await using net = createTestNetwork()
  const node = await net.node()
  await node.provide(Notes, { add: () => {} })
  const gateway = createGateway(node, [Notes], new Settings())
  const statusOf = async (note: string): Promise<number> => {
    const init = { method: 'POST', body: JSON.stringify(note), headers: { 'content-type': 'application/json' } }
    return (await net.run(gateway.fetch(new Request('http://localhost/notes', init)))).status
  }
  expect([await statusOf('short'), await statusOf('x'.repeat(30))]).toEqual([204, 413])
})
