/** Protections apply if the options inherit them, for example from a class. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { seededRandom } from '../../../../src/base/random.js'
import { createGateway } from '../../../../src/http/index.js'
import { createClient, defineService, method } from '../../../../src/index.js'
import { resolveOptions } from '../../../../src/node/options/resolve-options.js'
import { Rpc } from '../../../../src/rpc/index.js'
import { createTestNetwork } from '../../../../src/testing/index.js'
import { WITHOUT_DEFAULTS } from '../../../support/nodes/test-network.js'
import { TestNodes } from '../../../support/nodes/test-nodes.js'

const Vault = defineService('vault', { version: '1.0.0' }, { read: method<[], string>({ http: 'GET /read' }) })
const vault = { read: () => 'secret' }
const use = [() => 'intercepted']
const resolve = (given: object) => ({
  ...resolveOptions(given, { env: { SHOAL_CLUSTER: 'shop' }, hostname: 'host', random: seededRandom(1) }),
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

/** Returns a function that lists the options about which the process has warned. */
function watchIgnoredOptions(): () => (string | undefined)[] {
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  return () => warn.mock.calls.flatMap(([message]) => /'(.+)' is ignored/.exec(String(message))?.[1] ?? [])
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

it('a getter sees the options that come from the environment', () => {
  class Settings {
    get zone() {
      return `${Reflect.get(this, 'cluster')}-1`
    }
  }
  expect(resolve(new Settings()).zone).toBe('shop-1')
})

it.each([
  ['keys', hidden({ keys })],
  ['use', hidden({ use })],
  ['useOutgoing', hidden({ useOutgoing: use })],
  ['rpc.tls', { rpc: hidden({ tls }) }],
])('a node ignores %s that is not enumerable, and warns', (name, given) => {
  const ignored = watchIgnoredOptions()
  const resolved = resolve(given)
  expect([resolved.keys, resolved.rpc?.tls, resolved.use, resolved.useOutgoing]).toEqual([undefined, undefined, [], []])
  expect(ignored()).toEqual([name])
})

it.each([
  ['are inherited', Object.create({ keys, use, rpc: Object.create({ tls }) })],
  ['are own properties, beside an rpc that is not enumerable', Object.assign(hidden({ rpc: { tls } }), { keys, use })],
])('a node applies keys, use and rpc.tls without a warning if they %s', (_, given) => {
  const ignored = watchIgnoredOptions()
  const resolved = resolve(given)
  expect([resolved.keys, resolved.use, resolved.rpc?.tls, ignored()]).toEqual([keys, use, tls, []])
})

it.each([
  ['inherited keys and rpc.tls', Object.create({ keys, use, rpc: { tls } }), ['keys', 'rpc.tls']],
  ['keys that are not enumerable', hidden({ keys }), ['keys']],
  ['an rpc.tls that is not enumerable', { rpc: hidden({ tls }) }, ['rpc.tls']],
  ['empty inherited values', Object.create({ keys: [], rpc: {} }), []],
  ['an inherited method named keys', Object.create({ keys: () => [] }), []],
  ['a getter that throws', Object.defineProperty({}, 'keys', { get: () => JSON.parse('') }), []],
])('a client with %s connects without encryption, and warns of what it ignores', async (_, given, names) => {
  const nodes = new TestNodes()
  onTestFinished(() => nodes.close())
  const node = await nodes.start('node')
  const ignored = watchIgnoredOptions()
  await using _client = await createClient(Object.assign(given, { cluster: nodes.cluster, seeds: [node.address] }))
  expect(ignored()).toEqual(names)
})

it('operators apply if the property is not enumerable', () => {
  const value = { tokens: ['a'.repeat(32)] }
  expect(resolve(Object.defineProperty({}, 'operators', { value })).operators).toEqual(value)
})

it('a node applies inherited middleware, but ignores an inherited profile and a method named allow', () => {
  const resolved = resolve(Object.create({ use, profile: 'production', allow: () => true }))
  expect([resolved.use, resolved.profile, resolved.allow]).toEqual([use, undefined, undefined])
})

it('a test node applies an inherited authorize, and warns of inherited middleware', WITHOUT_DEFAULTS, async () => {
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  await using net = createTestNetwork()
  const provider = await net.node(Object.create({ authorize: () => false, use }))
  await provider.provide(Vault, vault)
  const caller = await net.node()
  await expect(net.run(caller.stub(Vault).read())).rejects.toMatchObject({ code: 'UNAUTHORIZED' })
  expect(warn).toHaveBeenCalledWith(expect.stringContaining("'use'"), { code: 'SHOAL_INHERITED_OPTION' })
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

it('Rpc applies an inherited authorize that reads a private field', async () => {
  class Settings {
    readonly #allowed = 'read'
    readonly node = 'a'
    readonly bootId = 'boot'
    readonly cluster = 'shop'
    readonly bind = { host: '127.0.0.1', port: 0 }
    readonly directory = { candidates: () => [{ node: 'a', bootId: 'boot', address: '', local: true }] }
    authorize(call: { readonly method: string }) {
      return call.method === this.#allowed
    }
  }
  const rpc = new Rpc(new Settings())
  onTestFinished(() => rpc.close())
  rpc.services.provide('vault', { methods: { ...vault, erase: () => {} }, admission: () => 'running' })
  expect(await rpc.callCb('vault', 'read', [])).toBe('secret')
  await expect(rpc.callCb('vault', 'erase', [])).rejects.toMatchObject({ code: 'UNAUTHORIZED' })
})
