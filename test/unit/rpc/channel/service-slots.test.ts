/** How the services that one connection calls share its concurrency slots. */
import { expect, it } from 'vitest'
import type { CallRequest } from '../../../../src/rpc/api/call-request.ts'
import { outcomeOf, SessionPair } from '../../../support/rpc/session-pair.ts'

/** A connection with 16 slots, whose handlers run until `finish` is called for their service. */
function connect() {
  const pair = new SessionPair({ calleeLimits: { incomingCallsMax: 8 } })
  pair.handshake()
  /** Makes `count` calls, and returns how many of them have started. */
  const flood = (service: string, count = 20, request: Partial<CallRequest> = {}): number => {
    const before = pair.arrived.length
    for (let sent = 0; sent < count; sent++) pair.start({ service, ...request })
    pair.deliver()
    pair.answer()
    return pair.arrived.length - before
  }
  const finish = (service: string): void => {
    for (const { call, settle } of pair.arrived)
      if (call.service === service && !call.isSettled) settle({ ok: true, value: 1 })
    pair.answer()
  }
  return { pair, flood, finish }
}

it('gives each further flood half of the slots that remain free', () => {
  const { flood } = connect()
  expect(['a', 'b', 'c', 'd', 'e', 'f'].map((service) => flood(service))).toEqual([8, 4, 2, 1, 1, 0])
})

it('lets a service use its whole limit while it has the connection to itself', () => {
  const { flood, finish } = connect()
  expect([flood('search'), flood('payments')]).toEqual([8, 4])
  finish('search')
  expect(flood('payments')).toBe(4)
  finish('payments')
  expect(flood('search')).toBe(8)
})

it('counts the calls that had started before the connection reached its limit', () => {
  const { flood } = connect()
  expect([flood('search', 6), flood('payments', 2), flood('search')]).toEqual([6, 2, 1])
})

it('starts a one-way call to another service beside a flood', () => {
  const { flood } = connect()
  flood('search')
  expect([flood('search', 1, { cast: true }), flood('audit', 1, { cast: true })]).toEqual([0, 1])
})

it('refuses a further call of the flood with OVERLOADED, and names its service and the limit', () => {
  const { pair, flood } = connect()
  flood('search')
  const call = pair.start({ service: 'search' })
  pair.deliver()
  pair.answer()
  expect(outcomeOf(call)).toBe('OVERLOADED no')
  expect(call.outcome).toMatchObject({ error: { message: expect.stringContaining("to 'search', which is 8,") } })
})
