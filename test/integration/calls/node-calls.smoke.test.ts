/** Local and remote calls through the public API, with real sockets in one process. */
import { afterEach, describe, expect, it } from 'vitest'
import { currentCall, defineService, isRpcError, method, type ShoalNode } from '../../../src/index.ts'
import { rejection, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

interface User {
  readonly id: string
  readonly born: Date
}

const Users = defineService(
  'users',
  { version: '1.2.0' },
  {
    get: method<[id: string], User | null>({ idempotent: true, timeout: 60_000 }),
    rename: method<[user: User, name: string], { readonly by: string }>(),
  },
)

const nodes = new TestNodes()
afterEach(() => nodes.close())

/** Provides the service `who`, which returns the name of the node, on each of these nodes. */
async function provideWho(...providers: readonly ShoalNode[]): Promise<void> {
  for (const node of providers) await node.provide('who', { am: () => node.name })
}

describe('choosing an instance', () => {
  it('a call goes to the local instance first, to another when the local one is not available', async () => {
    const [a, b] = await nodes.startAll('a', 'b')
    await provideWho(b)
    await a.waitForServices(['who'])
    expect(await a.callCb('who', 'am', [])).toBe('b')
    const local = await a.provide('who', { am: () => 'a' })
    for (let i = 0; i < 10; i++) expect(await a.callCb('who', 'am', [])).toBe('a')
    local.pause()
    expect(await a.callCb('who', 'am', [])).toBe('b')
    local.resume()
    expect(await a.callCb('who', 'am', [])).toBe('a')
    await local.stop()
    expect(await a.callCb('who', 'am', [])).toBe('b')
  })

  it('remote calls spread over the instances', async () => {
    const [a, b, c] = await nodes.startAll('a', 'b', 'c')
    await provideWho(b, c)
    await a.waitForServices(['who'], { min: 2 })
    const answers = new Set<unknown>()
    await until('both have answered', async () => answers.add(await a.callCb('who', 'am', [])).size === 2)
    expect([...answers].sort()).toEqual(['b', 'c'])
  })

  it('callCbAll calls every instance and returns a separate result for each, the local one first', async () => {
    const [a, b, c] = await nodes.startAll('a', 'b', 'c')
    await provideWho(a, b)
    await c.provide('who', {
      am: () => {
        throw new Error('c does not say')
      },
    })
    await a.waitForServices(['who'], { min: 3 })
    const results = await a.callCbAll('who', 'am', [])
    expect(results[0]).toEqual({ node: 'a', ok: true, value: 'a' })
    const others = Object.fromEntries(results.slice(1).map((result) => [result.node, result]))
    expect(others['b']).toEqual({ node: 'b', ok: true, value: 'b' })
    expect(others['c']).toMatchObject({ node: 'c', ok: false })
    const failed = others['c']
    expect(failed?.ok === false && isRpcError(failed.error, 'REMOTE')).toBe(true)
  })
})

describe('stubs', () => {
  it('a typed stub calls local and remote instances alike, with values that JSON does not have', async () => {
    const [a, b] = await nodes.startAll('a', 'b')
    const born = new Date(1_000)
    const service = (node: ShoalNode) => ({
      get: (id: string) => (id === '42' ? { id, born } : null),
      rename: async (user: User, name: string) => ({ by: `${node.name} ${user.born.getTime()} ${name}` }),
    })
    await b.provide(Users, service(b))
    await a.waitForServices([Users])
    const users = a.stub(Users)
    expect(await users.get('42')).toEqual({ id: '42', born })
    expect(await users.get('43')).toBeNull()
    expect(await users.rename({ id: '1', born }, 'ann')).toEqual({ by: 'b 1000 ann' })
    expect(a.getInstances(Users)[0]).toMatchObject({ version: '1.2.0', methods: ['get', 'rename'] })
    await a.provide(Users, service(a))
    expect(await users.rename({ id: '1', born }, 'ann')).toEqual({ by: 'a 1000 ann' })
    expect(await users.$with({ nodes: ['b'] }).rename({ id: '1', born }, 'bea')).toEqual({ by: 'b 1000 bea' })
    expect(a.stub(Users)).toBe(users)
    const awaited = await users
    expect(awaited).toBe(users)
  })

  it('remote() and an existing stub wait for a service that appears later', async () => {
    const [a, b] = await nodes.startAll('a', 'b')
    const retry = { retryDelay: 20, retries: { unavailable: 1_000 } }
    const users = a.stub(Users, retry)
    const pending = [users.get('1'), a.remote('users', 'get', ['2'], retry)]
    await until('both have begun to wait', () => a.inspect().rpc.retryPauses >= 2)
    await b.provide(Users, {
      get: (id) => ({ id, born: new Date(0) }),
      rename: () => ({ by: 'b' }),
    })
    expect(await Promise.all(pending)).toMatchObject([{ id: '1' }, { id: '2' }])
    const error = await rejection(a.remote('never', 'x', [], { retries: { unavailable: 2 }, retryDelay: 1 }))
    expect(isRpcError(error, 'NO_INSTANCES')).toBe(true)
  })
})

describe('exposed modules', () => {
  it('are called by node name, by service or on the service of the current call, and are never advertised', async () => {
    const [a, b] = await nodes.startAll('a', 'b')
    const math = (node: ShoalNode) => ({ add: (x: number, y: number) => `${x + y} by ${node.name}` })
    for (const node of [a, b]) node.expose('math', math(node))
    await b.provide('users', { sum: (x: number) => b.call('math', 'add', [x, x]) })
    await a.waitForServices(['users'])
    expect(await a.call('math', 'add', [1, 2], { nodes: ['b'] })).toBe('3 by b')
    expect(await a.call('math', 'add', [1, 2], { nodes: ['a'] })).toBe('3 by a')
    expect(await a.call('math', 'add', [1, 2], { service: 'users' })).toBe('3 by b')
    expect(await a.callCb('users', 'sum', [4])).toBe('8 by b')
    expect(isRpcError(await rejection(a.call('math', 'add', [1, 2])), 'SERVICE_ID_MISSING')).toBe(true)
    expect(a.getNodes('math')).toEqual([])
    expect(a.getServices().seen).toEqual(['users'])
  })
})

describe('the call context', () => {
  it('has the caller, the headers and the remaining time, and nested calls inherit headers and deadline', async () => {
    const [a, b, c] = await nodes.startAll('a', 'b', 'c')
    const inner = () => {
      const call = currentCall()
      return { caller: call?.caller.node, left: call?.remaining(), headers: { ...call?.headers } }
    }
    await c.provide('inner', { look: inner })
    await b.provide('outer', {
      async look(...args: unknown[]) {
        const call = currentCall()
        const nested = await b.callCb('inner', 'look', [], { timeout: 600_000, headers: { step: 'two' } })
        const own = { service: call?.service, method: call?.method, traceparent: call?.traceparent }
        return { args, own, caller: call?.caller, left: call?.remaining(), nested }
      },
    })
    await Promise.all([a.waitForServices(['outer']), b.waitForServices(['inner'])])
    const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
    const seen = await a.callCb<Record<string, unknown>>('outer', 'look', ['x'], {
      timeout: 60_000,
      headers: { step: 'one', user: 'ann', traceparent },
    })
    expect(seen).toMatchObject({
      args: ['x'],
      own: { service: 'outer', method: 'look', traceparent },
      caller: { node: 'a', address: expect.stringMatching(/^127\.0\.0\.1:\d+$/) },
      nested: { caller: 'b', headers: { step: 'two', user: 'ann', traceparent } },
    })
    const { left } = seen['nested'] as { left: number }
    expect(left).toBeGreaterThan(0)
    expect(left).toBeLessThanOrEqual(60_000)
    expect(currentCall()).toBeUndefined()
  })
})

describe('failures', () => {
  it('a remote error includes its stack if the callee sets exposeStacks', async () => {
    const [a] = await nodes.startAll('a')
    const open = await nodes.start('open', { rpc: { exposeStacks: true } })
    await open.provide('failing', { fail: () => Promise.reject(new Error('with a stack')) })
    await a.waitForServices(['failing'])
    const error = await rejection(a.callCb('failing', 'fail', []))
    expect(error).toMatchObject({ remote: { stack: expect.stringContaining('node-calls.smoke.test') } })
  })

  it('invalid arguments reject with INVALID_ARGUMENT instead of throwing, and the call is not executed', async () => {
    const [a, b] = await nodes.startAll('a', 'b')
    await provideWho(b)
    await a.waitForServices(['who'])
    const throws = (): never => {
      throw new Error('of the filter')
    }
    const wrong = [
      () => a.callCb('who', 'am', 'no array' as never),
      () => a.callCb('who', '', []),
      () => a.callCb('who', 'am', [], { timeout: -1 }),
      () => a.callCb('who', 'am', [], { nodes: 'b' as never }),
      () => a.callCb('who', 'am', [() => 1]),
      () => a.remote('who', 'am', [], { retries: { unavailable: -1 } }),
      () => a.callCbAll('', 'am', []),
      () => a.call('who', 'am', [], { nodes: [''] }),
      () => a.callCb('who', 'am', [], { idempotent: 'false' as never }),
      () => a.callCb('who', 'am', [], { where: throws }),
      () => a.callCbAll('who', 'am', [], { where: throws }),
      () => a.remote('who', 'am', [], { where: throws }),
      () => a.stub<{ am(): string }>('who', { where: throws }).am(),
    ]
    for (const [index, attempt] of wrong.entries()) {
      const error = await rejection(attempt())
      expect(isRpcError(error, 'INVALID_ARGUMENT'), `${index}: ${String(error)}`).toBe(true)
      expect(error).toMatchObject({ executed: 'no' })
    }
    expect(b.inspect().rpc.handlers.served).toBe(0)
  })
})
