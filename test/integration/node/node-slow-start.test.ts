/**
 * Start hooks that ignore their abort signal: a resource that they open is either used or closed, and never opened
 * twice.
 */
import { describe, expect, it } from 'vitest'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { codeOf } from '../../support/nodes/test-nodes.ts'

describe('a start hook that ignores its signal', () => {
  /** Simulates a connection pool that takes half a second to open and cannot be aborted. */
  async function slowPool() {
    const net = createTestNetwork()
    const a = await net.node({ name: 'a' })
    const pool = { open: 0, starts: 0, stops: 0 }
    const start = async (): Promise<void> => {
      pool.starts++
      await net.sleep(500)
      pool.open++
    }
    const stop = (): void => {
      pool.stops++
      pool.open--
    }
    return { net, a, pool, hooks: { start, stop } }
  }

  it('is awaited by pause, and not run again by a later resume', async () => {
    const { net, a, pool, hooks } = await slowPool()
    const registration = await a.provide('users', { get: () => 1 }, { ...hooks, paused: true })
    const resumed = registration.resume()
    await net.advance(100)
    await net.run(registration.pause('not yet'))
    expect(registration.health()).toEqual({ status: 'paused', adminStatus: 'pause', reason: 'not yet' })
    await net.run(Promise.all([resumed, registration.resume()]))
    expect([registration.status, pool]).toEqual(['running', { open: 1, starts: 1, stops: 0 }])
    await net.run(registration.stop())
    expect(pool).toEqual({ open: 0, starts: 1, stops: 1 })
    await net.close()
  })

  it.each(['leave', 'close'] as const)('is followed by the stop hook if %s is called meanwhile', async (how) => {
    const { net, a, pool, hooks } = await slowPool()
    const provided = codeOf(a.provide('users', { get: () => 1 }, hooks))
    await net.advance(100)
    await net.run(a[how]())
    expect([await net.run(provided), pool]).toEqual(['CLOSED', { open: 0, starts: 1, stops: 1 }])
    await net.close()
  })

  it('is followed by the stop hook even if a leave drains calls for longer than startTimeout', async () => {
    const { net, a, pool, hooks } = await slowPool()
    await a.provide('jobs', { run: () => net.sleep(3_000) })
    const call = a.callCb('jobs', 'run', [])
    const provided = codeOf(a.provide('users', { get: () => 1 }, { ...hooks, startTimeout: 1_000 }))
    await net.advance(100)
    await net.run(a.leave())
    expect([await net.run(provided), pool]).toEqual(['CLOSED', { open: 0, starts: 1, stops: 1 }])
    await net.run(call.then(() => {}))
    await net.close()
  })

  it('is followed by the stop hook if it succeeds after startTimeout', async () => {
    const { net, a, pool, hooks } = await slowPool()
    const provided = codeOf(a.provide('users', { get: () => 1 }, { ...hooks, startTimeout: 200 }))
    expect([await net.run(provided), pool.open]).toEqual(['SERVICE_FAILED', 0])
    await net.advance(1_000)
    expect(pool).toEqual({ open: 0, starts: 1, stops: 1 })
    await net.close()
  })
})
