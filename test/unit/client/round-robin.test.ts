/** The instance at which the `round-robin` policy starts. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { type Client, defineService, method, type StubOptions } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const Reports = defineService(
  'reports',
  { version: '1.0.0', policy: 'round-robin' },
  { who: method<[], string>(), where: method<[], string>() },
)
const NAMES = ['a', 'b', 'c']
let net: TestNetwork

beforeEach(async () => {
  net = createTestNetwork()
  for (const name of NAMES) {
    const node = await net.node({ name })
    await net.run(node.provide(Reports, { who: () => name, where: () => name }))
  }
  await net.settled()
})
afterEach(() => net.close())

/** Makes four calls, and returns the names of the instances that answered. */
async function callOrder(caller: Pick<Client, 'stub'>, options: StubOptions = {}): Promise<string> {
  let order = ''
  for (let i = 0; i < 4; i++) order += await net.run(caller.stub(Reports, options).who())
  return order
}

it.each<[string, StubOptions]>([
  ['without a filter', {}],
  ['with a filter', { where: () => true }],
])('new clients start at different instances and then call each instance in turn, %s', async (_condition, options) => {
  const orders = new Set<string>()
  for (let i = 0; i < 20; i++) {
    const client = await net.client()
    orders.add(await callOrder(client, options))
    await net.run(client.close())
  }
  expect([...orders].sort()).toEqual(['abca', 'bcab', 'cabc'])
})

it('all methods of a client start at the same instance', async () => {
  for (let i = 0; i < 10; i++) {
    const reports = (await net.client()).stub(Reports)
    expect(await net.run(reports.where())).toBe(await net.run(reports.who()))
  }
})

it('new nodes start at different instances and then call each instance in turn', async () => {
  const orders = new Set<string>()
  for (let i = 0; i < 12; i++) {
    const node = await net.node()
    await net.settled()
    orders.add(await callOrder(node))
  }
  expect([...orders].sort()).toEqual(['abca', 'bcab', 'cabc'])
})
