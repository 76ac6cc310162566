/** Load shedding for CPU-bound handlers: real connections, scheduler and services on a modelled event loop. */

import { Readable } from 'node:stream'
import { describe, expect, it } from 'vitest'
import { type Clock, systemClock } from '../../../../../src/base/clock.ts'
import { Deadlines } from '../../../../../src/base/deadlines.ts'
import type { CallRequest } from '../../../../../src/rpc/api/call-request.ts'
import { MethodSlotsTable } from '../../../../../src/rpc/serving/admission/capacity.ts'
import { CheapCalls } from '../../../../../src/rpc/serving/admission/cheap-calls.ts'
import type { CallableService } from '../../../../../src/rpc/serving/provided.ts'
import { Services } from '../../../../../src/rpc/serving/services.ts'
import { newBudget } from '../../../../support/budgets.ts'
import { ManualEventLoop } from '../../../../support/rpc/manual-event-loop.ts'
import { servedCall } from '../../../../support/rpc/rpc-fakes.ts'
import { outcomeOf, SessionPair, type StartedCall } from '../../../../support/rpc/session-pair.ts'
import { cases } from '../../../../support/suite-size.ts'

interface Sent {
  readonly started: StartedCall
  readonly sentAt: number
  readonly timeoutMs: number
  endedAt?: number
}

/** One callee process. Time passes only while its handler runs, or while it is idle. */
class Callee {
  readonly loop = new ManualEventLoop()
  readonly services: Services
  readonly pairs: SessionPair[]
  readonly ran: unknown[] = []
  readonly sent: Sent[] = []
  /** How many returned streams flowed before shoal had received them. */
  lostStreams = 0
  readonly #timers = new Map<object, { readonly at: number; readonly callback: () => void }>()
  #open: Sent[] = []

  constructor({
    callers = 2,
    handlerMs = (): number => 10,
    isAsync = false,
    awaitsMs = 0,
    incomingCallsMax = 1_000,
    loadShedding = true,
    clockReadMs = (): number => 0,
  } = {}) {
    const { loop } = this
    const now = (): number => {
      loop.now += clockReadMs()
      return loop.now
    }
    const clock: Clock = {
      ...systemClock,
      monotonicMs: now,
      setImmediate: (callback) => loop.setImmediate(callback),
      setTimeout: (callback, ms) => {
        const timer = { ref() {}, unref() {} }
        this.#timers.set(timer, { at: loop.now + ms, callback })
        return timer
      },
      clearTimer: (timer) => void this.#timers.delete(timer as object),
    }
    const deadlines = new Deadlines(now, clock)
    const compute = (id: unknown): void => {
      this.ran.push(id)
      loop.now += handlerMs()
    }
    const awaited = (): Promise<void> =>
      awaitsMs === 0 ? Promise.resolve() : new Promise((resolve) => clock.setTimeout(resolve, awaitsMs))
    const get = isAsync ? (id: unknown) => awaited().then(() => compute(id)) : compute
    this.services = new Services({ budget: newBudget(), node: 'n2', now, clock, deadlines, loadShedding })
    const peek = (id: unknown): void => {
      this.ran.push(id)
      loop.now += 0.05
    }
    const watch = async (id: unknown): Promise<Readable> => {
      compute(id)
      const items = new Readable({ objectMode: true }).on('data', () => {
        if (items.listenerCount('error') === 0) this.lostStreams++
      })
      items.push(id)
      items.push(null)
      return items
    }
    const streams = { streams: ['watch'], shedStreams: ['watch'] }
    this.services.provide('users', { methods: { get, peek, watch }, ...streams, admission: () => 'running' })
    const callee = { services: this.services, deadlines, turns: loop.scheduler, now }
    this.pairs = Array.from({ length: callers }, () => new SessionPair({ callee, calleeLimits: { incomingCallsMax } }))
    for (const pair of this.pairs) pair.handshake()
  }

  send(caller: number, timeoutMs: number, sentAt = this.loop.now, more: Partial<CallRequest> = {}): Sent {
    const pair = this.pairs[caller % this.pairs.length] as SessionPair
    const started = pair.start({ args: [this.sent.length], deadlineAt: sentAt + timeoutMs, ...more }, sentAt)
    const sent = { started, sentAt, timeoutMs }
    this.sent.push(sent)
    if (more.cast !== true) this.#open.push(sent)
    return sent
  }

  /** One iteration of the event loop: timers, sockets, immediates. */
  async iterate(beforeReading = (): void => {}): Promise<void> {
    const from = this.loop.now
    for (const [timer, { at, callback }] of [...this.#timers]) {
      if (at > from || !this.#timers.delete(timer)) continue
      callback()
      await new Promise((resolve) => setImmediate(resolve))
      this.#collect(this.pairs)
    }
    beforeReading()
    for (const pair of this.pairs) {
      if (!pair.calleeLink.isReading || pair.callerLink.pendingBytes === 0) continue
      pair.deliver()
      await new Promise((resolve) => setImmediate(resolve))
      this.#collect([pair])
    }
    await this.loop.turn()
    this.#collect(this.pairs)
    if (this.loop.now === from && this.loop.isIdle) this.loop.now += 1
  }

  /** Sends calls at an even rate from all callers in turn, and runs until every call has ended or timed out. */
  async load(perSecond: number, forMs: number, timeoutMs: number): Promise<void> {
    const from = this.loop.now
    let at = 0
    const sendDue = (): void => {
      for (; at < forMs && from + at <= this.loop.now; at += 1_000 / perSecond)
        this.send(this.sent.length, timeoutMs, from + at)
    }
    while (at < forMs) await this.iterate(sendDue)
    await this.finish()
  }

  async finish(): Promise<void> {
    do await this.iterate()
    while (this.#open.some(({ sentAt, timeoutMs }) => this.loop.now < sentAt + timeoutMs))
  }

  /** How many calls ended with this outcome before their deadline. */
  count(outcome: string): number {
    return this.sent.filter(
      ({ started, sentAt, timeoutMs, endedAt = Number.POSITIVE_INFINITY }) =>
        endedAt <= sentAt + timeoutMs && outcomeOf(started) === outcome,
    ).length
  }

  #collect(pairs: readonly SessionPair[]): void {
    for (const pair of pairs) if (pair.calleeLink.pendingBytes > 0) pair.answer()
    for (const sent of this.#open) if (sent.started.outcome !== undefined) sent.endedAt = this.loop.now
    this.#open = this.#open.filter(({ endedAt }) => endedAt === undefined)
  }
}

describe('a CPU-bound service with a capacity of 100 calls a second', () => {
  it.each(
    cases<{ callers: number; perSecond: number; isAsync: boolean }>(
      [{ callers: 2, perSecond: 300, isAsync: false }],
      [
        { callers: 200, perSecond: 500, isAsync: false },
        { callers: 200, perSecond: 500, isAsync: true },
      ],
    ),
  )('answers at capacity and refuses the rest in time: %o', async ({ perSecond, ...options }) => {
    const callee = new Callee(options)
    await callee.load(perSecond, 4_000, 1_000)
    expect(callee.count('ok')).toBeGreaterThan(380)
    expect(callee.count('ok') + callee.count('OVERLOADED no')).toBeGreaterThan(0.98 * callee.sent.length)
    expect(callee.ran.length - callee.count('ok')).toBeLessThan(10)
    expect(callee.services.stats().shedByService['users']).toBeGreaterThanOrEqual(callee.count('OVERLOADED no'))
    expect(callee.services.isBusy()).toBe(false)
  })

  it('keeps reading often enough to refuse calls in time if its handlers await a timer and then block', async () => {
    const callee = new Callee({ isAsync: true, awaitsMs: 5 })
    // The first calls block the loop for 600 ms, and the requests that arrive meanwhile wait unread for that long.
    for (let count = 0; count < 60; count++) callee.send(0, 1_500)
    await callee.load(900, 3_000, 1_500)
    expect(callee.count('ok')).toBeGreaterThan(270)
    expect(callee.ran.length - callee.count('ok')).toBeLessThan(callee.ran.length / 100)
    expect(callee.count('ok') + callee.count('OVERLOADED no')).toBeGreaterThan(0.98 * callee.sent.length)
  })

  it('starts its newest calls first while it is overloaded, so that answered calls hardly wait', async () => {
    const callee = new Callee()
    await callee.load(300, 3_000, 1_000)
    const late = callee.sent.filter(({ sentAt, started }) => sentAt > 2_000 && outcomeOf(started) === 'ok')
    const latencies = late.map(({ sentAt, endedAt = 0 }) => endedAt - sentAt).sort((a, b) => a - b)
    expect(latencies[latencies.length >> 1]).toBeLessThan(50)
  })

  it('sheds calls with low priority early, and still serves a burst of other calls in full', async () => {
    const callee = new Callee()
    for (let count = 0; count < 200; count++) callee.send(0, 5_000, 0, { isLowPriority: true })
    const burst = Array.from({ length: 100 }, () => callee.send(0, 5_000))
    await callee.finish()
    expect(new Set(burst.map(({ started }) => outcomeOf(started)))).toEqual(new Set(['ok']))
    expect(burst[0]?.endedAt).toBeLessThan(350)
  })

  it('starts no call with low priority while it sheds other calls', async () => {
    const callee = new Callee()
    await callee.load(300, 2_000, 1_000)
    for (let count = 0; count < 20; count++) callee.send(0, 1_000)
    const low = callee.send(0, 1_000, callee.loop.now, { isLowPriority: true })
    await callee.finish()
    expect(outcomeOf(low.started)).toBe('OVERLOADED no')
  })

  it('answers almost nothing in time with loadShedding off', async () => {
    const callee = new Callee({ loadShedding: false })
    await callee.load(300, 4_000, 1_000)
    expect(callee.count('ok')).toBeLessThan(200)
    expect(callee.count('OVERLOADED no')).toBe(0)
  })

  it('serves a burst that fits into the timeout in order, beside a caller whose timeout is too short', async () => {
    const callee = new Callee()
    const burst = Array.from({ length: 300 }, () => callee.send(0, 5_000))
    for (let turn = 0; turn < 50; turn++) {
      for (let count = 0; count < 3; count++) callee.send(1, 40)
      await callee.iterate()
    }
    await callee.finish()
    expect(callee.count('OVERLOADED no')).toBeGreaterThan(0)
    expect(new Set(burst.map(({ started }) => outcomeOf(started)))).toEqual(new Set(['ok']))
    expect(callee.ran.filter((id) => (id as number) < 300)).toEqual(burst.map((_, id) => id))
  })

  it('answers a quiet caller at once beside the backlog of a busy caller', async () => {
    const callee = new Callee()
    for (let count = 0; count < 300; count++) callee.send(0, 30_000)
    for (let turn = 0; turn < 20; turn++) await callee.iterate()
    const quiet = callee.send(1, 100)
    await callee.finish()
    expect((quiet.endedAt ?? Number.NaN) - quiet.sentAt).toBeLessThanOrEqual(30)
  })

  it('does not run a queued call that its caller cancels, and does not count it as shed', async () => {
    const callee = new Callee()
    const sent = Array.from({ length: 20 }, () => callee.send(0, 30_000))
    for (let turn = 0; turn < 3; turn++) await callee.iterate()
    sent[19]?.started.call.cancel()
    await callee.finish()
    expect(callee.ran).toHaveLength(19)
    expect(callee.services.stats().shedByService['users']).toBe(0)
  })

  it('accepts one-way calls although queued calls have used up the limit of their connection', async () => {
    const callee = new Callee({ callers: 1, incomingCallsMax: 20 })
    for (let count = 0; count < 30; count++) callee.send(0, 30_000)
    const casts = Array.from({ length: 5 }, () => callee.send(0, 30_000, 0, { cast: true }))
    await callee.finish()
    expect(callee.ran).toEqual(expect.arrayContaining(casts.map((sent) => callee.sent.indexOf(sent))))
  })

  it('never sheds one-way calls, whose callers would not learn of it', async () => {
    const callee = new Callee()
    for (let count = 0; count < 95; count++) callee.send(0, 1_000, 0, { cast: true })
    for (let turn = 0; turn < 100; turn++) await callee.iterate()
    expect(callee.ran).toHaveLength(95)
  })
})

it('keeps the order of calls when handlers become quick again while calls are queued', async () => {
  const callee: Callee = new Callee({ callers: 1, handlerMs: () => (callee.ran.length < 3 ? 10 : 0.05) })
  for (let turn = 0; turn < 40; turn++) {
    for (let count = 0; count < 40; count++) callee.send(0, 30_000)
    await callee.iterate()
  }
  await callee.finish()
  expect(callee.ran).toEqual(callee.sent.map((_, id) => id))
})

it('starts queued streams in order, and receives them before they flow', async () => {
  const callee: Callee = new Callee({ callers: 1, handlerMs: () => (callee.ran.length < 3 ? 10 : 0.05) })
  for (let turn = 0; turn < 20; turn++) {
    for (let count = 0; count < 40; count++)
      callee.send(0, 30_000, callee.loop.now, count % 3 === 0 ? { method: 'watch', stream: true } : {})
    await callee.iterate()
  }
  await callee.finish()
  expect(callee.ran).toEqual(callee.sent.map((_, id) => id))
  expect(callee.lostStreams).toBe(0)
})

describe('a cheap method beside a CPU-bound method', () => {
  it.each([
    { callers: 1, isAsync: false },
    { callers: 50, isAsync: true },
  ])('is not shed while the CPU-bound method gets twice its capacity: %o', async (options) => {
    const callee = new Callee({ ...options, handlerMs: () => 50 })
    const cheap: Sent[] = []
    let at = 0
    const sendDue = (): void => {
      for (; at < 3_000 && at <= callee.loop.now; at += 5) {
        if (at % 25 === 0) callee.send(at / 25, 1_000, at)
        else cheap.push(callee.send(0, 1_000, at, { method: 'peek' }))
      }
    }
    while (at < 3_000) await callee.iterate(sendDue)
    await callee.finish()
    expect(new Set(cheap.map(({ started }) => outcomeOf(started)))).toEqual(new Set(['ok']))
    expect(callee.count('ok') - cheap.length).toBeGreaterThan(55)
    expect(callee.count('OVERLOADED no')).toBeGreaterThan(30)
  })

  it('does not overtake earlier calls while there is time for all of them', async () => {
    const callee = new Callee({ callers: 1 })
    for (let count = 0; count < 60; count++) callee.send(0, 1_000, 0, { method: count % 2 === 0 ? 'get' : 'peek' })
    await callee.finish()
    expect(callee.ran).toEqual(callee.sent.map((_, id) => id))
  })
})

it('answers or refuses every call in time if a handler blocks for more than a tenth of the timeout', async () => {
  const callee = new Callee({ handlerMs: () => 100 })
  await callee.load(20, 10_000, 650)
  expect(callee.count('ok') + callee.count('OVERLOADED no')).toBe(callee.sent.length)
})

it('reports shed calls as OVERLOADED if the overload ends while it is refusing them', async () => {
  let clockReadMs = 0
  const callee = new Callee({ handlerMs: () => 100, clockReadMs: () => clockReadMs })
  for (let count = 0; count < 900; count++) callee.send(0, count === 400 ? 10_000 : 20_000)
  while (callee.loop.now < 8_800) await callee.iterate()
  clockReadMs = 10 // Refusing the queue now takes longer than the overload lasts.
  await callee.finish()
  expect(callee.count('OVERLOADED no')).toBeGreaterThan(100)
  expect(callee.count('CANCELLED no')).toBe(0)
})

it('sheds a call in time that waits behind calls with a longer timeout', async () => {
  const callee = new Callee({ handlerMs: () => 100 })
  for (let count = 0; count < 240; count++) callee.send(0, count < 40 ? 10_000 : 1_000)
  await callee.finish()
  expect([callee.count('ok'), callee.count('OVERLOADED no')]).toEqual([40, 200])
})

it('does not renew an overload because calls reach the time limit that the overload gave them', async () => {
  const callee = new Callee()
  await callee.load(300, 4_800, 1_000)
  const isAnswered = ({ started }: Sent): boolean => outcomeOf(started) === 'ok'
  // The overload ends after about 4.4 s. The calls from then on fit the normal budget.
  expect(callee.sent.filter(({ sentAt }) => sentAt > 4_450 && sentAt < 4_650).every(isAnswered)).toBe(true)
})

it('soon treats a method as cheap that was expensive earlier in the same overload', () => {
  const cheapCalls = new CheapCalls()
  const service = { methodLoads: new MethodSlotsTable() } as CallableService
  const [earlier, later] = [servedCall({ method: 'earlier' }), servedCall({ method: 'later' })]
  for (const call of [earlier, later]) cheapCalls.add(call, service)
  for (let now = 0; now < 15_000; now += 100) {
    cheapCalls.next(now, () => true)
    cheapCalls.recordStart(now < 10_000 ? earlier : later, now)
  }
  expect(cheapCalls.next(15_000, () => true)).toBe(earlier)
})
