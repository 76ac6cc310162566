/** The option `defaults` is accepted, and has no effect. */
import { expect, it } from 'vitest'
import { seededRandom } from '../../../../src/base/random.js'
import { resolveOptions } from '../../../../src/node/options/resolve-options.js'
import { createTestNetwork } from '../../../../src/testing/index.js'

const GIVEN = { defaults: '1.5' } as const

it('a test network, a node and a client accept the option defaults', async () => {
  await using net = createTestNetwork(GIVEN)
  await (await net.node(GIVEN)).provide('users', { get: () => 'Ada' })
  const client = await net.client(GIVEN)
  expect(await net.run(client.stub<{ get(): string }>('users').get())).toBe('Ada')
})

it('the option defaults changes no other option', () => {
  const resolve = (given: object) => ({
    ...resolveOptions({ cluster: 'shop', ...given }, { env: {}, hostname: 'host', random: seededRandom(1) }),
    defaults: undefined,
  })
  expect(resolve(GIVEN)).toEqual(resolve({}))
})

it('a getter named defaults in the class of the options does not run', async () => {
  await using net = createTestNetwork()
  const options = Object.create(Object.defineProperty({}, 'defaults', { get: () => expect.unreachable() }))
  expect((await net.node(options)).health().live).toBe(true)
})

it('a node refuses the add-ons of 1.8, which would take it for a node without the option defaults', async () => {
  await using net = createTestNetwork()
  const node = await net.node(GIVEN)
  expect(() => Reflect.get(node, 'behaviors')).toThrow('upgrade every copy of shoal')
})
