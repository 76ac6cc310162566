import { expect, expectTypeOf, it, vi } from 'vitest'
import type { Cancellable, ParentCall } from '../../../../src/rpc/api/call-request.js'
import { IncomingCall } from '../../../../src/rpc/serving/incoming-call.js'

it('a parent exposes its running nested calls as a Set after many other calls have finished', () => {
  const parent: ParentCall = new IncomingCall({} as never, { service: 'users', method: 'get' }, {} as never, 0)
  const running = { cancel: vi.fn() }
  parent.nested.add(running)
  for (let i = 0; i < 100; i++) {
    const finished = { cancel: vi.fn() }
    parent.nested.add(finished)
    parent.nested.delete(finished)
  }
  expectTypeOf(parent.nested).toEqualTypeOf<Set<Cancellable>>()
  expect(parent.nested.has(running)).toBe(true)
  expect(parent.nested.size).toBe(1)
})
