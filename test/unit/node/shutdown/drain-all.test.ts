/** The drain of background work (`shoal drain --all`): group events, `shoal/once` and `node.onDrain`. Virtual time. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { ShoalNode } from '../../../../src/index.ts'
import type { DrainState } from '../../../../src/node/diagnostics/control.ts'
import { cronCoordinator, keepOne, runOnce } from '../../../../src/once/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { gate } from '../../../support/until.ts'

let net: TestNetwork
let a: ShoalNode
let b: ShoalNode
let faults: string[]

beforeEach(async () => {
  net = createTestNetwork({ seed: 1, latencyMs: 2 })
  faults = []
  a = await net.node({ name: 'a' })
  b = await net.node({ name: 'b' })
  for (const node of [a, b]) node.on('fault', (error) => faults.push(`${node.name}: ${error.message}`))
  await net.settled()
})
afterEach(() => net.close())

/** Calls a control method of node `a`, and returns the state of its background work. */
async function control(method: string, ...args: unknown[]): Promise<DrainState['background']> {
  return ((await net.run(a.call('shoal.node', method, args, { nodes: ['a'] }))) as DrainState).background
}
const drainAll = () => control('drain', null, { all: true })

describe('group events', () => {
  it('go to other members, also from a local publisher, while ungrouped subscribers still receive them', async () => {
    const received: string[] = []
    for (const node of [a, b])
      await net.run(node.subscribe('mail', () => void received.push(node.name), { group: 'mailer' }))
    await net.run(a.subscribe('mail', () => void received.push('ungrouped')))
    await net.settled()
    await drainAll()
    for (const node of [a, b, a, b]) await net.run(node.publish('mail', null, { localFirst: node === a }))
    await net.advance(100)
    expect(received.sort()).toEqual([...Array(4).fill('b'), ...Array(4).fill('ungrouped')])
    expect(faults).toEqual([])
  })

  it('with retries are held for as long as the only member is drained, and arrive after resume', async () => {
    const received: unknown[] = []
    await drainAll()
    await net.run(a.subscribe('mail', (data) => void received.push(data), { group: 'mailer', retries: 1 }))
    await net.settled()
    for (const node of [a, b]) await net.run(node.publish('mail', node.name))
    await net.advance(330_000)
    expect(received).toEqual([])
    await control('resume')
    await net.advance(3_000)
    expect(received.sort()).toEqual(['a', 'b'])
    // Each publisher warns once a minute, and reports no loss.
    expect(faults).toEqual(Array(10).fill(expect.stringMatching(/is behind.*its node is drained$/)))
  })

  it('without retries are reported as lost if the only member is drained', async () => {
    await net.run(a.subscribe('mail', () => {}, { group: 'mailer' }))
    await net.settled()
    await drainAll()
    expect(await net.run(b.publish('mail', null))).toBe(0)
    expect(faults).toEqual([expect.stringMatching(/^b: .*its node is drained/)])
  })

  it('keep the node draining until their running handlers have finished', async () => {
    const { opened, open } = gate()
    await net.run(a.subscribe('mail', () => opened, { group: 'mailer' }))
    await net.run(a.publish('mail', null))
    await drainAll()
    await net.advance(1_000)
    expect(await control('drainState')).toBe('draining')
    open()
    await net.advance(100)
    expect(await control('drainState')).toBe('drained')
  })
})

describe('shoal/once', () => {
  function startWorker(node: ShoalNode, active: Set<string>): Promise<unknown> {
    return keepOne(node, 'relay', async ({ signal }) => {
      active.add(node.name)
      await node.clock.sleep(3_600_000, { signal })
      active.delete(node.name)
    })
  }

  it('moves a worker to another node, and lets the node run it again only after resume', async () => {
    const active = new Set<string>()
    await startWorker(a, active)
    await net.advance(3_000)
    await startWorker(b, active)
    await net.advance(3_000)
    await control('drain')
    await net.advance(3_000)
    expect([...active]).toEqual(['a'])

    await drainAll()
    await net.advance(3_000)
    expect([[...active], await control('drainState')]).toEqual([['b'], 'drained'])
    await net.run(b.shutdown())
    await net.advance(5_000)
    expect([...active]).toEqual([])
    await control('resume')
    await net.advance(3_000)
    expect([[...active], faults]).toEqual([['a'], []])
  })

  it.each([false, true])('lets a running job finish, and still remembers its ID (retry: %s)', async (retry) => {
    const job = runOnce(a, 'job', ({ signal }) => a.clock.sleep(5_000, { signal }), { retry })
    await net.advance(3_000)
    await drainAll()
    await net.advance(1_000)
    expect(await control('drainState')).toBe('draining')
    expect(await net.run(job)).toEqual({ ran: true, value: true })
    expect(await net.run(runOnce(b, 'job', () => {}))).toEqual({ ran: false })
    expect(await control('drainState')).toBe('drained')
  })

  it('leaves each scheduled time to another node, without a fault', async () => {
    await drainAll()
    const coordinators = [a, b].map((node) => cronCoordinator(node))
    await net.advance(3_000)
    const first = coordinators[0]?.shouldRun('tick:1', 30_000)
    await net.advance(300) // The clock of the other node is a little behind.
    const second = coordinators[1]?.shouldRun('tick:1', 30_000)
    expect([await net.run(Promise.all([first, second])), faults]).toEqual([[false, true], []])
  })

  it('runs a cron task with noOverlap once, whenever the drain begins', async () => {
    const coordinators = [a, b].map((node) => cronCoordinator(node, { noOverlap: true }))
    await net.advance(3_000)
    for (let delayMs = 0; delayMs < 16; delayMs += 2) {
      const key = `tick:${new Date(delayMs * 1_000).toISOString()}`
      const decisions = Promise.all(coordinators.map((each) => each.shouldRun(key, 30_000)))
      await net.advance(delayMs)
      await drainAll()
      expect((await net.run(decisions)).sort(), `after ${delayMs} ms`).toEqual([false, true])
      await net.run(Promise.all(coordinators.map((each) => each.onComplete(key))))
      await control('resume')
    }
    expect(faults).toEqual([])
  })

  it('reports a job that no other node runs, and keeps a job with retry waiting until resume', async () => {
    await drainAll()
    const runs: string[] = []
    const waiting = runOnce(a, 'patient', () => void runs.push('patient'), { retry: true })
    const skipped = await net.run(runOnce(a, 'plain', () => void runs.push('plain')))
    expect(skipped).toMatchObject({ ran: false, reason: 'not-allowed' })
    await net.advance(20_000)
    expect([runs, faults]).toEqual([[], [expect.stringMatching(/'plain' was not run here: this node is drained/)]])
    await control('resume')
    expect(await net.run(waiting)).toMatchObject({ ran: true })
  })

  it('runs a contested job once, and starts nothing after reporting drained, whenever the drain begins', async () => {
    for (const node of [a, b]) cronCoordinator(node)
    await net.advance(3_000)
    for (let delayMs = 0; delayMs < 12; delayMs++) {
      const runs: string[] = []
      const offer = (node: ShoalNode) => runOnce(node, `job:${delayMs}`, () => void runs.push(node.name))
      const offers = Promise.all([offer(a), offer(b)])
      await net.advance(delayMs)
      await drainAll()
      if ((await control('drainState')) === 'drained') runs.push('drained')
      await net.run(offers)
      expect(runs.join(), `after ${delayMs} ms`).toMatch(/^(a|b|a,drained|b,drained|drained,b)$/)
      await control('resume')
    }
    expect(faults).toEqual([])
  })
})

describe('node.onDrain', () => {
  it('runs a hook once for each drain with --all, and aborts its signal only when the whole node resumes', async () => {
    const signals: AbortSignal[] = []
    const remove = a.onDrain(({ signal }) => void signals.push(signal))
    await net.run(a.provide('users', {}))
    expect([await control('drain'), signals.length]).toEqual(['active', 0])
    await drainAll()
    await drainAll()
    await control('drain')
    await control('resume', 'users')
    expect(signals.map(({ aborted }) => aborted)).toEqual([false])
    expect(await control('resume')).toBe('active')
    remove()
    await drainAll()
    expect(signals.map(({ aborted }) => aborted)).toEqual([true])
  })

  it('runs a hook that is added during a drain, and reports its failure as a fault', async () => {
    await drainAll()
    a.onDrain(() => Promise.reject(new Error('queue is gone')))
    await net.advance(10)
    expect([await control('drainState'), faults]).toEqual(['drained', ['a: an onDrain hook failed: queue is gone']])
  })

  it('rejects a hook that is not a function, and a drain of all work that names a service', async () => {
    expect(() => a.onDrain('later' as never)).toThrow(/hook must be a function/)
    await net.run(a.provide('users', {}))
    await expect(control('drain', 'users', { all: true })).rejects.toThrow('whole node')
  })
})
