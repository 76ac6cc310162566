/** The life cycle of a service as its owner and its callers see it: hooks, health checks and readiness. */
import { afterEach, describe, expect, it } from 'vitest'
import { isRpcError, isShoalError, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { codeOf, onFault, rejection, TestNodes } from '../../support/nodes/test-nodes.ts'
import { gate, until } from '../../support/until.ts'

const nodes = new TestNodes()
afterEach(() => nodes.close())

function isListed(node: ShoalNode, service: string): boolean {
  return node.getNodes(service).length > 0
}

describe('the start hook', () => {
  it('finishes before the service is listed or takes a call, and before provide resolves', async () => {
    const [a, b] = await nodes.startAll('a', 'b')
    const { opened, open } = gate()
    let isProvided = false
    const provided = b.provide('users', { get: () => 1 }, { start: () => opened }).then((registration) => {
      isProvided = true
      return registration
    })
    await until(
      'it is known',
      () => a.getServices().seen.includes('users') || b.health().services['users'] !== undefined,
    )
    expect(b.health().services['users']).toEqual({ status: 'starting', adminStatus: 'active', reason: undefined })
    expect([isListed(a, 'users'), isListed(b, 'users'), isProvided]).toEqual([false, false, false])
    expect(await codeOf(a.callCb('users', 'get', [], { nodes: ['b'] }))).toBe('UNAVAILABLE')
    expect(b.health().ready).toBe(false)
    open()
    expect((await provided).status).toBe('running')
    await a.waitForServices(['users'])
    expect(await a.callCb('users', 'get', [])).toBe(1)
    expect(b.health().ready).toBe(true)
  })

  it('is retried every 5 s if it fails, and provide resolves once it succeeds', async () => {
    await using net = createTestNetwork()
    const a = await net.node({ name: 'a' })
    const faults: string[] = []
    onFault(a, ({ message }) => faults.push(message))
    const triedAt: number[] = []
    const start = (): void => {
      if (triedAt.push(net.now()) < 3) throw new Error('no database yet')
    }
    const provided = a.provide('users', { get: () => 1 }, { start })
    await net.until(() => faults.length === 1)
    expect(a.health().services['users']).toMatchObject({ status: 'failed', reason: 'no database yet' })
    expect((await net.run(provided)).status).toBe('running')
    expect(triedAt).toEqual([0, 5_000, 10_000])
    expect(faults).toEqual(['no database yet', 'no database yet'])
  })

  it('is aborted at startTimeout, and provide rejects with SERVICE_FAILED and leaves nothing behind', async () => {
    const a = await nodes.start('a')
    let isCancelled = false
    const start = ({ signal }: { signal: AbortSignal }): Promise<void> =>
      new Promise((_, reject) => {
        signal.addEventListener('abort', () => {
          isCancelled = true
          reject(signal.reason)
        })
      })
    const error = await rejection(a.provide('users', { get: () => 1 }, { start, startTimeout: 50 }))
    expect(isShoalError(error, 'SERVICE_FAILED')).toBe(true)
    expect(String(error)).toMatch(/users.*50 ms/)
    expect(isCancelled).toBe(true)
    expect(a.health().services).toEqual({})
    expect((await a.provide('users', { get: () => 2 })).status).toBe('running')
  })

  it('makes provide reject with CLOSED if the node closes while it runs', async () => {
    const a = await nodes.start('a')
    const start = ({ signal }: { signal: AbortSignal }): Promise<void> => rejectOnAbort(signal)
    const provided = codeOf(a.provide('users', { get: () => 1 }, { start }))
    await until('it starts', () => a.health().services['users']?.status === 'starting')
    await a.close()
    expect(await provided).toBe('CLOSED')
  })
})

describe('the stop hook', () => {
  it('runs after the service was delisted everywhere and its calls have finished', async () => {
    const [a, b] = await nodes.startAll('a', 'b')
    const call = gate()
    const hook = gate()
    const order: string[] = []
    const registration = await b.provide(
      'users',
      { slow: () => call.opened.then(() => order.push('call done')) },
      {
        stop: async () => {
          order.push('stop hook')
          await hook.opened
        },
      },
    )
    await a.waitForServices(['users'])
    const running = a.callCb('users', 'slow', [])
    await until('the call runs', () => b.inspect().rpc.handlers.inFlight === 1)
    const stopped = registration.stop()
    await until('it is delisted', () => !isListed(a, 'users'))
    expect([registration.status, order]).toEqual(['stopping', []])
    expect(await codeOf(a.callCb('users', 'slow', [], { nodes: ['b'] }))).toBe('UNAVAILABLE')
    call.open()
    await running
    await until('the hook runs', () => order.length === 2)
    expect(order).toEqual(['call done', 'stop hook'])
    hook.open()
    await stopped
    expect(await codeOf(a.callCb('users', 'slow', [], { nodes: ['b'] }))).toBe('NOT_PROVIDED')
  })

  it('causes a fault if it fails, and the service still stops', async () => {
    const a = await nodes.start('a')
    const faults: string[] = []
    onFault(a, ({ message }) => faults.push(message))
    const stop = (): never => {
      throw new Error('cannot close')
    }
    const registration = await a.provide('users', { get: () => 1 }, { stop })
    await registration.stop()
    expect([registration.status, faults]).toEqual(['stopped', ['cannot close']])
  })

  it.each(['leave', 'close'] as const)(
    'is awaited by %s if it is already running, and does not run twice',
    async (how) => {
      const a = await nodes.start('a')
      const { opened, open } = gate()
      const log: string[] = []
      const stop = async (): Promise<void> => {
        log.push('stops')
        await opened
        log.push('stopped')
      }
      const registration = await a.provide('users', { get: () => 1 }, { stop })
      const stopped = registration.stop()
      await until('it runs', () => log.length === 1)
      const gone = a[how]().then(() => log.push('gone'))
      await new Promise((resolve) => setImmediate(resolve))
      open()
      await Promise.all([gone, stopped])
      expect(log).toEqual(['stops', 'stopped', 'gone'])
    },
  )

  it('runs without waiting for calls when the node closes', async () => {
    const a = await nodes.start('a')
    let hasRun = false
    const stop = (): void => {
      hasRun = true
    }
    const registration = await a.provide('users', { get: () => new Promise(() => {}) }, { stop })
    const lost = codeOf(a.callCb('users', 'get', []))
    const stopped = registration.deactivate({ timeout: 60_000 })
    await a.close()
    expect([hasRun, await lost]).toEqual([true, 'CLOSED'])
    await stopped
  })

  it('makes resume and pause reject with CLOSED while it runs after stop()', async () => {
    const a = await nodes.start('a')
    const { opened, open } = gate()
    let starts = 0
    const start = (): unknown => starts++
    const registration = await a.provide('users', { get: () => 1 }, { start, stop: () => opened })
    const stopped = [registration.stop(), registration.stop()]
    expect([await codeOf(registration.resume()), await codeOf(registration.pause())]).toEqual(['CLOSED', 'CLOSED'])
    open()
    await Promise.all(stopped)
    expect([starts, a.health().services]).toEqual([1, {}])
  })

  it('runs with all services delisted and refusing calls, even if the node closes without leaving', async () => {
    const [a, b] = await nodes.startAll('a', 'b')
    const hook = gate()
    const seen: unknown[] = []
    const stop = async (): Promise<void> => {
      seen.push(b.health().services['users']?.status, b.health().services['orders']?.status)
      await hook.opened
    }
    for (const service of ['users', 'orders']) await b.provide(service, { get: () => 1 }, { stop })
    await a.waitForServices(['users', 'orders'])
    const closed = b.close()
    await until('it is delisted', () => !isListed(a, 'users') && !isListed(a, 'orders'))
    const error = await rejection(a.callCb('users', 'get', [], { nodes: ['b'] }))
    expect(isRpcError(error, 'DRAINING') && error.executed).toBe('no')
    hook.open()
    await closed
    expect(seen).toEqual(['draining', 'draining', 'draining', 'draining'])
  })

  it.each(['leave', 'close'] as const)(
    'that closes its own node runs once, and %s stops waiting for it after 10 s',
    async (how) => {
      await using net = createTestNetwork()
      const a = await net.node({ name: 'a' })
      const faults: string[] = []
      onFault(a, ({ message }) => faults.push(message))
      let stops = 0
      const stop = (): Promise<void> => {
        stops++
        return a.close()
      }
      await a.provide('users', { get: () => 1 }, { stop })
      const startedAt = net.now()
      await net.run(a[how]())
      await net.run(a.close())
      expect([stops, faults]).toEqual([
        1,
        [expect.stringContaining("the stop hook of 'users' did not finish within 10000 ms")],
      ])
      expect(net.now() - startedAt).toBeLessThan(13_000)
    },
  )
})

describe('a node that leaves', () => {
  it('sends the replies of its running calls in full before it closes', async () => {
    await using net = createTestNetwork({ latencyMs: 20 })
    const [a, b] = [await net.node({ name: 'a' }), await net.node({ name: 'b' })]
    const { opened, open } = gate()
    await b.provide('reports', { make: () => opened.then(() => new Uint8Array(8_000_000)) })
    await net.settled()
    const made = a.callCb<Uint8Array>('reports', 'make', [])
    await net.until(() => b.inspect().rpc.handlers.inFlight === 1)
    const left = b.leave({ drain: 5_000 }).then(() => b.close())
    open()
    await net.run(left)
    expect(await net.run(made)).toHaveLength(8_000_000)
  })

  it('aborts a service that is starting, and does not retry a failed start', async () => {
    await using net = createTestNetwork()
    const a = await net.node({ name: 'a' })
    const b = await net.node({ name: 'b' })
    await b.provide('jobs', { run: () => net.sleep(8_000) })
    let tries = 0
    const failing = await b.provide('failing', { get: () => 1 }, { start: () => void failOnSecond(++tries) })
    await net.run(failing.deactivate())
    expect(await net.run(codeOf(failing.resume()))).toBe('SERVICE_FAILED')
    await net.settled()
    const call = a.callCb('jobs', 'run', [])
    await net.advance(100)
    let isCancelled = false
    const { opened, open } = gate()
    const start = ({ signal }: { signal: AbortSignal }): Promise<void> => {
      signal.addEventListener('abort', () => (isCancelled = true))
      return opened
    }
    const provided = codeOf(b.provide('starting', { get: () => 1 }, { start }))
    await net.advance(100)
    const left = b.leave({ drain: 9_000 })
    await net.advance(100)
    open()
    await net.advance(6_000)
    expect([isCancelled, tries]).toEqual([true, 2])
    expect(['starting', 'failing'].flatMap((service) => [...a.getNodes(service), ...b.getNodes(service)])).toEqual([])
    expect(await net.run(codeOf(a.callCb('starting', 'get', [], { nodes: ['b'] })))).toBe('UNAVAILABLE')
    await net.run(Promise.all([left, call]))
    expect(await net.run(provided)).toBe('CLOSED')
    expect(tries).toBe(2)
  })

  it('rejects resume() during and after the leave', async () => {
    const [a, b] = await nodes.startAll('a', 'b')
    const { opened, open } = gate()
    const registration = await b.provide('jobs', { run: () => opened, quick: () => 1 }, { stop: () => {} })
    await a.waitForServices(['jobs'])
    const call = a.callCb('jobs', 'run', [])
    await until('it runs', () => b.inspect().rpc.handlers.inFlight === 1)
    const left = b.leave()
    await until('it is delisted', () => !isListed(a, 'jobs'))
    expect(await codeOf(registration.resume())).toBe('CLOSED')
    expect(await codeOf(a.callCb('jobs', 'quick', [], { nodes: ['b'] }))).toBe('DRAINING')
    open()
    await Promise.all([left, call])
    expect(await codeOf(registration.resume())).toBe('CLOSED')
    expect(registration.status).toBe('draining')
    await registration.stop()
  })
})

/** Never resolves; rejects when the signal is aborted. */
function rejectOnAbort(signal: AbortSignal): Promise<never> {
  return new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))
}

function failOnSecond(tries: number): void {
  if (tries === 2) throw new Error('no database any more')
}

describe('pause', () => {
  it('has the status pausing while calls run, and paused afterwards', async () => {
    const [a, b] = await nodes.startAll('a', 'b')
    const call = gate()
    const registration = await b.provide('users', { slow: () => call.opened })
    await a.waitForServices(['users'])
    const running = a.callCb('users', 'slow', [])
    await until('the call runs', () => b.inspect().rpc.handlers.inFlight === 1)
    const paused = registration.pause('maintenance')
    expect(registration.status).toBe('pausing')
    call.open()
    await paused
    await running
    expect(b.health().services['users']).toEqual({
      status: 'paused',
      adminStatus: 'pause',
      reason: 'maintenance',
    })
    expect(b.health().ready).toBe(true)
  })

  it('runs the start hook of a deactivated service, so that resume does not have to', async () => {
    const a = await nodes.start('a')
    let starts = 0
    const start = async ({ signal }: { signal: AbortSignal }): Promise<void> => {
      starts++
      await new Promise((resolve) => setImmediate(resolve))
      signal.throwIfAborted()
    }
    const registration = await a.provide('users', { get: () => 1 }, { start })
    await registration.deactivate()
    await registration.pause()
    expect([registration.status, starts]).toEqual(['paused', 2])
    await registration.resume()
    expect([registration.status, starts]).toEqual(['running', 2])
  })
})

describe('a health check', () => {
  const quick = { interval: 40, timeout: 30, failures: 2, successes: 2, delay: 0 }

  it('delists the service everywhere after consecutive failures, and relists it after recovery', async () => {
    const [a, b] = await nodes.startAll('a', 'b')
    let answer: unknown = true
    const check = (): unknown => {
      if (answer instanceof Error) throw answer
      return answer
    }
    await b.provide('users', { get: () => 1 }, { healthCheck: { check, ...quick } })
    await a.waitForServices(['users'])
    for (const failure of [false, new Error('the database is gone')]) {
      answer = failure
      await until('it is delisted', () => !isListed(a, 'users') && !isListed(b, 'users'))
      expect(b.health()).toMatchObject({ live: true, ready: false, services: { users: { status: 'failed' } } })
      const error = await rejection(a.callCb('users', 'get', [], { nodes: ['b'] }))
      expect(isRpcError(error, 'UNAVAILABLE') && error.executed === 'no').toBe(true)
      answer = undefined
      await until('it is listed again', () => isListed(a, 'users'))
      expect(b.health().ready).toBe(true)
    }
  })

  it('that keeps hanging is retried every third interval, and restores the service once it succeeds', async () => {
    await using net = createTestNetwork()
    const a = await net.node({ name: 'a' })
    let hangs = true
    let checks = 0
    const check = (): unknown => {
      checks++
      return hangs ? gate().opened : true
    }
    const registration = await a.provide('users', { get: () => 1 }, { healthCheck: { check, ...quick } })
    await net.advance(1_000 * quick.interval)
    expect(registration.status).toBe('failed')
    expect(checks).toBeLessThan(340)
    hangs = false
    await net.advance(3 * quick.interval)
    expect(registration.status).toBe('running')
  })

  it('that hangs counts as failed, has its signal aborted, and is started less often', async () => {
    await using net = createTestNetwork()
    const a = await net.node({ name: 'a' })
    const b = await net.node({ name: 'b' })
    let hanging = 0
    let aborted = 0
    const check = ({ signal }: { signal: AbortSignal }): Promise<void> => {
      hanging++
      signal.addEventListener('abort', () => aborted++)
      return gate().opened
    }
    await b.provide('users', { get: () => 1 }, { healthCheck: { check, ...quick } })
    await net.until(() => isListed(a, 'users'))
    await net.until(() => !isListed(a, 'users'))
    expect(b.health().services['users']).toMatchObject({ status: 'failed', reason: expect.stringMatching(/30 ms/) })
    await net.advance(10 * quick.interval)
    expect([hanging, aborted]).toEqual([7, 7]) // Four consecutive checks, then skips of one, two and two intervals.
  })

  it('that hangs is aborted when the node closes', async () => {
    const a = await nodes.start('a')
    let signal: AbortSignal | undefined
    const check = (hook: { readonly signal: AbortSignal }): Promise<never> => {
      signal = hook.signal
      return new Promise(() => {})
    }
    await a.provide('users', { get: () => 1 }, { healthCheck: { check, delay: 0, timeout: 600_000 } })
    await until('it is checked', () => signal !== undefined)
    await a.close()
    expect(signal?.aborted).toBe(true)
  })

  it('does not run while the service is paused or stopped', async () => {
    await using net = createTestNetwork()
    const a = await net.node({ name: 'a' })
    let checks = 0
    const check = (): boolean => {
      checks++
      return false
    }
    const registration = await a.provide('users', { get: () => 1 }, { paused: true, healthCheck: { check, ...quick } })
    await net.advance(10 * quick.interval)
    expect(checks).toBe(0)
    await registration.resume()
    await net.until(() => registration.status === 'failed')
    const before = checks
    expect(before).toBe(2)
    await registration.pause()
    await net.advance(10 * quick.interval)
    expect([registration.status, checks]).toEqual(['paused', before])
    await registration.stop()
    await net.advance(10 * quick.interval)
    expect(checks).toBe(before)
  })
})

describe('the health endpoint', () => {
  it('answers 200 or 503 for /live and /ready, with the services, and 404 elsewhere', async () => {
    const a = await nodes.start('a', { health: { bind: '127.0.0.1:0' } })
    const ask = async (path: string): Promise<readonly [number, unknown]> => {
      const response = await fetch(`http://${a.healthAddress}${path}`)
      return [response.status, await response.json()]
    }
    expect(await ask('/live')).toEqual([200, { live: true, ready: true, services: {} }])
    const registration = await a.provide(
      'users',
      { get: () => 1 },
      { healthCheck: { check: () => false, interval: 20, failures: 1, delay: 0 } },
    )
    await until('it failed', () => registration.status === 'failed')
    const [status, body] = await ask('/ready?verbose')
    expect(status).toBe(503)
    expect(body).toMatchObject({ ready: false, services: { users: { status: 'failed' } } })
    expect((await ask('/live'))[0]).toBe(200)
    expect((await ask('/metrics'))[0]).toBe(404)
    const posted = await fetch(`http://${a.healthAddress}/live`, { method: 'POST' })
    expect([posted.status, posted.headers.get('allow')]).toEqual([405, 'GET, HEAD'])
    await registration.stop()
    expect((await ask('/ready'))[0]).toBe(200)
    await a.leave()
    expect((await ask('/ready'))[0]).toBe(503)
    await a.close()
    await expect(fetch(`http://${a.healthAddress}/live`)).rejects.toThrow()
  })
})
