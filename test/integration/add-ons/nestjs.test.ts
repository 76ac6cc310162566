/**
 * `shoal/nestjs` with the real framework, compared with Nest's TCP transport and mixed with services that do not use
 * Nest.
 */
import { Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { type ClientProxy, ClientsModule, EventPattern, RpcException } from '@nestjs/microservices'
import { firstValueFrom, from, lastValueFrom, materialize, NEVER, Observable, range, toArray } from 'rxjs'
import { afterEach, expect, it } from 'vitest'
import { type ApiStub, isRpcError, type OutgoingMiddleware } from '../../../src/index.ts'
import { ShoalClient, type ShoalContext, ShoalRecord, ShoalServer } from '../../../src/nestjs/index.ts'
import { moduleOf, NestApps } from '../../support/add-ons/nest-apps.ts'
import { rejection, stateOf, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const nodes = new TestNodes()
const apps = new NestApps()

afterEach(async () => {
  await apps.close()
  await nodes.close()
})

class User {
  readonly #secret = 'no property'
  readonly at: Date = new Date(0)
  readonly tags: readonly Tag[] = [new Tag()]
  greet(): string {
    return this.#secret
  }
}
class Tag {
  toJSON(): string {
    return 'tag'
  }
}

/** Collects every notification that the client emits, including its completion or error. */
function outcome(client: ClientProxy, pattern: unknown, data: unknown): Promise<unknown> {
  return lastValueFrom(client.send(pattern, data).pipe(materialize(), toArray()))
}

it('returns the same results and errors as the TCP transport of Nest', async () => {
  const app = moduleOf(
    ['math.sum', (numbers: number[]) => numbers.reduce((a, b) => a + b)],
    [{ cmd: 'sum', of: 'two' }, async ([a, b]: [number, number]) => a + b],
    ['none', () => undefined],
    ['null', () => null],
    ['many', () => from([1, 2, 3])],
    ['empty', () => from([])],
    ['user', () => new User()],
    [
      'text',
      () => {
        throw new RpcException('no such user')
      },
    ],
    [
      'object',
      () => {
        throw new RpcException({ code: 404, message: 'no such user', hint: { id: 7 } })
      },
    ],
    [
      'bug',
      () => {
        throw new TypeError('secret')
      },
    ],
    [
      'late',
      () =>
        new Observable((to) => {
          to.next(1)
          to.error(new RpcException('then it broke'))
        }),
    ],
  )
  const [server, web] = await nodes.startAll('server', 'web')
  const strategy = new ShoalServer({ node: server, service: 'test' })
  await apps.serve(app, { strategy })
  const tcp = await apps.overTcp(app)
  const shoal = apps.client({ node: web, service: 'test' })
  const patterns = [...strategy.getHandlers().keys()].map((route) =>
    route.startsWith('{') ? JSON.parse(route) : route,
  )
  const outcomes = async (client: ClientProxy): Promise<unknown> => {
    const all = await Promise.all(patterns.map(async (pattern) => [pattern, await outcome(client, pattern, [2, 3])]))
    return JSON.parse(JSON.stringify(all)) // The TCP transport sends dates as strings.
  }
  expect(patterns).toHaveLength(11)
  expect(await outcomes(shoal)).toEqual(await outcomes(tcp))
})

it('lets callers without Nest call its handlers, for a value or a stream', async () => {
  const app = moduleOf(
    ['math.upTo', (last: number) => range(1, last), { idempotent: true }],
    [
      'math.fail',
      () => {
        throw new RpcException({ code: 'NO_SUM', message: 'no sum', hint: 7 })
      },
    ],
    [{ cmd: 'sum' }, (numbers: number[]) => numbers.reduce((a, b) => a + b)],
  )
  const [server, web] = await nodes.startAll('server', 'web')
  await apps.serve(app, { strategy: new ShoalServer({ node: server, service: 'math', provide: { version: '1.2.0' } }) })
  await web.waitForServices(['math'])
  expect(await web.callCb('math', 'upTo', [3], { version: '^1.0.0' })).toBe(3)
  expect(await lastValueFrom(from(web.streamCb('math', 'upTo$', [3])).pipe(toArray()))).toEqual([1, 2, 3])
  expect(await web.callCb('math', '{"cmd":"sum"}', [[1, 2]])).toBe(3)
  const failure = await rejection(web.callCb('math', 'fail', []))
  expect(isRpcError(failure, 'REMOTE') && failure.remote).toMatchObject({
    code: 'NO_SUM',
    message: 'no sum',
    data: { hint: 7 },
  })
})

it('calls services without Nest, and forwards both their errors and RPC errors', async () => {
  const [server, web] = await nodes.startAll('server', 'web')
  await server.provide('users', {
    get: (id: string) => ({ id }),
    put: () => Promise.reject(Object.assign(new Error('read only'), { code: 'READ_ONLY', data: { until: 'noon' } })),
    async *list() {
      yield* [1, 2]
    },
  })
  const client: ClientProxy = new ShoalClient({ node: web })
  for (const id of ['42', '43']) expect(await firstValueFrom(client.send('users.get', id))).toEqual({ id })
  expect(await lastValueFrom(client.send('users.list', '').pipe(toArray()))).toEqual([1, 2])
  expect(await rejection(firstValueFrom(client.send('users.put', '42')))).toMatchObject({
    code: 'REMOTE',
    remote: { message: 'read only', code: 'READ_ONLY', data: { until: 'noon' } },
  })
  expect(await rejection(firstValueFrom(client.send('users.drop', '42')))).toMatchObject({ code: 'NO_METHOD' })
})

it('passes the call context to handlers, and cancels them when the client unsubscribes', async () => {
  const seen: unknown[] = []
  let isWatched = false
  const watch = new Observable((to) => {
    isWatched = true
    to.next('first')
    return () => {
      isWatched = false
    }
  })
  const app = moduleOf(
    [
      'jobs.who',
      (_, call) => [call.caller.node, call.headers['tenant'], call.getPattern(), call.remaining() > 300_000],
    ],
    ['jobs.watch', () => watch],
    [
      'jobs.run',
      (_, { signal }) =>
        new Promise((resolve) => {
          seen.push('runs')
          signal.addEventListener('abort', () => {
            seen.push('ended')
            resolve(0)
          })
        }),
    ],
  )
  const [server, web] = await nodes.startAll('server', 'web')
  await apps.serve(app, { strategy: new ShoalServer({ node: server }) })
  const client = new ShoalClient({ node: web, call: { timeout: 600_000 } })
  const record = new ShoalRecord('data', { headers: { tenant: 'acme' } })
  expect(await firstValueFrom(client.send('jobs.who', record))).toEqual(['web', 'acme', 'jobs.who', true])
  const withHeadersObject = new ShoalRecord('data', { headers: new Headers({ tenant: 'acme' }) })
  expect(await firstValueFrom(client.send('jobs.who', withHeadersObject))).toContain('acme')
  const withTenant = new ShoalClient({ node: web, call: { headers: { tenant: 'acme', Tenant: 'acme' } } })
  const forOther = new ShoalRecord('data', { headers: { tenant: 'other' } })
  expect(await firstValueFrom(withTenant.send('jobs.who', forOther))).toContain('other')
  const inOtherCase = new ShoalRecord('data', { headers: { TENANT: 'other' } })
  expect(await firstValueFrom(withTenant.send('jobs.who', inOtherCase))).toContain('other')
  expect(await firstValueFrom(client.send('jobs.watch', ''))).toBe('first')
  await until('the Observable has no subscriber', () => !isWatched)
  const running = client.send('jobs.run', '').subscribe()
  await until('it runs', () => seen.length === 1)
  running.unsubscribe()
  await until('it has ended', () => seen.length === 2)
})

/** Returns circular entities, as an ORM does: each post refers to its author, who lists all posts. */
function entities(): object {
  const user = { name: 'Ada', posts: [] as object[] }
  for (let id = 0; id < 20; id++) user.posts.push({ id, author: user })
  return user
}

it('fails over to another instance when a handler refuses with executed: no', async () => {
  const seed = await nodes.start('seed')
  const refusal = { code: 'UNAVAILABLE', executed: 'no', message: 'the database is away' }
  const refuse = () => {
    throw new RpcException(refusal)
  }
  const provide = async (name: string, get: () => unknown): Promise<void> => {
    const node = await nodes.start(name, { seeds: [seed.address] })
    await apps.serve(moduleOf(['shop.get', get]), { strategy: new ShoalServer({ node }) })
  }
  await provide('sick', refuse)
  await provide('well', () => 'done')
  await seed.waitForServices(['shop'], { min: 2 })
  for (let n = 0; n < 10; n++) expect(await seed.callCb('shop', 'get', [], { policy: 'round-robin' })).toBe('done')
  expect(await rejection(seed.callCb('shop', 'get', [], { nodes: ['sick'] }))).toMatchObject({
    code: 'UNAVAILABLE',
    executed: 'no',
    message: expect.stringContaining('the database is away'),
  })
})

it('rejects circular entities, and names the path of the cycle', async () => {
  class Lazy {
    toJSON(): object {
      return { next: [new Lazy(), new Lazy()] }
    }
  }
  class Post {
    readonly author: object
    constructor(author: object) {
      this.author = author
    }
    toJSON(): object {
      return { ...this }
    }
  }
  const user = { posts: [] as Post[] }
  for (let n = 0; n < 20; n++) user.posts.push(new Post(user))
  const app = moduleOf(
    ['users.get', () => entities()],
    ['users.each', () => from([1, entities()])],
    ['users.json', () => user],
    ['users.lazy', () => new Lazy()],
    [
      'users.fail',
      () => {
        throw new RpcException({ message: 'no such user', user: entities() })
      },
    ],
    ['users.ping', () => 'pong'],
  )
  const [server, web] = await nodes.startAll('server', 'web')
  await apps.serve(app, { strategy: new ShoalServer({ node: server }) })
  const client = new ShoalClient({ node: web })
  const messageOf = async (pattern: string, data: unknown = ''): Promise<string> =>
    String(((await rejection(lastValueFrom(client.send(pattern, data)))) as Error).message)
  expect(await messageOf('users.get')).toContain('.posts[0].author refers back to ')
  expect(await messageOf('users.each')).toContain('.posts[0].author refers back to ')
  expect(await messageOf('users.json')).toContain('.posts[0].author refers back to ')
  expect(await messageOf('users.lazy')).toContain('more than 1000 levels')
  expect(await messageOf('users.fail')).toContain('no such user')
  expect(await messageOf('users.ping', entities())).toContain('args[0].posts[0].author refers back to args[0]')
  expect(await firstValueFrom(client.send('users.ping', ''))).toBe('pong')
})

it('sends a shared object that is not circular once for each reference', async () => {
  class Team {
    readonly name = 'red'
  }
  let shared: object = new Team()
  for (let n = 0; n < 10; n++) shared = { a: shared, b: shared }
  const [server, web] = await nodes.startAll('server', 'web')
  await apps.serve(moduleOf(['teams.get', () => shared]), { strategy: new ShoalServer({ node: server }) })
  const client = new ShoalClient({ node: web })
  expect(await firstValueFrom(client.send('teams.get', ''))).toEqual(JSON.parse(JSON.stringify(shared)))
})

it('delivers an event to every subscriber, and to one member of each group', async () => {
  const received: unknown[] = []
  const [web, ...servers] = await nodes.startAll('web', 'one', 'two')
  for (const node of servers) {
    const record = (what: string) => (data: unknown, call: ShoalContext) => {
      if (data !== 'probe') received.push([what, data, call.getPattern()])
    }
    const app = moduleOf(
      ['orders.*', record('each'), {}, EventPattern],
      ['orders.placed', record('group'), { group: 'mailer' }, EventPattern],
    )
    await apps.serve(app, { strategy: new ShoalServer({ node }) })
  }
  const client: ClientProxy = new ShoalClient({ node: web })
  await until('all are known', async () => (await firstValueFrom(client.emit('orders.placed', 'probe'))) === 3)
  await firstValueFrom(client.emit('orders.placed', new User()))
  await until('all have heard it', () => received.length >= 3)
  const user = { at: new Date(0), tags: ['tag'] }
  const each = ['each', user, 'orders.placed']
  expect(received.sort()).toEqual([each, each, ['group', user, 'orders.placed']])
})

it('retries only idempotent calls when their instance dies', async () => {
  const [web, ...servers] = await nodes.startAll('web', 'one', 'two', 'three')
  let deaths = 0
  for (const node of servers) {
    const dieFirst = (): unknown => (++deaths % 2 === 0 ? 'answered' : node.close().then(() => NEVER))
    const app = moduleOf(['users.get', () => dieFirst(), { idempotent: true }], ['users.put', () => dieFirst()])
    await apps.serve(app, { strategy: new ShoalServer({ node }) })
  }
  await web.waitForServices(['users'], { min: 3 })
  const client: ClientProxy = new ShoalClient({ node: web })
  expect(await firstValueFrom(client.send('users.get', ''))).toBe('answered')
  expect(await rejection(firstValueFrom(client.send('users.put', '')))).toMatchObject({ executed: 'maybe' })
})

it('shares one node between server and clients, which leaves after its last call is answered', async () => {
  const first = await nodes.start('first')
  const node = { cluster: nodes.cluster, name: 'nest', bind: '127.0.0.1:0', seeds: [first.address] }
  let answer: ((value: string) => void) | undefined
  const handlers = moduleOf([
    'slow.get',
    () =>
      new Promise((resolve) => {
        answer = resolve
      }),
  ])
  class App {}
  Module({
    imports: [handlers, ClientsModule.register([{ name: 'SHOP', customClass: ShoalClient, options: { node } }])],
  })(App)
  const strategy = new ShoalServer({ node })
  const statuses: string[] = []
  strategy.status.subscribe((status) => statuses.push(status))
  const service = await apps.serve(App, { strategy })
  const client: ShoalClient = service.get('SHOP')
  expect(await client.connect()).toBe(strategy.unwrap())

  await first.waitForServices(['slow'])
  const answered = first.callCb('slow', 'get', [])
  await until('it runs', () => answer !== undefined)
  const closed = service.close()
  await until('it is delisted', () => first.getNodes('slow').length === 0)
  answer?.('done')
  expect(await answered).toBe('done')
  await closed
  expect(stateOf(first, 'nest')).toBe('left')
  expect(statuses).toEqual(['connected', 'disconnected'])
  expect(() => client.unwrap()).toThrow('connect()')
})

it('untyped stubs can be injected without Nest or RxJS triggering remote calls', async () => {
  const shop = await nodes.start('shop')
  await shop.provide('users', { get: (id: string) => id })
  const calls: string[] = []
  const use: OutgoingMiddleware = ({ method }, next) => {
    calls.push(method)
    return next()
  }
  const web = await nodes.start('web', { useOutgoing: [use] })
  // When Nest inspects the providers, 'users' has been discovered and 'later' has not.
  await web.waitForServices(['users'])
  const providers = ['users', 'later'].map((name) => ({ provide: name, useFactory: () => web.stub(name) }))
  class App {}
  Module({ providers })(App)
  const app = await NestFactory.createApplicationContext(App, { logger: false })
  app.enableShutdownHooks()
  const users = app.get<ApiStub<{ get(id: string): string }>>('users')
  expect(() => from(users as never)).toThrow(TypeError)
  expect(await firstValueFrom(from(users.get('42')))).toBe('42')
  await app.close()
  expect(calls).toEqual(['get'])
})
