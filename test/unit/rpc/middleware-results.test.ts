/** Tests middleware that catches the failure of a stream, or that does not await `next()`. */
import { PassThrough, Readable } from 'node:stream'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { defineService, type Middleware, method, stream } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const Orders = defineService(
  'orders',
  { version: '1.0.0' },
  { echo: method<[value: unknown], unknown>(), list: stream<[items: number[]], number>() },
)

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork()
})
afterEach(() => net.close())

async function start(...use: Middleware[]) {
  const [caller, provider] = [await net.node(), await net.node()]
  const dropped: string[] = []
  provider.on('fault', (fault) => {
    if ('code' in fault && fault.code === 'RESULT_DROPPED') dropped.push(fault.message)
  })
  await caller.provide('db', { query: (value: unknown) => value })
  let finish = (): void => {}
  const finished = new Promise<void>((resolve) => (finish = resolve))
  async function* list(items: number[]): AsyncGenerator<number> {
    await provider.remote('db', 'query', [])
    yield* items
    throw new Error('secret')
  }
  await provider.provide(Orders, { echo: (value) => finished.then(() => value), list }, { use })
  await net.settled()
  const orders = caller.stub(Orders)
  return { orders, dropped, finish, read: (items: number[]) => net.run(Readable.from(orders.list(items)).toArray()) }
}

describe('middleware that catches the failure of a stream', () => {
  const returning = (value: unknown) => start((_call, next) => next().catch(() => value))

  it('delivers its fallback stream before the first item', async () => {
    const { read } = await returning(Readable.from([7, 8]))
    expect(await read([])).toEqual([7, 8])
  })

  it('fails the stream and closes its fallback after the first item', async () => {
    const fallback = Readable.from([7])
    const { read } = await returning(fallback)
    await expect(read([1])).rejects.toMatchObject({ code: 'REMOTE' })
    expect(fallback.destroyed).toBe(true)
  })

  it.each([[{ error: 'secret' }], [[1]], [{ write: false }]])(
    'fails it with %j, and hides the error',
    async (value) => {
      const { read } = await returning(value)
      await expect(read([1])).rejects.toMatchObject({ code: 'REMOTE', message: expect.not.stringContaining('secret') })
    },
  )

  it('ends the stream normally even if outer middleware wraps the empty result', async () => {
    const envelope: Middleware = async (_call, next) => ({ data: await next() })
    const { read } = await start(envelope, (_call, next) => next().catch(() => null))
    expect(await read([])).toEqual([])
  })

  it('ends the stream normally with null, an empty array, a primitive or a writable stream', async () => {
    const logger = new PassThrough()
    const values = [null, [], 'logged', logger, new WritableStream()]
    const { read, dropped } = await start((_call, next) => next().catch(() => values.pop()))
    while (values.length > 0) expect(await read([])).toEqual([])
    expect([logger.destroyed, dropped]).toEqual([false, []])
  })

  it.each([[null], [[]], ['logged'], [new PassThrough()]])('fails the stream after an item (%#)', async (value) => {
    const { read } = await returning(value)
    await expect(read([1])).rejects.toThrow('catch the error in the handler')
  })
})

describe('middleware that does not await next()', () => {
  const correct: Middleware = (_call, next) => next()
  const hasty: Middleware = (_call, next) => void next().catch(() => {})
  const fault = expect.stringContaining("'hasty' (number 2")

  it.each([
    ['saved', 'RESULT_DROPPED'],
    [undefined, undefined],
  ])('is reported, and fails the call only if it drops a result: %s', async (result, code) => {
    const { orders, dropped, finish } = await start(correct, hasty, correct)
    finish()
    expect(await net.run(orders.echo(result).catch((error) => error.remote.code))).toBe(code)
    expect(dropped).toEqual([fault])
  })

  it('fails a stream that it cuts off, and is reported', async () => {
    const { read, dropped } = await start(correct, hasty, correct)
    await expect(read([1])).rejects.toMatchObject({ remote: { code: 'RESULT_DROPPED' } })
    expect(dropped).toEqual([fault])
  })
})
