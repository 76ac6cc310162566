import { describe, expect, it } from 'vitest'
import type { RpcError } from '../../../../src/base/errors.ts'
import type { CallRequest } from '../../../../src/rpc/api/call-request.ts'
import { CallerSlots } from '../../../../src/rpc/serving/admission/capacity.ts'
import type { CallServer } from '../../../../src/rpc/serving/incoming-call.ts'
import { encodeGoingAway } from '../../../../src/rpc/wire/envelope.ts'
import { FrameKind } from '../../../../src/rpc/wire/frame.ts'
import { FRAME_BYTES_MAX } from '../../../../src/rpc/wire/limits.ts'
import { bodyOf } from '../../../support/rpc/scripted-callee.ts'
import { outcomeOf, rawFrame, SessionPair } from '../../../support/rpc/session-pair.ts'

function pair({
  callerFrameBytesMax = FRAME_BYTES_MAX,
  frameBytesMax = FRAME_BYTES_MAX,
  callsMax = 1_000,
  services,
}: {
  callsMax?: number
  callerFrameBytesMax?: number
  frameBytesMax?: number
  services?: CallServer
} = {}) {
  const made = new SessionPair({
    callerLimits: { frameBytesMax: callerFrameBytesMax },
    calleeLimits: { frameBytesMax, incomingCallsMax: callsMax },
    callee: services === undefined ? {} : { services },
  })
  return {
    ...made,
    deliver: (now?: number) => made.deliver(now),
    answer: () => made.answer(),
    start: (request?: Partial<CallRequest>, now?: number) => made.start(request, now),
    greet: () => made.handshake(),
  }
}

describe('the two sides of a connection', () => {
  it('exchange hellos, then calls and replies', () => {
    const { caller, callee, arrived, start, deliver, answer, greet } = pair()
    greet()
    expect([caller.state, callee.state, callee.stats().caller.node]).toEqual(['ready', 'serving', 'n1'])
    const call = start({ args: ['42'], headers: { traceparent: 'x' } }, 400)
    deliver(5_000)
    const { service, method, args, deadlineAt, headers, caller: by, places, cast, output } = arrived[0]!.call
    expect([service, method, args, deadlineAt, cast, output]).toEqual(['users', 'get', ['42'], 5_600, false, undefined])
    expect({ ...headers }).toEqual({ traceparent: 'x' })
    expect(by).toEqual({ node: 'n1', address: '127.0.0.1:1', verified: false, certificate: undefined })
    expect(places).toBeInstanceOf(CallerSlots)
    arrived[0]?.settle({ ok: true, value: { name: 'x' } })
    answer()
    expect(call.outcome).toEqual({ value: { name: 'x' } })
    expect([caller.pendingCount, callee.stats().running]).toEqual([0, 0])
  })

  it('send the names of a method once', () => {
    const { callerLink, arrived, start, deliver, greet } = pair()
    greet()
    start({ service: 'a-long-service-name' })
    const first = callerLink.pendingBytes
    start({ service: 'a-long-service-name' })
    expect(callerLink.pendingBytes - first).toBe(9 + 7 + 2)
    deliver()
    expect(arrived.map(({ call }) => call.service)).toEqual(['a-long-service-name', 'a-long-service-name'])
  })

  it('omit error data that cannot be serialized, and keep the rest of the error', () => {
    const { arrived, start, deliver, answer, greet } = pair()
    greet()
    const call = start()
    deliver()
    const remote = { name: 'E', message: 'm', data: () => {} }
    arrived[0]?.settle({ ok: false, error: { code: 'REMOTE', executed: 'yes', message: 'm', remote } as RpcError })
    answer()
    expect((call.outcome as { error: RpcError }).error.remote).toEqual({ name: 'E', message: 'm' })
  })
})

describe('a call that ends early', () => {
  it('fails with CANCELLED, executed no, and never runs if it is aborted before the flush', () => {
    const { caller, arrived, start, deliver, greet } = pair()
    greet()
    const first = start()
    const second = start()
    caller.abort(first.call)
    expect(outcomeOf(first)).toBe('CANCELLED no')
    deliver()
    // The withdrawn request defined the method number, on which the second call relies.
    expect(arrived.map(({ call }) => call.method)).toEqual(['get'])
    expect(outcomeOf(second)).toBe('pending')
  })

  it('fails with CANCELLED, executed maybe, and gets no reply if it is aborted after the flush', () => {
    const { caller, callee, calleeLink, arrived, start, deliver, greet } = pair()
    greet()
    const call = start({ signal: AbortSignal.abort('no longer needed') })
    deliver()
    caller.abort(call.call)
    expect(outcomeOf(call)).toBe('CANCELLED maybe')
    expect(call.outcome).toMatchObject({ error: { cause: 'no longer needed' } })
    deliver()
    expect(arrived[0]?.cancelled).toEqual(['cancelled'])
    expect(callee.stats().running).toBe(1)
    arrived[0]?.settle({ ok: true, value: 1 })
    expect([callee.stats().running, calleeLink.pendingBytes]).toEqual([0, 0])
  })

  it('reports executed no if it expires before the flush, and maybe if it expires after it', () => {
    const { caller, arrived, start, deliver, greet } = pair()
    greet()
    const sent = start({ deadlineAt: 50 })
    deliver()
    const unsent = start({ deadlineAt: 50 })
    caller.sweep(49)
    expect([outcomeOf(sent), outcomeOf(unsent)]).toEqual(['pending', 'pending'])
    caller.sweep(50)
    expect([outcomeOf(sent), outcomeOf(unsent)]).toEqual(['DEADLINE_EXCEEDED maybe', 'DEADLINE_EXCEEDED no'])
    deliver(50)
    expect(arrived).toHaveLength(1)
    expect(arrived[0]?.cancelled, 'whoever looks first').toEqual(['deadline'])
  })

  it('continues if the callee accepted it before going away, and otherwise reports executed no', () => {
    const { caller, callee, arrived, counters, start, deliver, answer, greet } = pair()
    greet()
    const taken = start()
    deliver()
    callee.goAway()
    const late = start()
    deliver()
    answer()
    expect(caller.state).toBe('leaving')
    expect([outcomeOf(taken), outcomeOf(late)]).toEqual(['pending', 'UNAVAILABLE no'])
    expect(arrived).toHaveLength(1)
    expect(counters.get('request-while-leaving')).toBe(1)
    arrived[0]?.settle({ ok: true, value: 1 })
    answer()
    expect(outcomeOf(taken)).toBe('ok')
  })

  it('is not affected by repeated going-away frames, which are only counted', () => {
    const { caller, callerLink, counters, start, deliver, greet } = pair()
    greet()
    const taken = start()
    deliver()
    const goingAway = (lastAcceptedId: number): void => {
      const body = bodyOf((writer) => encodeGoingAway(writer, lastAcceptedId))
      const frame = rawFrame(FrameKind.goingAway, 0, body)
      caller.handleBytes(frame, frame.length)
    }
    goingAway(taken.call.id)
    for (let i = 0; i < 3; i++) goingAway(0)
    expect([caller.state, outcomeOf(taken), callerLink.pendingBytes]).toEqual(['leaving', 'pending', 0])
    expect(counters.get('going-away-again')).toBe(3)
  })

  it('succeeds as a one-way call once it is flushed, and fails if the connection closes first', () => {
    const { caller, calleeLink, arrived, start, deliver, greet } = pair()
    greet()
    const cast = start({ cast: true })
    expect(outcomeOf(cast)).toBe('pending')
    deliver()
    expect([outcomeOf(cast), caller.pendingCount]).toEqual(['ok', 0])
    arrived[0]?.settle({ ok: true, value: 1 })
    expect(calleeLink.pendingBytes).toBe(0)
    const unsent = start({ cast: true })
    caller.handleClose(undefined)
    expect(outcomeOf(unsent)).toBe('CONNECTION_LOST no')
  })
})

describe('the callee', () => {
  it('aborts a call at its deadline, counts it as running until it settles, and sends no reply', () => {
    const { callee, calleeLink, arrived, start, deliver, greet } = pair()
    greet()
    start({ deadlineAt: 100 })
    deliver(7_000)
    expect(arrived[0]?.call.deadlineAt).toBe(7_100)
    for (let i = 0; i < 2; i++) arrived[0]?.call.expire()
    expect(arrived[0]?.cancelled).toEqual(['deadline'])
    expect(callee.stats().running).toBe(1)
    arrived[0]?.settle({ ok: true, value: 1 })
    expect([callee.stats().running, calleeLink.pendingBytes]).toEqual([0, 0])
  })

  it('aborts the calls of a lost caller, except one-way calls', () => {
    const { callee, arrived, start, deliver, greet } = pair()
    greet()
    start()
    start({ cast: true })
    deliver()
    callee.handleClose(undefined)
    expect(arrived.map(({ cancelled }) => cancelled)).toEqual([['caller-lost'], []])
  })

  it('refuses calls over its limit with OVERLOADED, executed no', () => {
    const { arrived, start, deliver, answer, greet } = pair({ callsMax: 2 })
    greet()
    const calls = [start(), start(), start()]
    deliver()
    answer()
    expect(calls.map(outcomeOf)).toEqual(['pending', 'pending', 'OVERLOADED no'])
    expect(arrived).toHaveLength(2)
  })

  it('fails only the call if the dispatcher throws', () => {
    const serve = (): never => {
      throw new Error('bug')
    }
    const { counters, start, deliver, answer, greet } = pair({ services: { serve } })
    greet()
    const call = start()
    deliver()
    answer()
    expect([outcomeOf(call), counters.get('dispatcher-threw')]).toEqual(['REMOTE maybe', 1])
  })

  it.each([
    ['a request before the hello', FrameKind.request, 'no-hello'],
    ['a malformed hello', FrameKind.hello, 'bad-hello'],
    ['an unknown frame kind', 99, 'no-hello'],
  ])('closes a connection that begins with %s', (_name, kind, reason) => {
    const { callee, counters } = pair()
    const bytes = rawFrame(kind, 1)
    callee.handleBytes(bytes, bytes.length)
    expect([callee.state, counters.get(reason)]).toEqual(['failed', 1])
  })

  it.each([
    ['an empty request', FrameKind.request, 'bad-request'],
    ['a reply', FrameKind.reply, 'unexpected-frame'],
    ['a second hello', FrameKind.hello, 'unexpected-frame'],
  ])('closes a connection that sends %s after the handshake', (_name, kind, reason) => {
    const { callee, counters, greet } = pair()
    greet()
    const bytes = rawFrame(kind, 1)
    callee.handleBytes(bytes, bytes.length)
    expect([callee.state, counters.get(reason)]).toEqual(['failed', 1])
  })

  it('closes a connection that reuses the ID of a running call', () => {
    const { callee, callerLink, counters, start, deliver, greet } = pair()
    greet()
    start()
    deliver()
    start()
    const again = callerLink.take()
    callee.handleBytes(again, again.length)
    expect(callee.state).toBe('serving')
    callee.handleBytes(again, again.length)
    expect([callee.state, counters.get('duplicate-call-id')]).toEqual(['failed', 1])
  })

  it('closes a connection that uses an undefined method number', () => {
    const { callee, callerLink, counters, start, greet } = pair()
    greet()
    start()
    callerLink.take()
    start()
    const unnamed = callerLink.take()
    callee.handleBytes(unnamed, unnamed.length)
    expect([callee.state, counters.get('bad-method-id')]).toEqual(['failed', 1])
  })
})
