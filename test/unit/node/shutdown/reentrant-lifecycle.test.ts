/** Lifecycle methods that are called twice, or from listeners and hooks. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { randomInt, seededRandom } from '../../../../src/base/random.ts'
import {
  closeOnSignal,
  currentCall,
  type ProvideOptions,
  type Registration,
  type ShoalNode,
} from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { MemoryHost } from '../../../../src/testing/memory-host.ts'

let net: TestNetwork
let node: ShoalNode
let caller: ShoalNode
let registration: Registration
const methods = { isDraining: () => currentCall()?.drainSignal.aborted }
const ignore = (): void => {}
const probe = () => net.run(caller.callCb('work', 'isDraining', [], { timeout: 500 }).catch(() => 'refused'))
const listedState = () => caller.members().find(({ name }) => name === node.name)?.state

beforeEach(async () => {
  net = createTestNetwork({ seed: 1, latencyMs: 2 })
  node = (await net.node()).on('fault', ignore)
  caller = (await net.node()).on('fault', ignore)
})
afterEach(() => net.close())

const longDrains = {
  shutdown: () => node.shutdown({ drain: 30_000 }),
  stop: () => registration.stop({ timeout: 30_000 }),
  signal: () => {
    closeOnSignal(node, ['SIGUSR2'], { drain: 30_000, exit: false })
    process.listeners('SIGUSR2').at(-1)?.('SIGUSR2')
    return net.sleep(20_000)
  },
}

it.each([
  ['shutdown', 'service', 'shutdown'],
  ['shutdown', 'shutdown', 'shutdown'],
  ['shutdown', 'shutdown', 'signal'],
  ['leave', 'shutdown', 'shutdown'],
  ['leave', 'shutdown', 'signal'],
  ['stop', 'service', 'stop'],
] as const)('%s() in a %s listener does not shorten the drain of a %s', async (inner, event, outer) => {
  let pool = 'open'
  const slow = () => net.sleep(10_000).then(() => pool)
  registration = await node.provide('work', { slow }, { stop: () => (pool = 'closed') })
  await net.settled()
  node.on(event, () => void (inner === 'stop' ? registration.stop() : node[inner]()))
  const result = caller.callCb('work', 'slow', []).catch(String)
  await net.advance(100)
  await net.run(longDrains[outer]())
  expect(await net.run(result)).toBe('open')
})

it('stop() outside a listener keeps its default timeout while the node drains', async () => {
  let endPoll = ignore
  const poll = () => new Promise<void>((resolve) => (endPoll = resolve))
  registration = await node.provide('work', { poll }, { stop: () => endPoll() })
  node.callCb('work', 'poll', []).catch(ignore)
  const startedAt = net.now()
  await net.run(Promise.all([longDrains.shutdown(), registration.stop()]))
  expect(net.now() - startedAt).toBeLessThan(6_000)
})

it.each([
  ['the default timeout of stop()', 'service', 'shutdown', () => registration.stop()],
  ['an explicit timeout of stop()', 'service', 'stop', () => registration.stop({ timeout: 500 })],
  ['an explicit drain of leave()', 'shutdown', 'shutdown', () => node.leave({ drain: 500 })],
] as const)('%s in a %s listener ends a long poll during a longer %s', async (_, event, outer, inner) => {
  let endPoll = ignore
  const poll = () => new Promise<void>((resolve) => (endPoll = resolve))
  registration = await node.provide('work', { poll }, { stop: () => endPoll() })
  node.callCb('work', 'poll', []).catch(ignore)
  node.on(event, () => void inner())
  const startedAt = net.now()
  await net.run(longDrains[outer]())
  expect(net.now() - startedAt).toBeLessThan(6_000)
})

it.each([
  ['a shutdown listener waits', true],
  ['a web request does not wait', false],
])('after a signal, shutdown() in %s for the web server', async (_, isListener) => {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  let isClosed = false
  const shutDown = () => void node.shutdown().then(() => (isClosed = true))
  const finished = new Promise<void>((afterClose) => {
    closeOnSignal(node, ['SIGUSR2'], { server, delay: 0, drain: 60_000, exit: false, afterClose })
  })
  const reply = fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  const [, response] = await once(server, 'request')
  if (isListener) node.on('shutdown', shutDown)
  const emitted = new Promise((resolve) => node.on('shutdown', resolve))
  process.listeners('SIGUSR2').at(-1)?.('SIGUSR2')
  await emitted
  if (!isListener) shutDown()
  await net.advance(5_000)
  response.end(String(isClosed))
  const [text] = await Promise.all([reply.then((each) => each.text()), once(server, 'close')])
  await net.run(finished)
  expect(text).toBe(String(!isListener))
})

it('close() ends a drain at once', async () => {
  await node.provide('work', { slow: () => net.sleep(10_000) })
  node.callCb('work', 'slow', []).catch(ignore)
  const startedAt = net.now()
  await net.run(Promise.all([longDrains.shutdown(), net.sleep(100).then(() => node.close())]))
  expect(net.now() - startedAt).toBeLessThan(1_000)
})

it('resume() in a listener undoes a pause with its drainSignal, but does not undo a stop', async () => {
  let starts = 0
  registration = await node.provide('work', methods, { start: () => starts++ })
  node.on('service', ({ type }) => type === 'down' && void registration.resume())
  await registration.pause()
  await net.settled()
  expect(await probe()).toBe(false)
  await net.run(registration.stop())
  expect(starts).toBe(1)
})

it('a join that waits for a leave does not make a shutdown look like a crash', async () => {
  await net.settled()
  void node.leave()
  const joined = node.join([caller.address])
  await net.run(node.shutdown())
  await net.advance(30_000)
  expect([await joined, listedState()]).toMatchObject([[{ seed: caller.address, error: 'closed' }], 'left'])
})

it.each([1, 5_000])('listeners on two nodes that set the same %i characters of meta come to rest', async (length) => {
  let events = 0
  for (const each of [node, caller]) {
    const own = await each.provide('work', {})
    each.on('service', () => ++events < 50 && own.setMeta({ text: 'x'.repeat(length) }))
  }
  await net.advance(20_000)
  expect(events).toBeLessThan(10)
})

it('an identical setMeta arrives periodically, but not from an asynchronous listener', async () => {
  let events = 0
  registration = await node.provide('work', {})
  node.on('service', () => ++events < 50 && queueMicrotask(() => registration.setMeta({ queued: 0 })))
  for (let report = 0; report < 5; report++) {
    registration.setMeta({ queued: 0 })
    await net.advance(20)
  }
  expect(events).toBe(5)
})

/** Provides a service, tries once more after a failure, and returns the messages of the faults. */
async function provideWithRetry(options: ProvideOptions, retryMs = 0): Promise<string[]> {
  const faults: string[] = []
  node.on('fault', ({ message }) => faults.push(message))
  const provide = () => node.provide('work', {}, options)
  registration = await net.run(provide().catch(() => net.sleep(retryMs).then(provide)))
  await net.advance(15_000)
  return faults
}

// At 32 s, the node is still waiting for the cancelled start hook. At 40 s, the node has given up on that hook.
describe.each([32_000, 40_000])('an abandoned start that succeeds after %i ms', (delayMs) => {
  it('releases the lock for which the next start waits', async () => {
    const waiting: (() => void)[] = []
    const start = () => new Promise<void>((resolve) => waiting.push(resolve))
    const stop = () => waiting.shift()?.()
    void net.sleep(delayMs).then(stop)
    await provideWithRetry({ start, stop })
    expect(registration.status).toBe('running')
  })

  it.each([
    ['with a fault if the service was provided again', 0, [expect.stringContaining('raise startTimeout')]],
    ['without a fault before the next attempt', 15_000, []],
  ])('releases its reference %s', async (_, retryMs, expected) => {
    let references = 0
    const connected = net.sleep(delayMs)
    const start = () => connected.then(() => references++)
    expect(await provideWithRetry({ start, stop: () => references-- }, retryMs)).toEqual(expected)
    expect(references).toBe(1)
  })
})

it('an abandoned start that succeeds during a later start is undone when that start fails', async () => {
  const stop = vi.fn()
  const fail = () => net.sleep(8_000).then(() => Promise.reject(new Error('the port is in use')))
  for (const start of [() => net.sleep(35_000), fail])
    await net.run(node.provide('work', {}, { start, stop }).catch(ignore))
  expect(stop).toHaveBeenCalledOnce()
})

const SEEDS = Array.from({ length: 20 }, (_, seed) => seed)

it.each(SEEDS)('random calls from listeners and hooks settle and leave nothing open (seed %i)', async (seed) => {
  const random = seededRandom(seed)
  const accepted = vi.spyOn(MemoryHost.prototype, 'admit')
  onTestFinished(() => accepted.mockRestore())
  const errors: unknown[] = []
  let unsettled = 0
  let callsLeft = 0
  const hook = (): Promise<void> => {
    callRandomMethod()
    return net.sleep(randomInt(random, 100))
  }
  const provide = async (): Promise<void> => {
    if (!('work' in node.health().services))
      registration = await node.provide('work', methods, { start: hook, stop: hook })
  }
  const actions: (() => unknown)[] = [
    ...(['pause', 'resume', 'resume', 'drain', 'deactivate', 'stop'] as const).map(
      (name) => () => registration[name](),
    ),
    () => registration.setMeta({ seed }),
    provide,
  ]
  async function track(action: (() => unknown) | undefined): Promise<void> {
    unsettled++
    try {
      await action?.()
    } catch (error) {
      if ((error as { code?: string }).code !== 'CLOSED') errors.push(error)
    }
    unsettled--
  }
  function callRandomMethod(): void {
    if (callsLeft-- > 0) void track(actions[randomInt(random, actions.length)])
  }
  await net.run(provide)
  node.on('service', callRandomMethod).on('member', callRandomMethod).on('shutdown', callRandomMethod)
  if (seed % 2 === 0) node.onLeave(hook)

  for (let round = 0; round < 12; round++) {
    if (round === 5)
      actions.push(
        () => node.leave(),
        () => node.join([caller.address]),
      )
    if (round === 8) actions.push(() => node.shutdown())
    callsLeft = 5
    callRandomMethod()
    await net.advance(1_000)
    callsLeft = 0
    await net.until(() => unsettled === 0)
    await net.advance(1_000)
    expect(await probe()).toBe(registration.status === 'running' ? false : 'refused')
  }
  callsLeft = 5
  await net.run(node.shutdown())
  await net.advance(5_000)
  expect(listedState()).toBe('left')
  await net.run(caller.close())
  await net.advance(100)
  expect({ unsettled, errors }).toEqual({ unsettled: 0, errors: [] })
  expect(net.stats()).toMatchObject({ nodes: 0, pending: 0 })
  expect(accepted.mock.results.filter(({ value: socket }) => socket?.destroyed === false)).toHaveLength(0)
})
