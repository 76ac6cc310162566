/**
 * Every function that an application can hand to shoal fails in every way. No failure may exit the process, and every
 * operation must answer, with a result or an error.
 */

import { setImmediate as nextTurn } from 'node:timers/promises'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../src/http/index.ts'
import {
  addReplyMetadata,
  createClient,
  createNode,
  defineService,
  event,
  isRpcError,
  isShoalError,
  method,
  type ShoalNode,
  stream,
} from '../../../src/index.ts'
import { keyedState, memoryStore } from '../../../src/keyed/index.ts'
import { cronCoordinator, keepOne, runOnce } from '../../../src/once/index.ts'
import { createTestNetwork, type TestNetwork, type TestNodeOptions } from '../../../src/testing/index.ts'
import { placesThatTakeFunctions } from '../../support/package/user-functions.ts'

/** `never` fits every signature. */
type Broken = (...args: unknown[]) => never
type Scenario = (broken: Broken, scene: Scene) => Promise<unknown>

const raise = (value: unknown): never => {
  throw value
}

const FAILURES: Record<string, () => unknown> = {
  throws: () => raise(new Error('broken')),
  'throws undefined': () => raise(undefined),
  'throws an object that cannot be printed': () => raise(Object.create(null)),
  rejects: () => Promise.reject(new Error('broken')),
  'returns a symbol': () => Symbol('wrong'),
  'returns null': () => null,
}

const VERSION = { version: '1.0.0' }
const ORDERS = {
  get: (id: unknown) => {
    addReplyMetadata([['cost', '1']])
    return id
  },
  fail: () => raise(new Error('no order')),
  list: async function* () {
    yield 1
    yield 2
  },
}

class Scene {
  readonly net: TestNetwork = createTestNetwork({ time: 'virtual' })
  readonly faults: Error[] = []

  /** Waits for an operation to succeed or fail. Throws if it does neither, or only times out. */
  async answer<T>(work: () => T | PromiseLike<T>): Promise<T | undefined> {
    const outcome = async (): Promise<T> => work()
    return this.net.run(
      outcome().catch((error: unknown) => {
        if (isRpcError(error, 'DEADLINE_EXCEEDED')) throw error
        return undefined
      }),
    )
  }

  async node(options: TestNodeOptions = {}): Promise<ShoalNode> {
    return (await this.net.node(options)).on('fault', (fault) => this.faults.push(fault))
  }

  /** Starts a provider and a caller. Both serve `orders`, so that calls are local and remote. */
  async pair(provider: TestNodeOptions = {}, caller: TestNodeOptions = {}): Promise<[ShoalNode, ShoalNode]> {
    const nodes: [ShoalNode, ShoalNode] = [await this.node(provider), await this.node(caller)]
    await this.answer(() => nodes[0].provide('orders', ORDERS))
    await this.answer(() => nodes[0].subscribe('placed', () => {}, { group: 'audit' }))
    await this.net.advance(2_000)
    return nodes
  }

  /** Makes every kind of call from each node. */
  async traffic(nodes: readonly ShoalNode[], options: object = {}, service = 'orders'): Promise<void> {
    for (const node of nodes) {
      await this.answer(() => node.callCb(service, 'get', ['a'], options))
      await this.answer(() => node.callCb(service, 'get', ['a'], { ...options, oneWay: true }))
      await this.answer(() => node.callCb(service, 'fail', [], options))
      await this.answer(() => node.callCb(service, 'unknown', [], options))
      await this.answer(() => node.callCbAll(service, 'get', ['a'], options))
      await this.answer(() => readAll(node.streamCb(service, 'list', [], options)))
      await this.answer(() => node.publish('placed', 1))
    }
  }
}

async function readAll(items: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of items);
}

/** Both nodes get the options. A node may refuse to start, but it must then say so. */
const withNodeOptions =
  (options: (broken: Broken) => object): Scenario =>
  async (broken, scene) => {
    const nodes = await scene.pair(options(broken), options(broken)).catch((error: unknown) => {
      if (scene.net.nodes().length > 0) throw error
      return []
    })
    await scene.traffic(nodes)
    for (const node of nodes) await scene.answer(() => node.shutdown())
  }

/** A broken tracer or meter changes no result, and each node reports it at most once. */
const withObserver =
  (reason: string, make: (parts: object) => object) =>
  (member: string): Scenario =>
  async (broken, scene) => {
    const options = { [reason]: make({ [member]: broken }) }
    const nodes = await scene.pair(options, options)
    await scene.traffic(nodes)
    let runs = 0
    nodes[0].expose('module', { count: () => ++runs })
    for (const node of nodes) await scene.net.run(node.call('module', 'count', [], { nodes: [nodes[0].name] }))
    await scene.net.run(nodes[1].publish('placed', 1, { handled: ['audit'] }))
    for (const node of nodes) await scene.net.run(node.shutdown())
    expect(runs).toBe(2)
    const reported = scene.faults.filter((fault) => isShoalError(fault, 'HOOK_FAILED') && fault.reason === reason)
    expect(reported.length).toBeLessThanOrEqual(nodes.length)
  }

const withCallOptions =
  (name: string): Scenario =>
  async (broken, scene) =>
    scene.traffic(await scene.pair(), { [name]: broken })

const withService =
  (options: (broken: Broken) => object, methods: (broken: Broken) => object = () => ORDERS): Scenario =>
  async (broken, scene) => {
    const nodes = await scene.pair()
    await scene.answer(() => nodes[0].provide('other', methods(broken), options(broken)))
    await scene.net.advance(12_000)
    await scene.traffic(nodes, {}, 'other')
    await scene.answer(() => nodes[0].shutdown())
  }

/** Sets something up on the provider, makes calls, and shuts the provider down. */
const onProvider =
  (setUp: (node: ShoalNode, broken: Broken) => unknown): Scenario =>
  async (broken, scene) => {
    const nodes = await scene.pair()
    await scene.answer(() => setUp(nodes[0], broken))
    await scene.node()
    await scene.net.advance(2_000)
    await scene.traffic(nodes)
    await scene.answer(() => nodes[0].shutdown())
  }

const withLogger =
  (level: string): Scenario =>
  async (broken, scene) => {
    const logger = { debug() {}, info() {}, warn() {}, error() {}, [level]: broken }
    const nodes = await scene.pair({ logger })
    const client = await scene.net.client({ logger })
    await scene.answer(() => client.stub('orders')['get']?.(1))
    await scene.answer(() => nodes[0].provide('other', ORDERS, { start: () => raise(new Error('no start')) }))
    nodes[0].report(new Error('reported'))
    await scene.traffic(nodes)
  }

function meterWith(parts: object): object {
  const observable = { addCallback() {} }
  const histogram = { record() {}, ...parts }
  return {
    createHistogram: () => histogram,
    createObservableCounter: () => observable,
    createObservableGauge: () => observable,
    addBatchObservableCallback: (read: (result: object) => void) => read({ observe() {} }),
    removeBatchObservableCallback() {},
    ...parts,
  }
}

function tracerWith(parts: object): object {
  const ids = { traceId: '1'.repeat(32), spanId: '1'.repeat(16), traceFlags: 1 }
  const span = { spanContext: () => ids, setAttributes() {}, setStatus() {}, end() {}, ...parts }
  return {
    startSpan: () => span,
    startActiveSpan: (...args: unknown[]) => (args[3] as (span: object) => unknown)(span),
    ...parts,
  }
}

function codecWith(parts: object): object {
  const encode = (value: unknown): Uint8Array => Buffer.from(JSON.stringify([value]))
  const decode = (bytes: Uint8Array): unknown => JSON.parse(Buffer.from(bytes).toString())[0]
  return { name: 'json', encode, decode, ...parts }
}

function each(owner: string, members: string, scenario: (member: string) => Scenario): Record<string, Scenario> {
  return Object.fromEntries(members.split(' ').map((member) => [`${owner}.${member}`, scenario(member)]))
}

const withCronTask =
  (member: string): Scenario =>
  async (broken, scene) => {
    const task = { name: 'backup', on() {}, off() {}, [member]: broken }
    const tasks = member === 'tasks' ? broken : () => new Map([['backup', task]])
    const coordinator = cronCoordinator(await scene.node(), { tasks })
    const key = 'backup:2026-01-01T00:00:00.000Z'
    await scene.answer(() => coordinator.shouldRun(key, 1_000))
    await scene.answer(() => coordinator.onComplete(key))
  }

/** Uses a stored key that has a due alarm, until the first purge has run. */
const withKeyedStore =
  (member: string): Scenario =>
  async (broken, scene) => {
    const node = await scene.node()
    const Lots = defineService('lots', { ...VERSION, versions: 'major' }, { get: method() })
    const store = memoryStore()
    const row = { json: '{"$alarms":{"mail":0}}', version: 1, shape: 0, dueAt: 0, alarms: '{"mail":0}' }
    await store.save('a', row, undefined)
    const lots = keyedState<unknown>(node, Lots, {
      store: { ...store, [member]: broken },
      migrations: member === 'migrations' ? [broken] : [],
      alarms: { mail: member === 'alarms' ? broken : () => {} },
    })
    await scene.answer(() => node.provide(Lots, { get() {} }))
    await scene.answer(() => lots.update('a', () => ({ price: 1 })))
    if (member === 'updateOnce') await scene.answer(() => lots.updateOnce('a', { id: 'bid', input: 1 }, broken))
    await scene.net.advance(member === 'purge' ? 601_000 : 5_000)
    await scene.answer(() => lots.delete('a', member === 'delete' ? broken : undefined))
    await scene.answer(() => node.shutdown())
  }

/** Takes a service with an add-on from its start to the close of its node. */
function withAddOn(hook: 'start' | 'isBusy' | 'close'): Scenario {
  return async (broken, scene) => {
    const node = await scene.node()
    node.attach('orders', { [hook]: broken })
    const registration = await scene.answer(() => node.provide('orders', ORDERS, { stop() {} }))
    // A stop asks the add-ons whether they are busy.
    await scene.answer(() => registration?.stop())
    await scene.answer(() => node.close())
  }
}

/** Text after a space distinguishes several scenarios of one place. */
const SCENARIOS: Record<string, Scenario> = {
  ...each('AdmissionHooks', 'admitMember admitMerge', (name) => withNodeOptions((broken) => ({ [name]: broken }))),
  'NodeOptions.authorize': withNodeOptions((authorize) => ({ authorize })),
  ...each('NodeOptions', 'use useOutgoing', (name) => withNodeOptions((broken) => ({ [name]: [broken] }))),
  'NodeOptions.seeds': async (seeds) => {
    const node = await createNode({ cluster: 'broken-seeds', bind: '127.0.0.1:0', seeds }).catch(() => undefined)
    await node?.close()
  },
  'NodeOptions.seeds of a client': async (seeds) => {
    const client = await createClient({ cluster: 'broken-seeds', seeds }).catch(() => undefined)
    await client?.close()
  },
  ...each('Logger', 'debug info warn error', withLogger),
  ...each(
    'MeterLike',
    'createHistogram record createObservableCounter createObservableGauge addBatchObservableCallback removeBatchObservableCallback',
    withObserver('meter', meterWith),
  ),
  ...each('TracerLike', 'startSpan startActiveSpan', withObserver('tracer', tracerWith)),
  ...each(
    'SpanLike',
    'end isRecording setAttributes setStatus spanContext updateName',
    withObserver('tracer', tracerWith),
  ),
  ...each('PayloadCodec', 'encode decode', (name) =>
    withNodeOptions((broken) => ({ rpc: { codec: codecWith({ [name]: broken }) } })),
  ),
  'ApplicationType.from': async (from, scene) => {
    class Money {
      toJSON(): string {
        return '1.50'
      }
    }
    const options = { rpc: { codec: { types: { Money: { class: Money, from } } } } }
    const [provider, caller] = await scene.pair(options, options)
    provider.expose('prices', { get: () => new Money() })
    await scene.answer(() => caller.callCb('orders', 'get', [new Money()]))
    await scene.answer(() => caller.callCb('orders', 'get', [new Money()], { oneWay: true }))
    await scene.answer(() => caller.call('prices', 'get', [], { nodes: [provider.name] }))
    await scene.answer(() => caller.publish('placed', new Money()))
  },
  'Selection.where': withCallOptions('where'),
  'CallCbOptions.onReplyMetadata': withCallOptions('onReplyMetadata'),
  'StreamCbOptions.onEnd': withCallOptions('onEnd'),
  ...each('ProvideOptions', 'start stop healthCheck', (name) => withService((broken) => ({ [name]: broken }))),
  'ProvideOptions.use': withService((broken) => ({ use: [broken] })),
  'HealthCheckOptions.check': withService((check) => ({ healthCheck: { check, interval: 1_000 } })),
  'ShoalNode.provide': withService(
    () => ({}),
    (broken) => ({ get: broken, list: broken }),
  ),
  ...each('ShoalNode.provide with an iterator', 'next return', (name) => async (broken, scene) => {
    const nodes = await scene.pair()
    const iterator = { next: async () => ({ value: 1, done: false }), [name]: broken }
    await scene.answer(() => nodes[0].provide('other', { list: () => ({ [Symbol.asyncIterator]: () => iterator }) }))
    await scene.net.settled()
    for (const node of nodes)
      await scene.answer(async () => {
        for await (const _ of node.streamCb('other', 'list', [])) break
      })
  }),
  'ShoalNode.expose': async (get, scene) => {
    const nodes = await scene.pair()
    nodes[0].expose('module', { get })
    for (const node of nodes) await scene.answer(() => node.call('module', 'get', [], { nodes: [nodes[0].name] }))
  },
  'ShoalNode.on': onProvider((node, broken) => {
    for (const name of ['fault', 'member', 'service', 'shutdown'] as const) node.on(name, broken)
  }),
  'ShoalNode.onDrain': onProvider((node, broken) => {
    node.onDrain(broken)
    return node.call('shoal.node', 'drain', [null, { all: true }], { nodes: [node.name] })
  }),
  'AddOnHooks.start': withAddOn('start'),
  'AddOnHooks.isBusy': withAddOn('isBusy'),
  'AddOnHooks.close': withAddOn('close'),
  'ShoalNode.onLeave': onProvider((node, broken) => node.onLeave(broken)),
  'LeaveContext.waitUntil': onProvider((node, broken) => node.onLeave(({ waitUntil }) => waitUntil(broken()))),
  'ShoalNode.subscribe': onProvider((node, broken) => node.subscribe('placed', broken)),
  'ShoalNode.subscribe in a group': onProvider((node, broken) =>
    node.subscribe('placed', broken, { group: 'mail', retries: 1 }),
  ),
  'ShoalNode.onDeadLetter': async (broken, scene) => {
    const nodes = await scene.pair()
    for (const node of nodes) node.onDeadLetter(broken)
    await scene.answer(() => nodes[0].subscribe('paid', ORDERS.fail, { group: 'mail', retries: 1 }))
    await scene.net.settled()
    await scene.answer(() => nodes[1].publish('paid', 1))
    await scene.net.advance(60_000)
  },
  'Metric.read': onProvider((node, read) => {
    node.measure({ name: 'orders', kind: 'gauge', about: 'Open orders.', read })
    node.metrics()
  }),
  'MethodOptions.key': async (key, scene) => {
    const [, caller] = await scene.pair()
    await scene.answer(() => caller.stub(defineService('orders', VERSION, { get: method({ key }) })).get())
  },
  'SchemaProperties.validate': async (validate, scene) => {
    const schema = { '~standard': { version: 1, vendor: 'test', validate } } as const
    const Other = defineService(
      'other',
      { ...VERSION, errors: { GONE: schema } },
      {
        get: method({ input: schema, http: 'POST /get' }),
        put: method({ output: schema, http: 'POST /put', input: z.void() }),
        fail: method(),
        list: stream({ output: schema }),
        placed: event({ input: schema }),
      },
    )
    const nodes = await scene.pair()
    const fail = () => raise(Other.errors.GONE(1))
    await scene.answer(() =>
      nodes[0].provide(Other, { get: ORDERS.get, put: ORDERS.get, list: ORDERS.list, fail } as never),
    )
    for (const validate of [true, false])
      await scene.answer(() => nodes[0].subscribe(Other.events.placed, () => {}, { validate }))
    await scene.net.settled()
    await scene.traffic(nodes, {}, 'other')
    await scene.answer(() => nodes[1].callCb('other', 'put', []))
    await scene.answer(() =>
      nodes[1].callCb('other', 'fail', []).catch((error) => isRpcError(error, Other.errors.GONE)),
    )
    await scene.answer(() => nodes[1].publish(Other.events.placed, 1))
    await scene.answer(() => nodes[1].publish(Other.events.placed.name, 1))
    const gateway = await scene.answer(() => createGateway(nodes[1], [Other]))
    await scene.answer(() => gateway?.openapi({ title: 'Shop', version: '1' }))
    await scene.answer(() => gateway?.fetch(new Request('http://localhost/get', { method: 'POST' })))
  },
  'GatewayOptions.headers': async (headers, scene) => {
    const [, caller] = await scene.pair()
    const Orders = defineService('orders', VERSION, { get: method({ http: 'GET /order' }) })
    const response = await scene.net.run(
      createGateway(caller, [Orders], { headers }).fetch(new Request('http://localhost/order')),
    )
    expect(response).toBeInstanceOf(Response)
  },
  runOnce: onProvider((node, broken) => runOnce(node, 'report:1', broken)),
  'runOnce with retry': onProvider((node, broken) => runOnce(node, 'report:1', broken, { retry: true })),
  keepOne: onProvider((node, broken) => keepOne(node, 'relay', broken)),
  ...each('KeyedStore', 'load save due purge', withKeyedStore),
  ...each('KeyedStoreOptions', 'alarms migrations', withKeyedStore),
  ...each('KeyedStoreState', 'delete updateOnce', withKeyedStore),
  'CronOptions.tasks': withCronTask('tasks'),
  ...each('CronTask', 'on off', withCronTask),
  'TestNetwork.run': (broken, { net }) => (async () => net.run(broken))().catch(() => {}),
  'TestNetwork.until': (broken, { net }) => net.until(broken, { timeout: 1_000 }).catch(() => {}),
}

/** The places without a scenario, each with the reason. */
const EXEMPT: Record<string, string> = {
  'CloseOnSignalOptions.afterClose': 'It needs a signal, so the tests of signals cover it in a process.',
  'CloseOnSignalOptions.drainEventStreams': 'It needs a signal, so web-server-responses.test.ts covers it.',
  'Database.query': 'The tests in unit/keyed cover it.',
  'HeaderCollection.forEach': 'It belongs to a Headers or Map object.',
  'KeyedStoreState.emit': 'It takes an event, whose schema fails the change. The tests in unit/keyed cover it.',
  'ObservableLike.addCallback': 'shoal never calls it.',
  ...Object.fromEntries(
    ['decodePart', 'decodedBytes', 'giveAway', 'takeBack'].map((name) => [
      `PayloadCodec.${name}`,
      'shoal calls it only on the built-in codecs.',
    ]),
  ),
  'ShoalNode.off': 'It never calls the listener.',
  'ShoalServer.listen': 'NestJS supplies the callback.',
  'Swim.bootstrap': 'As in swim-js and Node.js, an error in the callback is an uncaught exception.',
  'Swim.join': 'As in swim-js and Node.js, an error in the callback is an uncaught exception.',
  detached: 'It returns or throws whatever the function does.',
  'AddOn.fail': 'shoal provides this function.',
  'AddOn.restore': 'shoal provides this function.',
  'AddOn.setMeta': 'shoal provides this function.',
  isRpcError: 'It takes a declared error, whose schema has a scenario.',
}

it('every place of the public API that takes a function has a scenario or a reason', () => {
  const covered = new Set([...Object.keys(SCENARIOS).map((name) => name.split(' ')[0]), ...Object.keys(EXEMPT)])
  const places = placesThatTakeFunctions()
  expect(places).toEqual(expect.arrayContaining(Object.keys(EXEMPT)))
  expect(places.filter((place) => !covered.has(place))).toEqual([])
})

it.each([
  ['tracer', { tracer: tracerWith({ end: FAILURES['throws'] }) }, {}],
  ['meter', { meter: meterWith({ record: FAILURES['throws'] }) }, {}],
  ['call-callback', {}, { onReplyMetadata: FAILURES['throws'] }],
])('a node emits one fault with the reason %s, however often the function throws', async (reason, node, call) => {
  const scene = new Scene()
  onTestFinished(() => scene.net.close())
  const [, caller] = await scene.pair({}, node as TestNodeOptions)
  await scene.traffic([caller], call)
  expect(scene.faults.filter((fault) => isShoalError(fault, 'HOOK_FAILED'))).toMatchObject([
    { code: 'HOOK_FAILED', reason, cause: new Error('broken') },
  ])
})

describe.each(Object.entries(SCENARIOS))('%s', (_place, scenario) => {
  it.each(Object.entries(FAILURES))(
    'leaves the process running and every call answered when it %s',
    async (_how, fail) => {
      const fatal: unknown[] = []
      const onFatal = (error: unknown): void => void fatal.push(error)
      process.on('uncaughtException', onFatal).on('unhandledRejection', onFatal)
      const scene = new Scene()
      onTestFinished(async () => {
        await scene.net.close().catch(() => {})
        process.off('uncaughtException', onFatal).off('unhandledRejection', onFatal)
      })
      let calls = 0
      await scenario(() => {
        calls++
        return fail() as never
      }, scene)
      await scene.net.advance(1_000)
      await scene.net.close()
      await nextTurn()
      expect(fatal).toEqual([])
      expect(calls, 'the scenario must call the function').toBeGreaterThan(0)
    },
  )
})
