import { describe, expect, test } from 'vitest'
import { isShoalError, WaitTimeoutError } from '../../../src/base/errors.ts'
import { ServiceFeed, type ServiceSource } from '../../../src/registry/feed.ts'
import type { RegistryEvent } from '../../../src/registry/records/effects.ts'
import type { Instance } from '../../../src/registry/records/record.ts'
import { Watch } from '../../../src/registry/service-watch.ts'
import { type SetTimer, type WaitOptions, waitForServices } from '../../../src/registry/wait.ts'

/** A service source whose instances and timers the test controls. */
class FakeSource implements ServiceSource {
  readonly feed = new ServiceFeed()
  readonly timers = new Map<() => void, number>()
  readonly #listed = new Map<string, Instance>()

  readonly setTimer: SetTimer = (callback, ms) => {
    this.timers.set(callback, ms)
    return () => this.timers.delete(callback)
  }

  subscribe(listener: Parameters<ServiceFeed['subscribe']>[0]): () => void {
    return this.feed.subscribe(listener)
  }

  getInstances(service: string): Instance[] {
    return [...this.#listed.values()].filter((instance) => instance.service === service)
  }

  countInstances(service: string): number {
    return this.getInstances(service).length
  }

  up(service: string, node: string, version = ''): void {
    const type = this.#listed.has(`${node}/${service}`) ? 'update' : 'up'
    const facts = {
      version,
      status: 'running',
      statusAt: 1,
      reason: undefined,
      methods: [],
      meta: {},
      metaPending: false,
      weight: 1,
      hash: '',
    } as const
    const instance = { node, service, ...facts, address: `${node}:1`, local: false }
    this.#listed.set(`${node}/${service}`, instance)
    this.feed.publish({ type, instance })
  }

  down(service: string, node: string): void {
    const instance = this.#listed.get(`${node}/${service}`)!
    this.#listed.delete(`${node}/${service}`)
    this.feed.publish({ type: 'down', instance })
  }

  fire(): void {
    for (const callback of [...this.timers.keys()]) callback()
  }

  /** True if no listener or timer is left. */
  get isCleanedUp(): boolean {
    return this.feed.size === 0 && this.timers.size === 0
  }
}

/** Invalid options, as plain JavaScript could pass them. */
const UNTYPED = [{ timeoutMs: '500' }, { min: '1' }, { signal: null }, { signal: new AbortController() }]

async function codeOf(promise: Promise<unknown>): Promise<string> {
  return promise.then(
    () => 'resolved',
    (error: unknown) => (isShoalError(error) ? error.code : `not of shoal: ${String(error)}`),
  )
}

describe('waiting for services', () => {
  test('resolves immediately if all services are present or the list is empty', async () => {
    const source = new FakeSource()
    source.up('users', 'a')
    await waitForServices(source, ['users'], { timeoutMs: 0, setTimer: source.setTimer })
    await waitForServices(source, [], { timeoutMs: 0, setTimer: source.setTimer })
    expect(source.isCleanedUp).toBe(true)
  })

  test('requires all services at the same time, so a service that went down does not count', async () => {
    const source = new FakeSource()
    const waiting = waitForServices(source, ['users', 'billing'], { timeoutMs: 1_000, setTimer: source.setTimer })
    source.up('users', 'a')
    source.down('users', 'a')
    source.up('billing', 'a')
    source.fire()
    const error = await waiting.catch((reason: unknown) => reason)
    expect(error).toBeInstanceOf(WaitTimeoutError)
    expect((error as WaitTimeoutError).missing).toEqual(['users'])
    expect(source.isCleanedUp).toBe(true)
  })

  test('rejects if its signal is aborted before or during the wait, and cleans up', async () => {
    const source = new FakeSource()
    const control = new AbortController()
    const options = { timeoutMs: 1_000, setTimer: source.setTimer, signal: control.signal }
    const waiting = waitForServices(source, ['users'], options)
    control.abort(new Error('enough'))
    const error = (await waiting.catch((reason: unknown) => reason)) as Error
    expect(isShoalError(error, 'CANCELLED') && (error.cause as Error).message).toBe('enough')
    expect(await codeOf(waitForServices(source, ['users'], options))).toBe('CANCELLED')
    expect(source.isCleanedUp).toBe(true)
  })

  test('rejects an invalid minimum, timeout or signal', async () => {
    const source = new FakeSource()
    for (const options of [{ min: 0 }, { min: 1.5 }, { timeoutMs: -1 }, { timeoutMs: Number.NaN }, ...UNTYPED]) {
      const given = { timeoutMs: 1, setTimer: source.setTimer, ...options } as WaitOptions
      const waiting = waitForServices(source, ['users'], given)
      expect(await codeOf(waiting)).toBe('INVALID_ARGUMENT')
    }
  })
})

describe('watching a service', () => {
  const shown = ({ type, instance }: RegistryEvent): string => `${type} ${instance.node} ${instance.version}`.trim()

  test('gives a slow consumer the latest state of each instance, and omits short-lived instances', async () => {
    const source = new FakeSource()
    source.up('users', 'a')
    const watch = new Watch(source, 'users')
    expect(shown((await watch.next()).value!)).toBe('up a')
    for (let i = 0; i < 10_000; i++) {
      source.down('users', 'a')
      source.up('users', 'a', String(i))
      source.up('users', `brief-${i}`)
      source.down('users', `brief-${i}`)
    }
    source.up('users', 'b')
    source.down('users', 'a')
    expect(shown((await watch.next()).value!)).toBe('down a 9999')
    expect(shown((await watch.next()).value!)).toBe('up b')
    source.up('users', 'c')
    expect(shown((await watch.next()).value!)).toBe('up c')
    await watch.return?.()
  })

  test('resolves concurrent reads in order, each with its own change', async () => {
    const source = new FakeSource()
    const watch = new Watch(source, 'users')
    const reads = Promise.all([watch.next(), watch.next(), watch.next()])
    source.up('users', 'a')
    source.up('users', 'b')
    await watch.return?.()
    expect(await reads).toMatchObject([
      { done: false, value: { type: 'up', instance: { node: 'a' } } },
      { done: false, value: { type: 'up', instance: { node: 'b' } } },
      { done: true },
    ])
  })

  test('subscribes on the first read, and unsubscribes on return, throw, abort and close', async () => {
    const endings: [string, (watch: Watch, source: FakeSource, control: AbortController) => unknown][] = [
      ['return', (watch) => watch.return?.()],
      ['throw', (watch) => watch.throw?.(new Error('stop')).catch(() => {})],
      ['signal', (_watch, _stage, control) => control.abort()],
      ['close', (_watch, source) => source.feed.close()],
    ]
    for (const [name, end] of endings) {
      const source = new FakeSource()
      const control = new AbortController()
      const watch = new Watch(source, 'users', control.signal)
      expect(source.feed.size).toBe(0)
      const waiting = watch.next()
      expect(source.feed.size).toBe(1)
      await end(watch, source, control)
      expect(await waiting, name).toEqual({ done: true, value: undefined })
      expect(await watch.next(), name).toEqual({ done: true, value: undefined })
      expect(source.isCleanedUp, name).toBe(true)
    }
  })

  test('never subscribes if it was ended first, and rethrows the error passed to throw()', async () => {
    const source = new FakeSource()
    const aborted = new Watch(source, 'users', AbortSignal.abort())
    expect(await aborted.next()).toEqual({ done: true, value: undefined })
    const returned = new Watch(source, 'users')
    await returned.return?.()
    expect(await returned.next()).toEqual({ done: true, value: undefined })
    await expect(new Watch(source, 'users').throw?.(new Error('stop'))).rejects.toThrow('stop')
    source.feed.close()
    expect(await new Watch(source, 'users').next()).toEqual({ done: true, value: undefined })
    expect(source.isCleanedUp).toBe(true)
  })
})

test('a wait with a timeout of 0 rejects without a timer if the service is missing', async () => {
  const source = new FakeSource()
  const waiting = waitForServices(source, ['users'], { timeoutMs: 0, setTimer: source.setTimer })
  expect(source.timers.size).toBe(0)
  await expect(waiting).rejects.toBeInstanceOf(WaitTimeoutError)
})
