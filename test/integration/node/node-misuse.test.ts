/** How a node handles misuse: listeners that throw or reject, invalid options, and calls after `leave` or `close`. */
import cluster from 'node:cluster'
import { once } from 'node:events'
import { connect } from 'node:net'
import { fileURLToPath } from 'node:url'
import { afterEach, describe, expect, it } from 'vitest'
import { type Clock, systemClock } from '../../../src/base/clock.ts'
import { systemRuntime } from '../../../src/base/runtime.ts'
import {
  closeOnSignal,
  defineService,
  isRpcError,
  isShoalError,
  method,
  type Registration,
  type ShoalNode,
  stream,
} from '../../../src/index.ts'
import { startNode } from '../../../src/node/create-node.ts'
import { onFault, rejection, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const WORKER = fileURLToPath(new URL('../../support/nodes/cluster-worker.ts', import.meta.url))
const nodes = new TestNodes()
afterEach(() => nodes.close())

/** A clock that runs twenty times as fast as real time. */
const FAST_CLOCK: Clock = {
  ...systemClock,
  monotonicMs: () => 20 * systemClock.monotonicMs(),
  setTimeout: (callback, ms) => systemClock.setTimeout(callback, ms / 20),
}
const endless = (): Promise<never> => new Promise(() => {})

describe('a listener', () => {
  it('that throws an unprintable value or rejects causes a fault and stops nothing', async () => {
    const a = await nodes.start('a')
    const faults: string[] = []
    onFault(a, ({ message }) => faults.push(message))
    a.on('fault', () => Promise.reject(new Error('of the fault listener itself')) as never)
    a.on('fault', () => {
      throw new Error('of another one')
    })
    a.on('service', () => {
      throw Object.create(null)
    })
    a.on('service', async () => {
      throw new Error('rejected by a listener')
    })
    const registration = await a.provide('users', { get: () => 1 })
    expect(registration.status).toBe('running')
    await until('both are faults', () => faults.length === 2)
    expect(faults).toEqual(['a value was thrown that cannot be converted to a string', 'rejected by a listener'])
  })
})

it('a caller that is refused before createNode resolves is still reported as a fault', async () => {
  const a = await nodes.start('a')
  const refused = new Promise<void>((resolve) => {
    a.on('member', ({ type, member }) => {
      if (type !== 'join' || member.name !== 'b') return
      const port = Number(member.rpcAddress?.split(':')[1])
      const socket = connect(port, '127.0.0.1', () => socket.write(new Uint8Array([0x16, 3, 1, 0, 5])))
      socket.on('close', () => resolve()).resume()
    })
  })
  const b = await nodes.start('b', { admitMember: () => refused.then(() => true) })
  const faults: Error[] = []
  onFault(b, (fault) => faults.push(fault))
  await until('it is told', () => faults.length > 0)
  expect(faults).toMatchObject([{ code: 'CALLER_REFUSED' }])
})

describe('close', () => {
  it('ends a leave and a drain that still wait for a running call', async () => {
    const a = await nodes.start('a')
    const registration = await a.provide('jobs', { endless })
    const lost = rejection(a.callCb('jobs', 'endless', []))
    const drained = registration.drain({ timeout: 60_000 })
    const left = a.leave({ drain: 60_000 })
    await a.close()
    await left
    expect(await drained).toBe(false)
    expect(isRpcError(await lost, 'CLOSED')).toBe(true)
    expect(await registration.drain({ timeout: 60_000 })).toBe(false)
  })

  it('makes every later call fail with CLOSED and executed: no, even if no instance is known', async () => {
    const a = await nodes.start('a')
    const stub = a.stub('nobody')
    await a.close()
    const calls = [
      a.callCb('nobody', 'x', []),
      a.callCb('nobody', 'x', [], { timeout: 0 }),
      a.callCb('nobody', 'x', [], { retry: true }),
      a.callCbAll('nobody', 'x', []),
      a.call('nobody', 'x', [], { nodes: ['b'] }),
      a.remote('nobody', 'x', []),
      stub['x']?.() as Promise<unknown>,
    ]
    for (const error of await Promise.all(calls.map(rejection))) {
      expect(error).toMatchObject({ code: 'CLOSED', executed: 'no' })
    }
  })
})

describe('a provided service', () => {
  it('is rejected with CLOSED while the node is leaving', async () => {
    const a = await nodes.start('a')
    const leaving = a.leave()
    expect(isShoalError(await rejection(a.provide('late', { get: () => 1 })), 'CLOSED')).toBe(true)
    await leaving
    expect(a.getNodes('late')).toEqual([])
  })
})

it('an invalid timeout is rejected before anything is drained, stopped or left', async () => {
  const a = await nodes.start('a')
  const registration = await a.provide('users', { get: () => 1 })
  for (const wrong of [Number.NaN, -1, '5s' as never]) {
    const operations = [
      registration.drain({ timeout: wrong }),
      registration.deactivate({ timeout: wrong }),
      registration.stop({ timeout: wrong }),
      a.leave({ drain: wrong }),
    ]
    for (const error of await Promise.all(operations.map(rejection))) {
      expect(isShoalError(error, 'INVALID_ARGUMENT') && error.message).toMatch(new RegExp(`got '?${wrong}`))
    }
    expect(() => closeOnSignal(a, ['SIGUSR2'], { drain: wrong })).toThrow(/drain must be 0 or more ms/)
  }
  expect([registration.status, a.health().ready, process.listenerCount('SIGUSR2')]).toEqual(['running', true, 0])
})

it.each([[[]], ['SIGTERM'], [['SIGTERM', 'sigint']], [['SIGTERM', undefined]], [['SIGKILL']], [[15]]])(
  'closeOnSignal rejects the signal list %j, which could never fire',
  async (signals) => {
    const a = await nodes.start('a')
    const before = process.listenerCount('SIGTERM')
    expect(() => closeOnSignal(a, signals as NodeJS.Signals[])).toThrow(/needs signals such as/)
    expect(process.listenerCount('SIGTERM')).toBe(before)
  },
)

it('a service that is resumed during a drain keeps serving, and the drain ends between two calls', async () => {
  const a = await nodes.start('a')
  const registration = await a.provide('busy', { work: () => new Promise<void>((resolve) => setImmediate(resolve)) })
  let isOver = false
  const calls = (async () => {
    while (!isOver) await a.callCb('busy', 'work', [])
  })()
  const drained = registration.drain({ timeout: 60_000 })
  void registration.resume()
  expect(await drained).toBe(true)
  isOver = true
  await calls
})

it('a node that starts while a signal closes its predecessor keeps running, with exit: false', async () => {
  const old = await nodes.start('old')
  let finish = (_result: string): void => {}
  await old.provide('slow', { work: () => new Promise((resolve) => (finish = resolve)) })
  const running = old.callCb('slow', 'work', [])
  closeOnSignal(old, ['SIGUSR2'], { exit: false })
  process.emit('SIGUSR2', 'SIGUSR2')
  const next = await nodes.start('next')
  const off = closeOnSignal(next, ['SIGUSR2'], { exit: false })
  finish('done')
  expect(await running).toBe('done')
  await until('the old one is closed', () => !old.health().live && process.listenerCount('SIGUSR2') === 1)
  expect(next.health()).toMatchObject({ live: true, ready: true })
  off()
})

describe('a misspelt option is rejected by name', () => {
  const users = (node: ShoalNode): Registration => registrations.get(node) as Registration
  const registrations = new WeakMap<ShoalNode, Registration>()
  const cases: Readonly<Record<string, (node: ShoalNode, options: never) => unknown>> = {
    callCb: (node, options) => node.callCb('users', 'get', [], options),
    callCbAll: (node, options) => node.callCbAll('users', 'get', [], options),
    call: (node, options) => node.call('users', 'get', [], options),
    remote: (node, options) => node.remote('users', 'get', [], options),
    streamCb: (node, options) => node.streamCb('users', 'items', [], options).next(),
    stub: (node, options) => node.stub('users', options),
    $with: (node, options) => node.stub('users').$with(options),
    waitForServices: (node, options) => node.waitForServices(['users'], options),
    watch: (node, options) => node.watch('users', options),
    ping: (node, options) => node.ping('a', options),
    leave: (node, options) => node.leave(options),
    closeOnSignal: (node, options) => closeOnSignal(node, ['SIGUSR2'], options),
    drain: (node, options) => users(node).drain(options),
    deactivate: (node, options) => users(node).deactivate(options),
    stop: (node, options) => users(node).stop(options),
    'provide, healthCheck': (node, options) =>
      node.provide('checked', {}, { healthCheck: { check: () => true, ...(options as object) } }),
    'method()': (_node, options) => method(options),
    'stream()': (_node, options) => stream(options),
    'defineService, info': (_node, options) => defineService('users', { version: '', ...(options as object) }, {}),
  }

  it.each(Object.entries(cases))('in %s', async (_name, use) => {
    const a = await nodes.start('a')
    registrations.set(a, await a.provide('users', { get: () => 1, items: async function* () {} }))
    const error = await rejection((async () => use(a, { timout: 5 } as never))())
    expect(error).toMatchObject({ code: 'INVALID_ARGUMENT', message: expect.stringContaining(`'timout'`) })
    expect(process.listenerCount('SIGUSR2')).toBe(0)
    expect(users(a).status).toBe('running')
  })

  it.each([
    ['callCb', { retries: { unavailable: 1 } }, `unknown option of callCb: 'retries'`],
    ['callCb', { retry: { retires: {} } }, `unknown option of retry: 'retires'; the names are retries, retryDelay`],
    [
      'remote',
      { retries: { unavailible: 1 } },
      `unknown option of retries: 'unavailible'; the names are unavailable, error`,
    ],
    ['callCbAll', { hedge: 5, retry: true }, `unknown option of callCbAll: 'retry'`],
    ['call', { sevice: 'users' }, `unknown option of call: 'sevice'`],
  ])('even if it is nested or belongs to another function: %s %j', async (name, options, message) => {
    const a = await nodes.start('a')
    const error = await rejection(Promise.resolve(cases[name]?.(a, options as never)))
    expect(error).toMatchObject({ code: 'INVALID_ARGUMENT', executed: 'no', message: expect.stringContaining(message) })
  })
})

describe('the error for an address that cannot be bound names the option and the fix', () => {
  // A label of 64 characters does not fit into a DNS query, so the lookup fails without leaving this machine.
  const NOWHERE = `${'x'.repeat(64)}.invalid`

  it.each([
    ['bind', 'EADDRINUSE', (taken: string) => ({ bind: taken })],
    ['rpc.bind', 'EADDRINUSE', (taken: string) => ({ rpc: { bind: taken } })],
    ['health.bind', 'EADDRINUSE', (taken: string) => ({ health: { bind: taken } })],
    ['bind', 'EADDRNOTAVAIL', () => ({ bind: '192.0.2.1:0', advertise: '127.0.0.1', insecure: true })],
  ])('%s: %s', async (option, code, given) => {
    const taken = await nodes.start('taken')
    const error = await rejection(nodes.start('b', given(taken.address)))
    expect((error as NodeJS.ErrnoException).code).toMatch(new RegExp(code))
    expect((error as Error).message).toMatch(
      new RegExp(`^${option} '.+' cannot be used \\((${code})\\): .+(another port|set |use one of )`),
    )
    expect((error as Error).cause).toMatchObject({ syscall: expect.any(String) })
  })

  it.each([
    [
      'bind',
      { bind: `${NOWHERE}:0` },
      /^bind: the name '.+' does not resolve \(\w+\): check the name .+ or set an IP address$/,
    ],
    ['rpc.bind', { rpc: { bind: `${NOWHERE}:0` } }, /^rpc.bind: the name '.+' does not resolve/],
    [
      'health.bind',
      { health: { bind: `${NOWHERE}:80` } },
      /^health.bind '.+' cannot be used \((ENOTFOUND|EAI_AGAIN)\): /,
    ],
  ])('%s with a name that does not resolve', async (_option, given, message) => {
    const options = { cluster: 'edges', bind: '127.0.0.1:0', ...given }
    const error = await rejection(startNode(options, { ...systemRuntime, clock: FAST_CLOCK }))
    expect((error as Error).message).toMatch(message)
  })

  it('a node starts and reports a fault if its advertise name does not resolve', async () => {
    const a = await nodes.start('a', { advertise: NOWHERE, rpc: { advertise: `${NOWHERE}:1` } })
    const fault = await new Promise<Error>((resolve) => onFault(a, resolve))
    // The message depends on the DNS server of the machine.
    expect(fault.message).toMatch(/^advertise: the (name '.+' does not resolve|DNS server did not respond)/)
    expect(fault.message).toMatch(/ advertises 127\.0\.0\.1:\d+$/)
    expect(a.rpcAddress).toBe('127.0.0.1:1')
  })
})

it('an enumerable property on Object.prototype is not mistaken for an option', async () => {
  const a = await nodes.start('a')
  await a.provide('users', { get: () => 1 })
  const property = { value: 1, enumerable: true, configurable: true, writable: true }
  Object.defineProperty(Object.prototype, 'polyfilled', property)
  let called: Promise<unknown>
  try {
    called = a.callCb('users', 'get', [], { timeout: 60_000 })
  } finally {
    Reflect.deleteProperty(Object.prototype, 'polyfilled')
  }
  expect(await called).toBe(1)
})

it('on() rejects an unknown event, and a listener that is not a function', async () => {
  const a = await nodes.start('a')
  expect(() => a.on('error' as never, () => {})).toThrow(/unknown event 'error': the events are member, service, fault/)
  expect(() => a.on('fault', undefined as never)).toThrow(/must be a function, got undefined/)
  a.off('error' as never, () => {})
})

it('waitForServices rejects anything but a list of services', async () => {
  const a = await nodes.start('a')
  const wrong = [undefined, 'users', [null], [''], ['users', undefined]] as never[]
  for (const services of wrong) {
    const error = await rejection(a.waitForServices(services, { timeout: 0 }))
    expect(isShoalError(error, 'INVALID_ARGUMENT') && error.message).toContain("such as ['users']")
  }
})

it('join rejects anything but a list of seeds with INVALID_OPTION', async () => {
  const a = await nodes.start('a')
  for (const seeds of ['localhost', undefined, [42]]) {
    expect(isShoalError(await rejection(a.join(seeds as never)), 'INVALID_OPTION')).toBe(true)
  }
})

it('each worker of node:cluster gets its own RPC port', async () => {
  cluster.setupPrimary({ exec: WORKER, execArgv: [], silent: true })
  const workers = [cluster.fork(), cluster.fork()]
  try {
    const ports = await Promise.all(workers.map(async (worker) => (await once(worker, 'message'))[0]))
    expect(new Set(ports).size).toBe(workers.length)
  } finally {
    const exits = workers.map((worker) => once(worker, 'exit'))
    for (const worker of workers) worker.kill()
    await Promise.all(exits)
  }
})
