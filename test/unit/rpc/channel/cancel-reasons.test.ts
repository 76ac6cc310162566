/** The reason in a cancel frame, and the optional feature bit that a callee needs for the reason `abandoned`. */
import { expect, it } from 'vitest'
import { ABANDONED } from '../../../../src/base/errors.ts'
import { Feature, FrameKind, OWN_FEATURES } from '../../../../src/rpc/wire/frame.ts'
import { outcomeOf, rawFrame, SessionPair, welcomeFrame } from '../../../support/rpc/session-pair.ts'

const WITH_BIT = OWN_FEATURES | Feature.abandonedCalls

it.each([
  ['the byte 2 for an abandoned call', WITH_BIT, ABANDONED, [2]],
  ['no byte for an abandoned call if the callee lacks the feature bit', OWN_FEATURES, ABANDONED, []],
  ['no byte for any other reason of a signal', WITH_BIT, 'abandoned', []],
])('a cancel frame has %s', (_name, features, reason, body) => {
  const pair = new SessionPair()
  pair.caller.handleOpen()
  pair.answer(welcomeFrame(features))
  const controller = new AbortController()
  const started = pair.start({ signal: controller.signal })
  pair.callerLink.take()
  controller.abort(reason)
  pair.caller.abort(started.call)
  expect([...pair.callerLink.take()]).toEqual([...rawFrame(FrameKind.cancel, started.call.id, Uint8Array.from(body))])
  expect(outcomeOf(started)).toBe('CANCELLED maybe')
})

it.each([
  [[], 'cancelled'],
  [[1], 'deadline'],
  [[2], 'abandoned'],
  [[3], 'deadline'],
])('a callee reads the cancel body %j as %s', (body, reason) => {
  const pair = new SessionPair()
  pair.handshake()
  const { call } = pair.start()
  pair.deliver()
  pair.forge(FrameKind.cancel, call.id, Uint8Array.from(body))
  expect(pair.arrived[0]?.cancelled).toEqual([reason])
})
