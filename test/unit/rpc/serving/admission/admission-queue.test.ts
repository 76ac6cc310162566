/** The queue for the event loop, on a connection whose own turn never comes. */

import { expect, it, vi } from 'vitest'
import { systemClock } from '../../../../../src/base/clock.ts'
import { Deadlines } from '../../../../../src/base/deadlines.ts'
import { UNLIMITED_SHARE } from '../../../../../src/rpc/channel/fair-share.ts'
import { IncomingCall } from '../../../../../src/rpc/serving/incoming-call.ts'
import { Services } from '../../../../../src/rpc/serving/services.ts'
import { newBudget } from '../../../../support/budgets.ts'

it('starts two queued calls for each new call, in order, once the event loop has caught up', () => {
  const now = (): number => 0
  const clock = { ...systemClock, setTimeout: () => ({ ref() {}, unref() {} }), clearTimer() {} }
  const services = new Services({
    budget: newBudget(),
    node: 'callee',
    now,
    clock,
    deadlines: new Deadlines(now, clock),
  })
  const ran: unknown[] = []
  services.provide('users', { methods: { get: (id: unknown) => ran.push(id) }, admission: () => 'running' })
  const isBehind = vi.fn(() => true)
  const source = { share: { ...UNLIMITED_SHARE, isBehind, later() {} }, settled() {}, end() {} }
  const send = (id: number): void => {
    const caller = { node: 'caller' } as IncomingCall['caller']
    const call = new IncomingCall(source, { service: 'users', method: 'get' }, caller, 1_000)
    call.timeoutMs = 1_000
    call.args = [id]
    services.serve(call)
  }

  for (const id of [1, 2]) send(id)
  expect(ran).toEqual([])
  isBehind.mockReturnValue(false)
  send(3)
  expect(ran).toEqual([1, 2])
  send(4)
  expect(ran).toEqual([1, 2, 3, 4])
})
