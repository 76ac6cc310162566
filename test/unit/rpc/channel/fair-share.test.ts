import { describe, expect, it } from 'vitest'
import type { CallRequest } from '../../../../src/rpc/api/call-request.ts'
import { type FairShare, UNLIMITED_SHARE } from '../../../../src/rpc/channel/fair-share.ts'
import { ItemPump } from '../../../../src/rpc/streams/item-pump.ts'
import { ManualEventLoop } from '../../../support/rpc/manual-event-loop.ts'
import { ScriptedServices } from '../../../support/rpc/scripted-services.ts'
import { SessionPair } from '../../../support/rpc/session-pair.ts'

describe('the fair-share scheduler', () => {
  it('gives a connection one millisecond, and less while other connections wait', async () => {
    const turns = new ManualEventLoop()
    const [first, second] = [turns.scheduler.open(), turns.scheduler.open()]
    expect(turns.serve(first)).toBeCloseTo(1, 1)
    first.later(() => {})
    expect(turns.serve(second)).toBeCloseTo(0.5, 1)
    await turns.runUntilIdle()
    expect(turns.serve(second)).toBeCloseTo(1, 1)
  })

  it('ends a turn after one millisecond, and serves connections round-robin', async () => {
    const turns = new ManualEventLoop()
    const did: string[] = []
    const busy = (name: string, share: FairShare, steps: number): void => {
      did.push(name)
      while (!share.shouldYield()) turns.now += 0.01
      if (steps > 1) share.later(() => busy(name, share, steps - 1))
    }
    const [a, b, c] = [turns.scheduler.open(), turns.scheduler.open(), turns.scheduler.open()]
    a.later(() => busy('a', a, 4))
    a.later(() => busy('A', a, 4))
    b.later(() => busy('b', b, 4))
    c.later(() => busy('c', c, 1))
    const startedAt = turns.now
    await turns.turn()
    expect(turns.now - startedAt).toBeLessThan(1.5)
    expect(turns.isIdle).toBe(false)
    expect(await turns.runUntilIdle()).toBeGreaterThan(1)
    expect(did.slice(0, 5)).toEqual(['a', 'b', 'c', 'A', 'b'])
    expect(did.toSorted().join('')).toBe('AAAAaaaabbbbc')
  })
})

/** Creates a scheduler that gives every connection this share. */
const schedulerWith = (share: FairShare) => ({ open: () => share, begin() {}, end() {} })

describe('a caller that sends many requests at once', () => {
  it('is served in batches, in order and completely, for any chunk size', () => {
    for (const chunkBytes of [1, 7, 64, 1_000, 100_000]) {
      let framesLeft = 0
      const later: (() => void)[] = []
      const share: FairShare = {
        ...UNLIMITED_SHARE,
        shouldYield: () => --framesLeft < 0,
        later: (work) => later.push(work),
      }
      const pair = new SessionPair({ callee: { turns: schedulerWith(share) } })
      pair.handshake()
      const started = Array.from({ length: 50 }, (_, i) => pair.start({ args: [i, 'x'.repeat(i * 7)] }))
      const bytes = pair.callerLink.take()
      for (let at = 0; at < bytes.length; at += chunkBytes) {
        later.push(() => pair.sendToCallee(bytes.slice(at, at + chunkBytes)))
        for (let work = later.shift(); work !== undefined; work = later.shift()) {
          framesLeft = 2
          const before = pair.arrived.length
          work()
          expect(pair.arrived.length - before).toBeLessThanOrEqual(3)
        }
      }
      for (const { settle, call } of pair.arrived) settle({ ok: true, value: call.args[0] })
      pair.answer()
      expect(pair.arrived.map(({ call }) => call.args[0])).toEqual(started.map((_, i) => i))
      expect(started.map(({ outcome }) => outcome)).toEqual(started.map((_, value) => ({ value })))
    }
  })

  it('is not read from while it leaves too many replies unread', () => {
    const services = new ScriptedServices(({ settle }) => settle({ ok: true, value: 1 }))
    const pair = new SessionPair({ callee: { services } })
    pair.handshake()
    pair.calleeLink.unsent = 300_000
    pair.start()
    pair.deliver()
    expect(pair.calleeLink.isReading).toBe(false)
    pair.calleeLink.unsent = 0
    pair.callee.handleDrain()
    expect(pair.calleeLink.isReading).toBe(true)
  })
})

describe('a stream', () => {
  it('with one item ends without yielding, even if that item has used up the time slice', async () => {
    let isSliceOver = false
    const share: FairShare = { ...UNLIMITED_SHARE, shouldYield: () => isSliceOver, later: () => {} }
    const pair = new SessionPair({ callee: { turns: schedulerWith(share) } })
    pair.handshake()
    const sink = pair.startStream().taken.call.output!
    const items = async function* (): AsyncGenerator<object> {
      yield {
        get readByTheCodec() {
          isSliceOver = true
          return 1
        },
      }
    }
    const run = new ItemPump({ iterator: items(), sink }).run().then(() => 'ended')
    expect(await Promise.race([run, new Promise((resolve) => setImmediate(resolve, 'yielded'))])).toBe('ended')
    expect(isSliceOver).toBe(true)
  })

  it('yields to the event loop between items and loses none', async () => {
    const turns = new ManualEventLoop()
    const pair = new SessionPair({ callee: { turns: turns.scheduler, now: () => turns.now } })
    pair.handshake()
    const { taken } = pair.startStream()
    const sink = taken.call.output!
    let drawn = 0
    const items = async function* (): AsyncGenerator<number> {
      for (; drawn < 100; drawn++) {
        turns.now += 0.1
        yield drawn
      }
    }
    const run = new ItemPump({ iterator: items(), sink }).run()
    await new Promise((resolve) => setImmediate(resolve))
    const first = drawn
    expect(first).toBeLessThan(20)
    await turns.turn()
    expect(drawn).toBeGreaterThan(first)
    expect(drawn - first).toBeLessThan(20)
    await turns.runUntilIdle()
    await run
    expect(drawn).toBe(100)
  })
})

describe('calls whose caller disconnects', () => {
  function lost(request: Partial<CallRequest> = {}) {
    const waiting: (() => void)[] = []
    const share: FairShare = { ...UNLIMITED_SHARE, shouldYield: () => false, later: (work) => waiting.push(work) }
    const pair = new SessionPair({ callee: { turns: schedulerWith(share) } })
    pair.handshake()
    for (let i = 0; i < 100; i++) pair.start(request)
    pair.deliver()
    const ended = (): number => pair.arrived.filter(({ cancelled }) => cancelled.length > 0).length
    pair.callee.handleClose(undefined)
    pair.callee.handleClose(undefined)
    return { pair, waiting, ended }
  }

  it('are cancelled in batches, each once, unless they settle first', () => {
    const { pair, waiting, ended } = lost()
    expect(ended()).toBeLessThan(40)
    pair.arrived[99]?.settle({ ok: true, value: 1 })
    for (let work = waiting.shift(); work !== undefined; work = waiting.shift()) {
      const before = ended()
      work()
      expect(ended() - before).toBeLessThan(20)
    }
    const all = pair.arrived.map(({ cancelled }) => cancelled)
    expect(all).toEqual([...new Array(99).fill(['caller-lost']), []])
  })

  it('keep running if they are one-way calls', () => {
    expect(lost({ cast: true }).ended()).toBe(0)
  })
})
