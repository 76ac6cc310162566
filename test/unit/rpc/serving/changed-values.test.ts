/** Tests what a provider reports about values that serialization changes or rejects. */
import { SpanStatusCode } from '@opentelemetry/api'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { defineService, isRpcError, method, type ShoalNode, stream } from '../../../../src/index.ts'
import type { LogFields } from '../../../../src/node/logging/logger.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { RecordedSpans } from '../../../support/observability/recorded-spans.ts'

class Decimal {
  toFixed = (): string => '12.5'
  toJSON = (): string => '12.5'
}
class Invoice {
  id = '7'
  total = new Decimal()
  margin = 3
}
const Shop = defineService(
  'shop',
  { version: '1.0.0', errors: { LOW: z.unknown() } },
  {
    get: method<[fails?: boolean], unknown>(),
    put: method<[value: unknown], void>(),
    list: stream<[], unknown>(),
    upload: method<[items: AsyncIterable<unknown>], void>(),
  },
)

let net: TestNetwork
let logged: string[]
beforeEach(() => {
  net = createTestNetwork()
  logged = []
})
afterEach(() => net.close())

async function* twice(value: unknown): AsyncGenerator<unknown> {
  yield* [value, value]
}

async function readAll(items: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of items);
}

async function startShop(value: unknown, options: Parameters<TestNetwork['node']>[0] = {}): Promise<ShoalNode> {
  const warn = (message: string, { reason }: LogFields): number => logged.push(`${reason}: ${message}`)
  const node = await net.node({ name: 'shop', logger: { debug() {}, info() {}, warn, error: warn }, ...options })
  const get = (fails?: boolean): unknown => {
    if (fails) throw Shop.errors.LOW(value)
    return fails === false ? null : value
  }
  await net.run(node.provide(Shop, { get, put() {}, list: () => twice(value), upload: readAll }))
  await net.settled()
  return node
}

describe.each(['remote', 'local'])('the provider of a %s call', (kind) => {
  it.each([
    ['get', 'REMOTE'],
    ['get', 'TOO_LARGE'],
    ['list', 'REMOTE'],
    ['list', 'TOO_LARGE'],
  ])('counts, traces and logs one failure if the value of %s is not sent (%s)', async (name, code) => {
    const spans = new RecordedSpans()
    const web = await net.node({ name: 'web' })
    const value = code === 'REMOTE' ? new Invoice() : Buffer.alloc(17 * 2 ** 20)
    const node = await startShop(value, { tracer: spans.tracer })
    node.metrics()
    const shop = (kind === 'remote' ? web : node).stub(Shop)
    const call = name === 'get' ? shop.get() : readAll(shop.list())
    expect(await net.run(call.catch((error) => error))).toMatchObject({ code, executed: 'yes' })
    expect(logged).toEqual([expect.stringContaining(`result-not-sent: shop.${name} ran, but`)])
    expect(node.inspect().rpc.handlers.failed).toBe(1)
    expect(node.metrics().match(/^rpc_server_call_duration_seconds_count.*"shop\/.*/gm)).toEqual([
      expect.stringMatching(`rpc_status_code="${code}".* 1$`),
    ])
    expect(spans.all.find(({ attributes }) => 'shoal.caller' in attributes)?.status.code).toBe(SpanStatusCode.ERROR)
  })
})

it('an output schema gives local and remote callers the same data for an entity, without a warning', async () => {
  const total = z
    .custom<{ toFixed(): string }>((value) => value instanceof Object)
    .transform((value) => value.toFixed())
  const get = method({ input: z.string(), output: z.object({ id: z.string(), total }) })
  const Invoices = defineService('invoices', { version: '1.0.0' }, { get })
  const [node, web] = [await startShop(null), await net.node({ name: 'web' })]
  await net.run(node.provide(Invoices, { get: () => new Invoice() }))
  await net.settled()
  for (const caller of [node, web]) {
    const invoice: { total: string } = await net.run(caller.stub(Invoices).get('7'))
    expect(invoice).toStrictEqual({ id: '7', total: '12.5' })
  }
  expect(logged).toEqual([])
})

it('a typed error that escapes from another service matches by its code and its data', async () => {
  const errors = { LOW: z.number(), HIGH: z.number() }
  const Bank = defineService('bank', { version: '1.0.0', errors }, { pay: method<[], unknown>() })
  const Other = defineService('other', { version: '1.0.0', errors: { LOW: z.string() } }, { pay: method<[]>() })
  const bank = await net.node({ name: 'bank' })
  await net.run(bank.provide(Bank, { pay: () => bank.stub(Shop).get(true) }))
  const paying = (await startShop(5)).stub(Bank).pay()
  const error = await net.run(paying.catch((error) => error))
  expect(isRpcError(error, Shop.errors.LOW)).toBe(true)
  expect(isRpcError(error, Bank.errors.LOW)).toBe(true)
  expect(isRpcError(error, Bank.errors.HIGH)).toBe(false)
  expect(isRpcError(error, Other.errors.LOW)).toBe(false)
})
