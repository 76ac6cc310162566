/** Events and follow-up calls of Nest applications reach their handlers, in virtual time. */
import { inspect } from 'node:util'
import { ConflictException, Logger } from '@nestjs/common'
import { RpcException } from '@nestjs/microservices'
import { concat, finalize, firstValueFrom, lastValueFrom, NEVER, of, throwError } from 'rxjs'
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { ShoalClient, type ShoalContext, ShoalServer } from '../../../src/nestjs/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { invoice, types } from '../../support/rpc/application-types.ts'

interface Entry {
  pattern?: string
  handle: (data: never, context: ShoalContext) => unknown
  isEvent?: boolean
  extras?: Record<string, unknown>
}

let net: TestNetwork
let node: ShoalNode
let local: ShoalClient
let remote: ShoalClient

beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1, seed: 1 })
  const options = { rpc: { codec: { types } } }
  node = await net.node(options)
  node.on('fault', () => {})
  local = new ShoalClient({ node })
  remote = new ShoalClient({ node: (await net.node(options)).on('fault', () => {}) })
})
afterEach(() => net.close())

async function serve(...entries: Entry[]): Promise<void> {
  const server = new ShoalServer({ node })
  for (const { pattern = 'orders.placed', handle, isEvent = true, extras } of entries)
    server.addHandler(pattern, async (data, context) => handle(data as never, context), isEvent, extras)
  await net.run(new Promise((resolve) => server.listen(resolve)))
  await net.settled()
  await net.advance(1_000)
}

async function emit(client: ShoalClient, ...payloads: unknown[]): Promise<void> {
  await net.run(Promise.all(payloads.map((data) => firstValueFrom(client.emit('orders.placed', data)))))
  await net.advance(10_000)
}

describe('class instances in a Set or a Map', () => {
  class Item {
    readonly sku = 'mug'
  }

  it.each([
    ['an event handler', {}],
    ['a group with retries', { extras: { group: 'shop', retries: 1 } }],
    ['a message handler', { isEvent: false }],
  ])('reach %s once as plain objects, beside registered types', async (_name, entry) => {
    const seen: unknown[] = []
    await serve({ ...entry, handle: (data) => seen.push(data) })
    const orderOf = (item: object) => ({ set: new Set([item, invoice]), map: new Map([[item, [new Set([item])]]]) })
    await emit(remote, orderOf(new Item()))
    expect(seen).toStrictEqual([orderOf({ sku: 'mug' })])
  })

  it('reach a handler on the same node as plain objects too', async () => {
    const seen: unknown[] = []
    await serve({ handle: (items: Set<Item>) => seen.push(...items) })
    await emit(local, new Set([new Item()]))
    expect(seen).toStrictEqual([{ sku: 'mug' }])
  })

  it('are rejected if they contain themselves', async () => {
    await serve({ handle: () => {} })
    const items = new Set<object>()
    items.add(Object.assign(new Item(), { items }))
    await expect(emit(remote, items)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
  })
})

describe('handlers with the same pattern and group', () => {
  it('each receive every event, even if one of them fails', async () => {
    const logError = vi.spyOn(Logger.prototype, 'error').mockImplementation(() => {})
    onTestFinished(() => logError.mockRestore())
    const seen: string[] = []
    await serve(
      { extras: { queue: 'shop' }, handle: () => Promise.reject(new Error('down')) },
      { extras: { queue: 'shop' }, handle: (id) => seen.push(`mail ${id}`) },
      { extras: { group: 'shop' }, handle: (id) => seen.push(`stock ${id}`) },
      { extras: { group: 'audit' }, handle: (id) => seen.push(`audit ${id}`) },
    )
    await emit(remote, 1, 2)
    expect(seen.sort()).toEqual(['audit 1', 'audit 2', 'mail 1', 'mail 2', 'stock 1', 'stock 2'])
  })
})

it.each(['local', 'remote'])('firstValueFrom closes a %s feed before the next request arrives', async (where) => {
  let readers = 0
  const handle = () => concat(of(++readers), NEVER).pipe(finalize(() => readers--))
  await serve({ pattern: 'orders.follow', isEvent: false, handle })
  const read = () => firstValueFrom((where === 'local' ? local : remote).send('orders.follow', 1))
  expect(await net.run(read().then(read))).toBe(1)
})

it.each(['local', 'remote'])('the first response of a %s feed arrives before a later reply', async (where) => {
  await serve(
    { pattern: 'stock.follow', isEvent: false, handle: () => concat(of('snapshot'), NEVER) },
    { pattern: 'stock.update', isEvent: false, handle: () => 'updated' },
  )
  const client = where === 'local' ? local : remote
  const seen: unknown[] = []
  const feed = client.send('stock.follow', 1).subscribe((value) => seen.push(value))
  client.send('stock.update', 1).subscribe((value) => seen.push(value))
  await net.advance(100)
  feed.unsubscribe()
  expect(seen).toEqual(['snapshot', 'updated'])
})

it.each([
  ['firstValueFrom', firstValueFrom],
  ['lastValueFrom', lastValueFrom],
])('%s does not cancel a call that a finished local handler has started', async (_name, read) => {
  let mail: Promise<unknown> | undefined
  const create = (id: number) => {
    mail = firstValueFrom(local.send('mails.send', id)).catch(({ code }) => code)
    return id
  }
  await serve(
    { pattern: 'orders.create', isEvent: false, handle: create },
    { pattern: 'mails.send', isEvent: false, handle: () => net.sleep(50).then(() => 'sent') },
  )
  await net.run(read(local.send('orders.create', 1)))
  await net.advance(100)
  expect(await mail).toBe('sent')
})

describe('firstValueFrom on a local handler', () => {
  it('does not let a generator run far ahead', async () => {
    let pages = 0
    async function* handle() {
      for (;;) yield ++pages
    }
    await serve({ pattern: 'orders.list', isEvent: false, handle })
    await net.run(firstValueFrom(local.send('orders.list', 1)))
    expect(pages).toBeLessThan(5)
  })

  it('cancels a handler that has not finished', async () => {
    let signal: AbortSignal | undefined
    const follow = (_id: number, context: ShoalContext) => {
      signal = context.signal
      return concat(of(1), NEVER)
    }
    await serve({ pattern: 'orders.follow', isEvent: false, handle: follow })
    await net.run(firstValueFrom(local.send('orders.follow', 1)))
    await net.advance(5)
    expect(signal?.aborted).toBe(true)
  })
})

describe('an exception inside a response', () => {
  const serveValue = (handle: () => unknown) => serve({ pattern: 'orders.get', isEvent: false, handle })
  const ask = (client: ShoalClient) => net.run(firstValueFrom(client.send('orders.get', 1)).catch((error) => error))

  it('reaches another node as an error with its fields', async () => {
    const conflict = Object.assign(new ConflictException('sold out'), { code: 'SOLD_OUT', data: new Date(5) })
    await serveValue(() => [new RpcException({ statusCode: 404 }), conflict])
    const errors = await ask(remote)
    expect(errors).toEqual([expect.any(Error), expect.any(Error)])
    expect({ ...errors[0] }).toStrictEqual({ error: { statusCode: 404 }, message: 'Rpc Exception' })
    expect(errors[1]).toMatchObject({ status: 409, response: { message: 'sold out' }, code: 'SOLD_OUT' })
    expect(errors[1].data).toEqual(new Date(5))
  })

  it('keeps its name and message if its toJSON has others', async () => {
    const toJSON = () => ({ name: 'ApiError', message: 'try again later', status: 409 })
    await serveValue(() => [Object.assign(new ConflictException('sold out'), { toJSON })])
    const [{ name, message, status }] = await ask(remote)
    expect([name, message, status]).toEqual(['ConflictException', 'sold out', 409])
  })

  it("keeps its fields inside a filter's error", async () => {
    await serveValue(() => throwError(() => ({ reason: new ConflictException() })))
    expect((await ask(remote)).reason.status).toBe(409)
  })

  it('does not expose the fields of other errors, even of its cause', async () => {
    const cause = Object.assign(new Error('refused'), { password: 'hunter2' })
    await serveValue(() => [new ConflictException('sold out', { cause }), new RpcException(cause), cause])
    const errors = await ask(remote)
    expect([errors[0].status, errors[0].cause instanceof Error]).toEqual([409, true])
    expect(inspect(errors, { depth: null, showHidden: true })).not.toContain('hunter2')
  })

  it.each<[string, (response: object) => unknown]>([
    ['circular', (response) => response],
    ['too large', () => 'x'.repeat(70_000)],
  ])('arrives as an ordinary error if its fields are %s', async (_name, detailOf) => {
    const response = { message: 'sold out' }
    await serveValue(() => new ConflictException(Object.assign(response, { detail: detailOf(response) })))
    const error = await ask(remote)
    expect([error.name, error.message, Object.keys(error)]).toEqual(['ConflictException', 'sold out', []])
  })

  it('arrives as its JSON with a custom codec that writes JSON', async () => {
    const codec = {
      name: 'json',
      encode: (value: unknown) => Buffer.from(JSON.stringify(value ?? null)),
      decode: (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes).toString()),
    }
    node = await net.node({ rpc: { codec } })
    const client = new ShoalClient({ node: await net.node({ rpc: { codec } }) })
    const errors = [Object.assign(new ConflictException('sold out'), { data: 7 }), new RpcException('gone')]
    await serveValue(() => errors)
    expect(await ask(client)).toStrictEqual(JSON.parse(JSON.stringify(errors)))
  })

  it("reaches a local client inside a circular response with local: 'reference'", async () => {
    node = await net.node({ local: 'reference' })
    local = new ShoalClient({ node })
    const order = { error: new ConflictException(), items: [] as object[] }
    order.items.push(...Array.from({ length: 100 }, () => ({ order })))
    await serveValue(() => order)
    const { error } = (await ask(local)).items[99].order
    expect([error instanceof ConflictException, error.getStatus()]).toEqual([true, 409])
  })

  it('has its fields for a local client, and is an ordinary error for a caller without Nest', async () => {
    const conflict = new ConflictException()
    await serveValue(() => conflict)
    expect(await ask(local)).toMatchObject({ status: 409, response: conflict.getResponse() })
    const stream = (await remote.connect()).streamCb('orders', 'get$', [1])
    const { value } = await net.run(stream[Symbol.asyncIterator]().next())
    expect([value instanceof Error, Object.keys(value as object)]).toEqual([true, []])
  })
})

it.each(['emit', 'send'] as const)('two handlers of one group each get their own data from %s', async (how) => {
  const seen: unknown[] = []
  const handle = (data: { items: string[] }) => seen.push(data.items.pop())
  await serve({ handle, extras: { group: 'shop' } }, { handle, extras: { group: 'shop' } })
  await net.run(lastValueFrom(remote[how]('orders.placed', { items: ['tea'] })))
  await net.advance(1_000)
  expect(seen).toEqual(['tea', 'tea'])
})
