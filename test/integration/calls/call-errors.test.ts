/** What the user learns from a failed call: which method, how long it waited, and from where it was called. */
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { z } from 'zod'
import type { ShoalNode } from '../../../src/index.ts'
import { defineService, isRpcError, method, type RpcError } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

let net: TestNetwork
let web: ShoalNode
let shop: ShoalNode

beforeAll(async () => {
  net = createTestNetwork()
  web = await net.node({ name: 'web' })
  shop = await net.node({ name: 'shop' })
  await shop.provide('users', {
    get: () => Promise.reject(new Error('no')),
    list: () => [new (class Row {})()],
    slow: () => new Promise(() => {}),
    async *feed() {
      yield 1
      throw new Error('no')
    },
  })
  await net.settled()
})
afterAll(() => net.close())

async function failureOf(call: () => Promise<unknown>): Promise<RpcError> {
  const error = await net.run(call().catch((failed: unknown) => failed))
  if (!isRpcError(error)) throw error
  return error
}

describe.each(['the network', 'this process'])('the error of a call through %s', (way) => {
  const from = (): ShoalNode => (way === 'this process' ? shop : web)
  const timeout = 200

  // A local call of `list` succeeds, because its result is passed by reference.
  it.each(way === 'this process' ? ['get', 'slow', 'none'] : ['get', 'list', 'slow', 'none'])(
    'to %s names the service and method, and has the awaiting code in its stack',
    async (method) => {
      const calls = [
        async function byCallCb() {
          return await from().callCb('users', method, [], { timeout })
        },
        async function byRemote() {
          return await from().remote('users', method, [], { timeout })
        },
        async function byStub() {
          return await from().stub('users', { timeout })[method]?.()
        },
      ]
      for (const call of calls) {
        const error = await failureOf(call)
        expect(error).toMatchObject({ service: 'users', method })
        expect(error.message).toContain(`users.${method}`)
        expect(error.stack).toContain(call.name)
        if (method === 'slow') expect(error.message).toContain('200 ms')
      }
    },
  )

  it('names the service and method after a stream has started', async () => {
    async function readFeed() {
      for await (const _ of from().streamCb('users', 'feed', []));
    }
    const error = await failureOf(readFeed)
    expect(error).toMatchObject({ code: 'REMOTE', service: 'users', method: 'feed' })
    expect(error.stack).toContain('readFeed')
  })

  it('names the service and method if the call was invalid or found no instance', async () => {
    async function wrong() {
      return await from().callCb('users', 'get', [], { timeout: -1 })
    }
    async function nobody() {
      return await from().callCb('ghosts', 'get', [])
    }
    const error = await failureOf(wrong)
    expect(error).toMatchObject({ code: 'INVALID_ARGUMENT', service: 'users', method: 'get' })
    expect(error.stack).toContain('wrong')
    const missing = await failureOf(nobody)
    expect(missing).toMatchObject({ code: 'NO_INSTANCES', service: 'ghosts', method: 'get' })
    expect(missing.stack).toContain('nobody')
  })
})

it('keeps the service, method and stack through middleware, and errors thrown by middleware are unchanged', async () => {
  const own = Object.assign(new Error('not today'), { status: 503 })
  const gate = await net.node({
    name: 'gate',
    useOutgoing: [({ method }, next) => (method === 'list' ? Promise.reject(own) : next())],
  })
  await net.settled()
  async function throughLayers() {
    return await gate.callCb('users', 'get', [])
  }
  const error = await failureOf(throughLayers)
  expect(error).toMatchObject({ service: 'users', method: 'get' })
  expect(error.stack).toContain('throughLayers')
  expect(await net.run(gate.callCb('users', 'list', []).catch((failed: unknown) => failed))).toBe(own)
})

describe('a value that fails schema validation', () => {
  const Forms = defineService(
    'forms',
    { version: '1.0.0' },
    {
      send: method({ input: z.object({ email: z.email(), tags: z.array(z.string()) }), output: z.string() }),
      move: method({ args: z.tuple([z.number(), z.object({ to: z.string() })]) }),
      read: method({ output: z.object({ id: z.number() }) }),
    },
  )
  const text = expect.any(String)

  beforeAll(async () => {
    await shop.provide(Forms, { send: () => 'sent', move: () => undefined, read: () => ({ id: 'x' }) as never })
    await web.provide('gateway', { send: (form: never) => web.callCb(Forms, 'send', [form]) })
    await net.settled()
  })

  it.each(['the network', 'this process'])(
    'is reported as a list of issues in the error data, through %s',
    async (way) => {
      const node = way === 'this process' ? shop : web
      const issuesOf = async (name: 'send' | 'move' | 'read', ...args: unknown[]): Promise<unknown> => {
        const error = await failureOf(() => node.callCb(Forms, name, args as never))
        return error.data ?? error.remote?.data
      }
      const issues = [
        { path: ['email'], message: text },
        { path: ['tags', 1], message: text },
      ]
      expect(await issuesOf('send', { email: 'x', tags: ['a', 5] })).toEqual({ issues })
      expect(await issuesOf('send', 1, 2)).toEqual({ issues: [{ path: [], message: text }] })
      expect(await issuesOf('move', 1, {})).toEqual({ issues: [{ path: [1, 'to'], message: text }] })
      expect(await issuesOf('read')).toEqual({ issues: [{ path: ['id'], message: text }] })
    },
  )
})
