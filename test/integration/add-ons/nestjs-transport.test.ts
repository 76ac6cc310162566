/** Behaviour of Nest's TCP and NATS transports that users rely on, and that `shoal/nestjs` must match. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { once } from 'node:events'
import { Catch, Module, NotFoundException, UseFilters, UseInterceptors } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { ClientsModule, EventPattern, MessagePattern, RpcException } from '@nestjs/microservices'
import { firstValueFrom, from, lastValueFrom, NEVER, type Observable, of, Subject, throwError, toArray } from 'rxjs'
import { afterEach, expect, it, vi } from 'vitest'
import { RpcError } from '../../../src/index.ts'
import { ShoalClient, type ShoalContext, ShoalServer } from '../../../src/nestjs/index.ts'
import { type HandlerEntry, moduleOf, NestApps } from '../../support/add-ons/nest-apps.ts'
import { codeOf, rejection, stateOf, TestNodes } from '../../support/nodes/test-nodes.ts'
import { gate, until } from '../../support/until.ts'

const nodes = new TestNodes()
const apps = new NestApps()

afterEach(async () => {
  await apps.close()
  await nodes.close()
})

/** Starts an application with these handlers on one node, and returns a client on another node. */
async function startApp(...handlers: readonly HandlerEntry[]): Promise<ShoalClient> {
  const [server, web] = await nodes.startAll('server', 'web')
  await apps.serve(moduleOf(...handlers), { strategy: new ShoalServer({ node: server, service: 'nest' }) })
  const services = [...server.getServices().running.keys()]
  await web.waitForServices(services)
  return apps.client({ node: web })
}

/** With any interceptor, such as one for logging, Nest wraps every result of a handler in an Observable. */
const intercepted = UseInterceptors({ intercept: (_, next) => next.handle() })

it('delivers each value of an Observable as it is emitted, even if the previous call returned a plain value', async () => {
  const steps = new Subject<number>()
  const client = await startApp(['jobs.follow', (id: string) => (id === 'done' ? 'done' : steps)])
  expect(await firstValueFrom(client.send('jobs.follow', 'done'))).toBe('done')
  const seen: number[] = []
  const reading = client.send('jobs.follow', 'running').subscribe((step) => seen.push(step))
  await until('the handler has a subscriber', () => steps.observed)
  for (const step of [1, 2, 3]) {
    steps.next(step)
    await until('the answer is here', () => seen.length === step)
  }
  reading.unsubscribe()
  await until('the handler has no subscriber', () => !steps.observed)
})

it.each([
  ['an async generator', []],
  ['an async generator behind an interceptor', [intercepted]],
])('applies backpressure to %s', async (_, more) => {
  let made = 0
  let isClosed = false
  async function* endless(): AsyncGenerator<number> {
    try {
      for (;;) yield made++
    } finally {
      isClosed = true
    }
  }
  const client = await startApp(['rows.all', endless, {}, MessagePattern, ...more])
  const node = await client.connect()
  let read = 0
  for await (const row of node.streamCb('rows', 'all$', [''])) {
    expect(row).toBe(read)
    if (++read === 3) break
  }
  await until('the generator is closed', () => isClosed)
  expect(made).toBeLessThan(1_000)
  expect(await firstValueFrom(client.send('rows.all', ''))).toBeTypeOf('number')
})

it.each(['get', 'get$'])(
  'survives a generator whose cleanup throws when the call to %s is cancelled',
  async (method) => {
    const [isRunning, isClosing] = [gate(), gate()]
    async function* rows(_: unknown, { signal }: ShoalContext): AsyncGenerator<number> {
      try {
        isRunning.open()
        await once(signal, 'abort')
        yield 1
      } finally {
        isClosing.open()
        await Promise.reject(new Error('the cursor is gone'))
      }
    }
    const unhandled = vi.fn()
    process.on('unhandledRejection', unhandled)
    try {
      const client = await startApp(['rows.get', rows], ['rows.count', () => 1])
      const node = await client.connect()
      const reader = new AbortController()
      const { signal } = reader
      const ended = codeOf(
        method === 'get'
          ? node.callCb('rows', method, [''], { signal })
          : lastValueFrom(from(node.streamCb('rows', method, [''], { signal }))),
      )
      await isRunning.opened
      reader.abort()
      expect(await ended).toBe('CANCELLED')
      await isClosing.opened
      expect(await firstValueFrom(client.send('rows.count', ''))).toBe(1)
      expect(unhandled).not.toHaveBeenCalled()
    } finally {
      process.off('unhandledRejection', unhandled)
    }
  },
)

it('hides the errors of a generator, except for the message of an RpcException', async () => {
  async function* rows(why: Error): AsyncGenerator<number> {
    yield 1
    throw why
  }
  const client = await startApp(
    ['rows.bug', () => rows(new TypeError('secret'))],
    ['rows.told', () => rows(new RpcException('no more')), {}, MessagePattern, intercepted],
  )
  const endOf = (pattern: string): Promise<unknown> => rejection(lastValueFrom(client.send(pattern, '')))
  expect(await endOf('rows.bug')).toEqual({ status: 'error', message: 'Internal server error' })
  expect(await endOf('rows.told')).toEqual({ status: 'error', message: 'no more' })
})

it('uses the group of each event handler, whatever the order of the handlers', async () => {
  const received: string[] = []
  const record = (what: string) => (data: string) => {
    if (data !== 'probe') received.push(what)
  }
  const mailer: HandlerEntry = ['orders.placed', record('mail'), { group: 'mailer' }, EventPattern]
  const queue: HandlerEntry = ['orders.placed', record('bill'), { queue: 'billing' }, EventPattern]
  const cache: HandlerEntry = ['orders.placed', record('cache'), {}, EventPattern]
  const [web, ...servers] = await nodes.startAll('web', 'one', 'two')
  for (const [at, node] of servers.entries()) {
    const handlers = at === 0 ? [mailer, queue, cache] : [cache, queue, mailer]
    await apps.serve(moduleOf(...handlers), { strategy: new ShoalServer({ node }) })
  }
  const client = apps.client({ node: web })
  await until('all are known', async () => (await firstValueFrom(client.emit('orders.placed', 'probe'))) === 4)
  await firstValueFrom(client.emit('orders.placed', '42'))
  await until('all have heard it', () => received.length >= 4)
  expect(received.sort()).toEqual(['bill', 'cache', 'cache', 'mail'])
})

it('redelivers an event to the group when a handler fails', async () => {
  const received: unknown[] = []
  const record = (_: unknown, { delivery }: ShoalContext): void => {
    received.push(delivery)
    if (received.length === 1) throw new Error('no mail server')
  }
  const client = await startApp(['orders.placed', record, { group: 'mailer', retries: 3 }, EventPattern])
  expect(await firstValueFrom(client.emit('orders.placed', '42'))).toBe(1)
  await until('it is heard again', () => received.length === 2)
  const id = expect.any(String)
  expect(received).toEqual([
    { id, retry: 0 },
    { id, retry: 1 },
  ])
  expect(new Set(received.map((one) => (one as { id: string }).id)).size).toBe(1)
})

it('emit also reaches one message handler, and send also reaches event handlers', async () => {
  const received: string[] = []
  const record = (what: string) => (id: string) => `${what} ${received.push(`${what} ${id}`)}`
  const [web, ...servers] = await nodes.startAll('web', 'one', 'two')
  const app = moduleOf(
    ['orders.cancel', record('message')],
    ['orders.cancel', record('event'), {}, EventPattern],
    ['mails.sent', record('first'), {}, EventPattern],
    ['mails.sent', record('second'), {}, EventPattern],
  )
  for (const node of servers) await apps.serve(app, { strategy: new ShoalServer({ node }) })
  await web.waitForServices(['orders', 'nest.events', 'shoal.events'], { min: 2 })
  const client = apps.client({ node: web })
  expect(await firstValueFrom(client.emit('orders.cancel', '7'))).toBe(3)
  await until('all have heard it', () => received.length === 3)
  expect(received.splice(0).sort()).toEqual(['event 7', 'event 7', 'message 7'])
  expect(await firstValueFrom(client.send('mails.sent', '8'))).toMatch(/^first/)
  expect(received.sort()).toEqual(['first 8', 'second 8'])
})

it('matches message handlers by wildcard, and prefers an exact match', async () => {
  const reply = (what: string) => (_: unknown, call: ShoalContext) => [what, call.getPattern()]
  const client = await startApp(
    ['math.*', reply('any')],
    ['math.sum', reply('sum')],
    ['stock.>', reply('all below')],
    [{ cmd: '*' }, reply('no wildcard')],
  )
  const answer = (pattern: unknown): Promise<unknown> => firstValueFrom(client.send(pattern, 'x'))
  expect(await answer('math.sum')).toEqual(['sum', 'math.sum'])
  expect(await answer('math.product')).toEqual(['any', 'math.product'])
  expect(await answer('stock.red.herring')).toEqual(['all below', 'stock.red.herring'])
  expect(await answer({ cmd: '*' })).toEqual(['no wildcard', '{"cmd":"*"}'])
  expect(await codeOf(answer('math.of.more'))).toBe('NO_INSTANCES')
  expect(await firstValueFrom(client.emit('math.product', 'x'))).toBe(1)

  const node = await nodes.start('other')
  const started = apps.serve(moduleOf(['a.**.b', () => 0]), { strategy: new ShoalServer({ node }) })
  expect(await rejection(started)).toMatchObject({ message: expect.stringContaining('** only at its end') })
})

it('forwards the results of exception filters, as the TCP transport does', async () => {
  const filterBy = (answer: (error: unknown) => unknown): MethodDecorator => {
    class Filter {
      catch(error: unknown): unknown {
        return answer(error)
      }
    }
    Catch()(Filter)
    return UseFilters(new Filter())
  }
  const passOn = filterBy((error) => throwError(() => error))
  const fail = (error: unknown) => () => {
    throw error
  }
  const app = moduleOf(
    ['users.http', fail(new NotFoundException('no such user')), {}, MessagePattern, passOn],
    ['users.own', fail(Object.assign(new Error('taken'), { status: 409 })), {}, MessagePattern, passOn],
    ['users.text', fail(new Error('x')), {}, MessagePattern, filterBy(() => throwError(() => 'text'))],
    ['users.value', fail(new Error('x')), {}, MessagePattern, filterBy(() => of('instead'))],
    ['users.bad', fail(new Error('x')), {}, MessagePattern, filterBy(fail(new Error('secret')))],
    ['users.late', () => throwError(() => new Error('x')), {}, MessagePattern, filterBy(fail(new Error('secret')))],
  )
  const tcp = await apps.overTcp(app)
  const node = await nodes.start('server')
  await apps.serve(app, { strategy: new ShoalServer({ node }) })
  const shoal = apps.client({ node })
  for (const name of ['http', 'own', 'text', 'value', 'bad', 'late']) {
    const [expected, given] = await Promise.all(
      [tcp, shoal].map((client) => firstValueFrom(client.send(`users.${name}`, 'x')).catch((error) => ({ error }))),
    )
    // An error that is sent as JSON may lose its message.
    if (name === 'own') expect(given).toEqual({ error: { ...expected.error, message: 'taken' } })
    else expect(given).toEqual(expected)
  }
})

it('fails over to another instance when an exception filter rethrows a refusal', async () => {
  const refuse = () => throwError(() => new RpcError('UNAVAILABLE', 'the database is away', { executed: 'no' }))
  class PassOn {
    catch(error: unknown): Observable<never> {
      return throwError(() => error)
    }
  }
  Catch()(PassOn)
  const [web, failing, healthy] = await nodes.startAll('web', 'sick', 'sound')
  const filtered = UseFilters(new PassOn())
  await apps.serve(moduleOf(['users.get', refuse, {}, MessagePattern, filtered]), {
    strategy: new ShoalServer({ node: failing }),
  })
  await apps.serve(moduleOf(['users.get', () => 'Ada']), { strategy: new ShoalServer({ node: healthy }) })
  await web.waitForServices(['users'], { min: 2 })
  const client = apps.client({ node: web })
  for (let n = 0; n < 4; n++) expect(await firstValueFrom(client.send('users.get', ''))).toBe('Ada')
})

it('supports patterns without a service name, and fails at once if no handler matches', async () => {
  const client = await startApp(['sum', () => 1], [{ cmd: 'sum' }, () => 2], ['then', () => 3, {}, EventPattern])
  expect(await firstValueFrom(client.send('sum', ''))).toBe(1)
  expect(await firstValueFrom(client.send({ cmd: 'sum' }, ''))).toBe(2)
  for (const pattern of ['product', 'shop.open', { cmd: 'x' }]) {
    const error = await rejection(firstValueFrom(client.send(pattern, '')))
    expect(error).toMatchObject({ executed: 'no', message: expect.stringContaining('no instance with a handler') })
  }
})

it('clients with equal options share one node, which starts and stops with the application', async () => {
  const first = await nodes.start('first')
  const node = { cluster: nodes.cluster, name: 'gateway', bind: '127.0.0.1:0', seeds: [first.address] }
  const options = () => ({ node: { ...node } })
  class App {}
  const client = (name: string) => ({ name, useFactory: () => ({ customClass: ShoalClient, options: options() }) })
  Module({ imports: [ClientsModule.registerAsync([client('ORDERS'), client('USERS')])] })(App)
  const app = apps.add(await NestFactory.createApplicationContext(App, { logger: false }))
  expect(stateOf(first, 'gateway')).toBe('alive')
  expect(app.get<ShoalClient>('ORDERS').unwrap()).toBe(app.get<ShoalClient>('USERS').unwrap())
  await app.close()
  expect(stateOf(first, 'gateway')).toBe('left')
})

it('servers with equal options each get their own node, and clients share the first', async () => {
  const web = await nodes.start('web')
  const options = () => ({ node: { cluster: nodes.cluster, bind: '127.0.0.1:0', seeds: [web.address] } })
  const strategies = [new ShoalServer(options()), new ShoalServer(options())] as const
  for (const strategy of strategies) await apps.serve(moduleOf(['users.get', () => 'Ada']), { strategy })
  await web.waitForServices(['users'], { min: 2 })
  expect(await apps.client(options()).connect()).toBe(strategies[0].unwrap())
})

it.each([
  ['a node', true],
  ['options', false],
])('servers with event handlers can share %s, even if one has patterns without a service name', async (_, isNode) => {
  const options = { cluster: nodes.cluster, bind: '127.0.0.1:0' }
  const node = isNode ? await nodes.start('all') : options
  const received: string[] = []
  const record = (what: string) => () => void received.push(what)
  const modules = [
    moduleOf(['orders.placed', record('mail'), {}, EventPattern]),
    moduleOf(['orders.placed', record('bill'), {}, EventPattern], [{ cmd: 'sum' }, () => 3]),
  ]
  for (const each of modules) await apps.serve(each, { strategy: new ShoalServer({ node, service: 'nest' }) })
  const client = apps.client({ node })
  await client.connect()
  expect(await firstValueFrom(client.emit('orders.placed', '1'))).toBe(2)
  await until('both have heard it', () => received.length === 2)
  expect(await firstValueFrom(client.send({ cmd: 'sum' }, ''))).toBe(3)
  await firstValueFrom(client.send('orders.placed', '2'), { defaultValue: undefined })
  expect(received.sort()).toEqual(['bill', 'mail', 'mail'])
})

it('accepts a stream as the payload of a message', async () => {
  async function* lines(): AsyncGenerator<string> {
    yield* ['one', 'two']
  }
  const count = async (given: AsyncIterable<string>): Promise<number> => {
    let lineCount = 0
    for await (const _ of given) lineCount++
    return lineCount
  }
  const client = await startApp(['files.put', count])
  expect(await firstValueFrom(client.send('files.put', lines()))).toBe(2)
})

it('can be connected and closed in any order', async () => {
  const first = await nodes.start('first')
  await first.provide('users', { get: (id: string) => id })
  const node = { cluster: nodes.cluster, name: 'web', bind: '127.0.0.1:0', seeds: [first.address] }
  const client = apps.client({ node })
  const statuses: string[] = []
  client.status.subscribe((status) => statuses.push(status))
  const [early, closed] = [client.connect(), client.close()]
  const late = client.connect()
  expect(await late).not.toBe(await early)
  await closed
  expect(await firstValueFrom(client.send('users.get', '1'))).toBe('1')
  await client.close()
  expect(await firstValueFrom(client.send('users.get', '2'))).toBe('2')
  await Promise.all([client.close(), client.close()])
  expect(stateOf(first, 'web')).toBe('left')
  expect(statuses).toEqual(['connected', 'disconnected', 'connected', 'disconnected'])
})

it('a server that is closed during its start stops everything that it has started', async () => {
  const node = await nodes.start('server')
  const start = async (): Promise<[ShoalServer, Promise<unknown>]> => {
    const server = apps.add(new ShoalServer({ node }))
    server.addHandler('users.get', async () => of('Ada'))
    server.addHandler('users.born', async () => of(), true)
    return [server, new Promise((resolve) => server.listen(resolve))]
  }
  const [server, started] = await start()
  await server.close()
  expect(await started).toBeUndefined()
  expect(await codeOf(node.callCb('users', 'get', ['']))).toBe('NO_INSTANCES')
  expect(await node.publish('users.born', '')).toBe(0)
  const [, again] = await start()
  expect(await again).toBeUndefined()
  expect(await node.callCb('users', 'get', [''])).toBe('Ada')
})

it('a client can reconnect while its previous node fails to leave', async () => {
  const client = apps.client({ node: { cluster: nodes.cluster, bind: '127.0.0.1:0' } })
  const last = await client.connect()
  vi.spyOn(last, 'leave').mockRejectedValue(new Error('no way out'))
  const closed = rejection(client.close())
  const next = client.connect()
  expect(await closed).toMatchObject({ message: 'no way out' })
  expect((await next).health().live).toBe(true)
})

it('a client can connect after its node failed to start', async () => {
  const taken = await nodes.start('taken')
  const client = apps.client({ node: { cluster: 'other', bind: taken.address } })
  expect(await rejection(client.connect())).toMatchObject({ code: 'EADDRINUSE' })
  await taken.close()
  await client.connect()
})

it('a closing server waits for running handlers only until gracePeriod', async () => {
  const [web] = await nodes.startAll('web')
  const begun = gate()
  const run = (): Observable<never> => {
    begun.open()
    return NEVER
  }
  const app = moduleOf(['jobs.run', run])
  const node = { cluster: nodes.cluster, name: 'server', bind: '127.0.0.1:0', seeds: [web.address] }
  const service = await apps.serve(app, { strategy: new ShoalServer({ node, gracePeriod: 50 }) })
  await web.waitForServices(['jobs'])
  const running = codeOf(firstValueFrom(apps.client({ node: web }).send('jobs.run', '')))
  await begun.opened
  await service.close()
  expect(stateOf(web, 'server')).toBe('left')
  expect(await running).not.toBe('DEADLINE_EXCEEDED')
})

it('a second close of a server waits for the running handlers, as the first does', async () => {
  const node = await nodes.start('server')
  const [begun, finish] = [gate(), gate()]
  const run = (): Promise<string> => {
    begun.open()
    return finish.opened.then(() => 'paid')
  }
  const strategy = new ShoalServer({ node, gracePeriod: 60_000 })
  await apps.serve(moduleOf(['orders.pay', run]), { strategy })
  const running = firstValueFrom(apps.client({ node }).send('orders.pay', ''))
  await begun.opened
  const closes = [strategy.close(), strategy.close()]
  const state = await Promise.race([...closes, new Promise((resolve) => setImmediate(resolve, 'waiting'))])
  finish.open()
  await Promise.all(closes)
  expect([state, await running]).toEqual(['waiting', 'paid'])
})

it('runs the Nest hooks that tracers use', async () => {
  const storage = new AsyncLocalStorage<string>()
  const seen: unknown[] = []
  const strategy = new ShoalServer({ node: await nodes.start('server') })
  strategy.setOnProcessingStartHook((_, context, done) => {
    storage.run(String((context as ShoalContext).getMetadata()?.['trace']), done)
  })
  strategy.setOnProcessingEndHook((id, context) => seen.push([id, (context as ShoalContext).getPattern()]))
  const readSpan = (_: unknown, context: ShoalContext): Observable<unknown> =>
    of(storage.getStore(), context.getMetadata() ?? 'none')
  await apps.serve(moduleOf(['spans.look', readSpan], ['spans.event', () => 0, {}, EventPattern]), { strategy })
  const client = apps.client({ node: strategy.unwrap() })
  expect(await lastValueFrom(client.send('spans.look', '').pipe(toArray()))).toEqual(['undefined', 'none'])
  client.setOnDispatchHook((packet) => {
    packet.metadata = { trace: '42' }
  })
  expect(await lastValueFrom(client.send('spans.look', '').pipe(toArray()))).toEqual(['42', { trace: '42' }])
  await firstValueFrom(client.emit('spans.event', ''))
  await until('all have ended', () => seen.length === 3)
  expect(seen.at(-1)).toEqual([Symbol.for('shoal'), 'spans.event'])
})

it('rejects unknown options, such as a serializer', () => {
  const options = { node: {}, serializer: {} }
  expect(() => new ShoalServer(options)).toThrow("unknown option of ShoalServer: 'serializer'")
  expect(() => new ShoalClient(options)).toThrow("unknown option of ShoalClient: 'serializer'")
})

it('returns the last value of a handler to a caller that is not a Nest client', async () => {
  const client = await startApp(['jobs.steps', () => of(1, 2)])
  const node = await client.connect()
  expect(await node.callCb('jobs', 'steps', [''])).toBe(2)
})
