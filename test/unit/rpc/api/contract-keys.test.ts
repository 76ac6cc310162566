/** The `key` function of a contract's method routes calls as an explicit `key` option does. */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../../src/http/index.ts'
import { defineService, method, type ShoalNode, stream } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

const Email = z.object({ email: z.string().toLowerCase() })
const Users = defineService(
  'users',
  { version: '1.0.0', policy: 'round-robin', localFirst: true },
  {
    get: method({
      http: 'GET /users/:id',
      input: z.object({ id: z.int() }),
      output: z.string(),
      key: (input) => input.id,
    }),
    watch: stream({
      http: 'GET /users/:id/changes',
      input: z.object({ id: z.int() }),
      output: z.string(),
      key: (input) => input.id,
    }),
    find: method({ http: 'POST /users', input: Email, output: z.string(), key: (input) => input.email.trim() }),
    /** The caller controls what the key function returns. */
    custom: method<[source: { key?: unknown }], string>({ key: (source) => source.key as string }),
  },
)
const IDS = [1, 2, 3, 4, 5, 6, 7, 8]

let net: TestNetwork
let caller: ShoalNode
const providers: ShoalNode[] = []
let served = 0

beforeAll(async () => {
  net = createTestNetwork({ seed: 3 })
  for (const name of ['a', 'b', 'c']) {
    const node = await net.node({ name })
    const answer = (): string => {
      served++
      return name
    }
    async function* watch(): AsyncGenerator<string> {
      yield name
    }
    await node.provide(Users, { get: answer, find: answer, custom: answer, watch })
    providers.push(node)
  }
  caller = await net.node({ name: 'web' })
  for (const node of [caller, ...providers]) await node.waitForServices(['users'], { min: 3 })
})
afterAll(() => net.close())

const instanceFor = (key: unknown): Promise<unknown> => caller.callCb('users', 'custom', [{}], { key: String(key) })

async function first(items: AsyncIterable<string>): Promise<string | undefined> {
  for await (const item of items) return item
  return undefined
}

async function overHttp(path: string, init?: RequestInit): Promise<Response> {
  return createGateway(caller, [Users]).fetch(new Request(`http://localhost${path}`, init))
}

it.each<[string, (id: number) => Promise<unknown>]>([
  ['a stub', (id) => caller.stub(Users).get({ id })],
  ['a stub on a node that provides the service', (id) => (providers[0] as ShoalNode).stub(Users).get({ id })],
  ['a stream of a stub', (id) => first(caller.stub(Users).watch({ id }))],
  ['callCb', (id) => caller.callCb(Users, 'get', [{ id }])],
  ["callCb with policy 'key'", (id) => caller.callCb(Users, 'get', [{ id }], { policy: 'key' })],
  ['remote', (id) => caller.remote(Users, 'get', [{ id }])],
  ['streamCb', (id) => first(caller.streamCb(Users, 'watch', [{ id }]))],
  ['an HTTP route', async (id) => (await overHttp(`/users/${id}`)).json()],
  ['a streaming HTTP route', async (id) => (await overHttp(`/users/${id}/changes`)).json()],
  ['a bigint key', (id) => caller.stub(Users).custom({ key: BigInt(id) })],
])('%s reaches the same instance as an explicit key', async (_, call) => {
  const expected = await Promise.all(IDS.map(instanceFor))
  expect(new Set(expected).size).toBeGreaterThan(1)
  expect(await Promise.all(IDS.map(call))).toEqual(expected)
})

it('the key, nodes or policy of a call override the key of the method', async () => {
  const users = caller.stub(Users)
  const invalid = { key: true } // the call would fail if the key function ran
  expect(await users.$with({ key: 'other' }).custom(invalid)).toBe(await instanceFor('other'))
  expect(await users.$with({ nodes: ['b', 'a'] }).custom(invalid)).toBe('b')
  const inTurn = users.$with({ policy: 'round-robin' })
  expect(new Set(await Promise.all(IDS.map(() => inTurn.custom(invalid)))).size).toBe(3)
  expect(await caller.callCbAll(Users, 'custom', [invalid])).toHaveLength(3)
})

it.each([undefined, null])('a call whose key is %s follows the policy of the contract', async (key) => {
  expect(new Set(await Promise.all(IDS.map(() => caller.stub(Users).custom({ key })))).size).toBe(3)
})

it.each([0, ''])('calls with the falsy key %j go to one instance', async (key) => {
  expect(new Set(await Promise.all(IDS.map(() => caller.stub(Users).custom({ key })))).size).toBe(1)
})

it('only the first 1,024 characters of a long key count', async () => {
  const prefix = 'k'.repeat(1_024)
  const instances = await Promise.all(IDS.map((id) => caller.stub(Users).custom({ key: prefix + id })))
  expect(new Set(instances)).toEqual(new Set([await instanceFor(prefix)]))
})

it('the key function gets the input before the schema transforms it', async () => {
  const emails = IDS.map((id) => `User${id}@Example.com`)
  const instances = await Promise.all(emails.map((email) => caller.stub(Users).find({ email })))
  expect(instances).toEqual(await Promise.all(emails.map(instanceFor)))
})

it('a key function that throws fails the call before it is sent', async () => {
  const before = served
  await expect(caller.stub(Users).custom(null as never)).rejects.toMatchObject({
    code: 'INVALID_ARGUMENT',
    executed: 'no',
    message: expect.stringContaining('users.custom was not called because its key function failed: Cannot read'),
    cause: expect.any(TypeError),
  })
  expect(served).toBe(before)
})

it('a key function that returns a promise fails the call without an unhandled rejection', async () => {
  await expect(caller.stub(Users).custom({ key: Promise.reject(new Error('late')) })).rejects.toThrow(
    'the function must return a string, a number, a bigint or undefined, got a promise',
  )
})

it('invalid input that makes the key function throw gets the validation error of the schema', async () => {
  const response = await overHttp('/users', {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: '{"email":7}',
  })
  expect(await response.json()).toMatchObject({ status: 400, executed: 'no', issues: [{ path: ['email'] }] })
})

it('a key option that is not a function is rejected when the method is defined', () => {
  expect(() => method({ key: 'id' as never })).toThrow('key must be a function such as (input) => input.id, got')
})
