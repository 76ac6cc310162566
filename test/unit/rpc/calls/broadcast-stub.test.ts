/** Stubs with `all: true`, which call every instance of a service. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import {
  currentCall,
  defineService,
  isRpcError,
  type Middleware,
  method,
  type NodeResult,
  type OutgoingMiddleware,
  type ShoalNode,
} from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { rpcErrorOf } from '../../../support/rpc/rpc-fakes.ts'

const Cache = defineService(
  'cache',
  { version: '1.0.0', errors: { LOCKED: z.object({ by: z.string() }) } },
  {
    evict: method({ input: z.string(), output: z.string(), key: (prefix) => prefix }),
    context: method<[], { headers: unknown; seconds: number }>(),
  },
)

let net: TestNetwork
let web: ShoalNode
let seen: string[]

beforeEach(async () => {
  net = createTestNetwork({ seed: 1 })
  seen = []
  const outgoing: OutgoingMiddleware = (call, next) => {
    if (call.service !== 'cache') return next()
    seen.push(`web, all: ${call.all}`)
    call.setHeader('id', '7')
    return next()
  }
  web = await net.node({ name: 'web', useOutgoing: [outgoing] })
  for (const name of ['a', 'b']) {
    const incoming: Middleware = (_, next) => {
      seen.push(name)
      return next()
    }
    const evict = (prefix: string): string => {
      if (prefix === 'locked' && name === 'b') throw Cache.errors.LOCKED({ by: 'backup' })
      return `${prefix} on ${name}`
    }
    const context = () => ({
      headers: { ...currentCall()?.headers },
      seconds: Math.round((currentCall()?.remaining() ?? 0) / 1_000),
    })
    await (await net.node({ name })).provide(Cache, { evict, context }, { use: [incoming] })
  }
  await net.settled()
})
afterEach(() => net.close())

/** The value or the error of each node. */
async function outcomes(call: Promise<NodeResult[]>): Promise<Record<string, unknown>> {
  return Object.fromEntries((await call).map((each) => [each.node, each.ok ? each.value : each.error]))
}

describe('a stub with all: true', () => {
  it('returns the result of every instance, with and without a contract', async () => {
    type Api = { evict(prefix: string): string }
    for (const stub of [
      web.stub(Cache, { all: true }),
      web.stub<Api>('cache', { all: true }),
      web.stub<Api>('cache', { all: true, declare: ['evict'] }),
    ])
      expect(await outcomes(stub.evict('x'))).toEqual({ a: 'x on a', b: 'x on b' })
  })

  it('returns the listed error of one instance beside the result of another', async () => {
    const { a, b } = await outcomes(web.stub(Cache, { all: true }).evict('locked'))
    expect(a).toBe('locked on a')
    expect(isRpcError(b, Cache.errors.LOCKED) && b.remote.data).toEqual({ by: 'backup' })
  })

  it('has its arguments validated by every instance', async () => {
    const invalid = { code: 'INVALID_ARGUMENT', executed: 'no', data: { issues: [expect.anything()] } }
    expect(await outcomes(web.stub(Cache, { all: true }).evict(1 as never))).toMatchObject({ a: invalid, b: invalid })
  })

  it('runs client middleware once, and passes headers and the default timeout of stubs to every instance', async () => {
    const context = { headers: { tenant: 'acme', id: '7' }, seconds: 15 }
    const stub = web.stub(Cache, { all: true, headers: { tenant: 'acme' } })
    expect(await outcomes(stub.context())).toEqual({ a: context, b: context })
    expect(seen.sort()).toEqual(['a', 'b', 'web, all: true'])
  })

  it('keeps returning a list through $with, which is empty if no instance matches', async () => {
    const stub = web.stub(Cache, { all: true })
    expect(await stub.$with({ nodes: ['b'] }).evict('x')).toEqual([{ node: 'b', ok: true, value: 'x on b' }])
    expect(await stub.$with({ version: '^2' }).evict('x')).toEqual([])
  })

  it('rejects a stream argument', async () => {
    async function* upload() {}
    const error = await rpcErrorOf(web.stub(Cache, { all: true }).evict(upload() as never))
    expect(error.message).toContain('a stub with all: true cannot send a stream argument')
  })

  it.each<[string, () => unknown]>([
    ["stub with all: true: 'retries'", () => web.stub(Cache, { all: true, retries: 3 } as never)],
    ["$with on a stub with all: true: 'retries'", () => web.stub(Cache, { all: true }).$with({ retries: 3 } as never)],
    ["all must be true or false, got 'yes'", () => web.stub(Cache, { all: 'yes' } as never)],
  ])('reports an invalid option with "%s"', (message, make) => {
    expect(make).toThrow(message)
  })
})

it('a stub with all: false calls one instance', async () => {
  expect(await web.stub(Cache, { all: false }).evict('x')).toMatch(/^x on [ab]$/)
})
