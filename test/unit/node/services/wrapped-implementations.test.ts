/** Implementations behind a Proxy, and modules whose exports a bundler has turned into getters. */
import { expect, it } from 'vitest'
import { currentCall, defineService, method } from '../../../../src/index.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

const Users = defineService('users', { version: '1.0.0' }, { find: method<[], string>() })
const users = { find: () => 'Ada' }
const bundled = {
  get find() {
    return users.find
  },
}

it.each([
  ['an object', users],
  ['a bundled module', bundled],
])('the get trap of a Proxy around %s runs once inside each call', async (_name, target) => {
  await using net = createTestNetwork()
  const [provider, caller] = [await net.node(), await net.node()]
  const roles: unknown[] = []
  const get = () => {
    roles.push(currentCall()?.headers['role'])
    return roles.at(-1) === 'admin' ? target.find : undefined
  }
  await provider.provide(Users, new Proxy(target, { get: (_, name) => (name === 'find' ? get() : undefined) }))
  const find = (role: string) => net.run(caller.stub(Users, { headers: { role } }).find())
  expect(await find('admin')).toBe('Ada')
  await expect(find('guest')).rejects.toThrow("must return a function for 'find'")
  expect(roles).toEqual(['admin', 'guest'])
})

it('a generator stays a stream if a Proxy wraps it in an async function', async () => {
  await using net = createTestNetwork()
  const node = await net.node()
  async function* list(item = 'direct') {
    yield item
  }
  const get = (_: object, name: unknown) => (name === 'list' ? async () => list('wrapped') : undefined)
  await node.provide('rows', new Proxy({ list }, { get }))
  const items = node.streamCb('rows', 'list', [])[Symbol.asyncIterator]()
  expect((await net.run(items.next())).value).toBe('wrapped')
})

it('a bundled module can be provided with a contract', async () => {
  await using net = createTestNetwork()
  const node = await net.node()
  await node.provide(Users, bundled)
  expect(await net.run(node.stub(Users).find())).toBe('Ada')
})

it.each([
  ['supplies', {}],
  ['wraps', users],
])('a call runs the function with which a descriptor trap %s a method', async (_name, target) => {
  await using net = createTestNetwork()
  const node = await net.node()
  const getOwnPropertyDescriptor = () => ({ configurable: true, value: () => 'from the trap' })
  await node.provide(Users, new Proxy(target as typeof users, { getOwnPropertyDescriptor }))
  expect(await net.run(node.stub(Users).find())).toBe('from the trap')
})

it('a call of a frozen method that a get trap cannot wrap fails with the remedy, and skips no check', async () => {
  await using net = createTestNetwork()
  const node = await net.node()
  const get = (_: object, name: unknown) => (name === 'find' ? () => 'wrapped' : undefined)
  await node.provide(Users, new Proxy<typeof users>(Object.freeze({ ...users }), { get }))
  await expect(net.run(node.stub(Users).find())).rejects.toThrow("frozen method 'find', give it an unfrozen target")
})

it('a get trap around a frozen object can refuse a call by throwing', async () => {
  await using net = createTestNetwork()
  const node = await net.node()
  const get = (_: object, name: unknown) => {
    if (name === 'find') throw new TypeError('the caller has no role')
  }
  await node.provide(Users, new Proxy<typeof users>(Object.freeze({ ...users }), { get }))
  await expect(net.run(node.stub(Users).find())).rejects.toThrow('the caller has no role')
})
