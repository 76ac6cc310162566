/** Contracts with schemas and node middleware, tested through the public API with both local and remote calls. */
import { afterEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import {
  currentCall,
  defineService,
  isRpcError,
  type Middleware,
  method,
  type NodeOptions,
  type OutgoingMiddleware,
  type RpcError,
  type ServiceImpl,
  type ShoalNode,
} from '../../../src/index.ts'
import { CALL_WAYS, rejection, TestNodes } from '../../support/nodes/test-nodes.ts'

const Orders = defineService(
  'orders',
  { version: '1.0.0' },
  {
    place: method({
      input: z.object({ sku: z.string().trim(), count: z.number().int().positive().default(1) }),
      output: z.object({ id: z.string() }),
    }),
    total: method({ args: z.tuple([z.number(), z.bigint()]), output: z.bigint() }),
    plain: method<[value: unknown], unknown>(),
  },
)

const nodes = new TestNodes()
afterEach(() => nodes.close())

function ordersAt(node: ShoalNode, placed: unknown[]): ServiceImpl<typeof Orders> {
  return {
    place(order) {
      placed.push(order)
      return order.sku === 'broken' ? ({ id: 5, secret: 'k' } as never) : { id: `${node.name}-1` }
    },
    total: async (count, price) => BigInt(count) * price,
    plain: (value) => value,
  }
}

describe.each(CALL_WAYS)('a contract with schemas, %s', (_way, nodeOptions, callOptions) => {
  async function setup() {
    const node = await nodes.start('a', nodeOptions)
    const placed: unknown[] = []
    const faults: Error[] = []
    node.on('fault', (error) => faults.push(error))
    await node.provide(Orders, ordersAt(node, placed))
    return { node, placed, faults, orders: node.stub(Orders).$with(callOptions) }
  }

  it('passes the schema output to the handler for arguments, and to the caller for results', async () => {
    const { orders, placed } = await setup()
    expect(await orders.place({ sku: '  a ' })).toEqual({ id: 'a-1' })
    expect(placed).toEqual([{ sku: 'a', count: 1 }])
    expect(await orders.total(3, 2n ** 70n)).toBe(3n * 2n ** 70n)
    expect(await orders.plain({ any: 1 })).toEqual({ any: 1 })
  })

  it('rejects invalid arguments before the handler runs, and reports the path and message but not the value', async () => {
    const { orders, placed, faults, node } = await setup()
    const wrong = orders.place({ sku: 'a', count: 'secret' as never })
    const error = (await rejection(wrong)) as RpcError
    expect(isRpcError(error, 'INVALID_ARGUMENT')).toBe(true)
    expect(error).toMatchObject({ executed: 'no', node: 'a' })
    expect(error.message).toMatch(/arguments of orders\.place: input\.count: /)
    expect(error.message).not.toContain('secret')
    const extra = node.callCb('orders', 'place', [{ sku: 'a' }, 'extra'], callOptions)
    expect(await rejection(extra)).toMatchObject({ code: 'INVALID_ARGUMENT', executed: 'no' })
    expect([placed, faults]).toEqual([[], []])
  })

  it('reports an invalid result as a failure of the callee', async () => {
    const { orders, faults } = await setup()
    const error = (await rejection(orders.place({ sku: 'broken' }))) as RpcError
    expect(error).toMatchObject({ code: 'REMOTE', executed: 'yes', node: 'a', remote: { name: 'ContractError' } })
    expect(error.message).toMatch(/result of orders\.place on 'a' .* result\.id: /)
    expect(faults).toMatchObject([{ code: 'REMOTE', message: error.message }])
  })
})

describe('node middleware', () => {
  it('wraps service middleware for local calls, remote calls and exposed modules', async () => {
    const seen: string[] = []
    const layer =
      (name: string): Middleware =>
      (call, next) => {
        seen.push(`${name} ${call.caller.node} ${call.service}.${call.method}`)
        return next()
      }
    const a = await nodes.start('a', { use: [layer('outer'), layer('inner')] })
    const b = await nodes.start('b')
    await a.provide('who', { am: () => currentCall()?.caller.node }, { use: [layer('service')] })
    a.expose('math', { one: () => 1 })
    await b.waitForServices(['who'])
    expect(await a.callCb('who', 'am', [])).toBe('a')
    expect(await b.callCb('who', 'am', [])).toBe('b')
    expect(await b.call('math', 'one', [], { nodes: ['a'] })).toBe(1)
    const around = (caller: string) => ['outer', 'inner', 'service'].map((name) => `${name} ${caller} who.am`)
    expect(seen).toEqual([...around('a'), ...around('b'), 'outer b math.one', 'inner b math.one'])
  })

  it('adds headers to outgoing calls, once for each call through callCb, a stub, callCbAll or call', async () => {
    const seen: string[] = []
    const token: OutgoingMiddleware = async (call, next) => {
      seen.push(`${call.service}.${call.method}`)
      call.setHeader('token', `t${seen.length}`)
      return next()
    }
    const [a, b] = [await nodes.start('a', { useOutgoing: [token] }), await nodes.start('b')]
    const read = { read: () => ({ ...currentCall()?.headers }) }
    await b.provide('who', read)
    await a.waitForServices(['who'])
    const own = { headers: { own: 'x' } }
    expect(await a.callCb('who', 'read', [], own)).toEqual({ own: 'x', token: 't1' })
    expect(await a.callCb('who', 'read', [], { forceRemote: true, retry: true })).toEqual({ token: 't2' })
    expect(await a.stub('who', own)['read']?.()).toEqual({ own: 'x', token: 't3' })
    expect(await a.callCbAll('who', 'read', [])).toEqual([{ node: 'b', ok: true, value: { token: 't4' } }])
    expect(await a.call('who', 'read', [], { nodes: ['b'] })).toEqual({ token: 't5' })
    expect(await b.callCb('who', 'read', [])).toEqual({})
    expect(seen.length).toBe(5)
  })

  it.each([
    ['use', 5, /use must be an array of functions/],
    ['useOutgoing', ['x'], /useOutgoing must be an array of functions .* got 'x' at index 0/],
  ])('an invalid %s option is rejected when the node starts', async (option, value, message) => {
    const started = nodes.start('a', { [option]: value } as NodeOptions)
    const error = await rejection(started)
    expect(error).toMatchObject({ code: 'INVALID_OPTION' })
    expect((error as Error).message).toMatch(message)
  })
})

it('headers over the size limit are rejected for both local and remote calls', async () => {
  const a = await nodes.start('a')
  await a.provide('who', { am: () => 'a' })
  const headers = { big: 'x'.repeat(17_000) }
  for (const forceRemote of [false, true]) {
    const error = await rejection(a.callCb('who', 'am', [], { headers, forceRemote }))
    expect(error).toMatchObject({ code: 'INVALID_ARGUMENT', executed: 'no' })
  }
})

it.each(CALL_WAYS)(
  'callers recognize the errors that a contract declares, %s',
  async (_way, nodeOptions, callOptions) => {
    const Listed = defineService(
      'listed',
      { version: '1.0.0', errors: { NO_ORDER: z.object({ id: z.string() }), SOLD_OUT: z.number() } },
      { fail: method<[kind: string]>() },
    )
    const node = await nodes.start('a', nodeOptions)
    await node.provide(Listed, {
      fail(kind) {
        if (kind === 'listed') throw Listed.errors.NO_ORDER({ id: '7' }, 'no such order')
        throw Object.assign(new Error('by hand'), { code: 'NO_ORDER', data: kind === 'by hand' ? { id: '8' } : 5 })
      },
    })
    const fail = (kind: string): Promise<unknown> => rejection(node.callCb(Listed, 'fail', [kind], callOptions))
    const error = await fail('listed')
    expect(isRpcError(error, Listed.errors.NO_ORDER) && error.remote).toMatchObject({
      code: 'NO_ORDER',
      message: 'no such order',
      data: { id: '7' },
    })
    expect(isRpcError(error, Listed.errors.SOLD_OUT)).toBe(false)
    expect(isRpcError(await fail('by hand'), Listed.errors.NO_ORDER)).toBe(true)
    expect(isRpcError(await fail('of another shape'), Listed.errors.NO_ORDER)).toBe(false)
    expect(isRpcError(new Error('x'), Listed.errors.NO_ORDER)).toBe(false)
    expect(() => defineService('x', { version: '1', errors: { A: 5 as never } }, {})).toThrow(
      'errors must be an object',
    )
  },
)
