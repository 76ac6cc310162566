/** Both sides of a connection refuse a peer that lacks a feature bit. */
import { expect, it } from 'vitest'
import { OWN_FEATURES } from '../../../../src/rpc/wire/frame.ts'
import { helloFrame, SessionPair, welcomeFrame } from '../../../support/rpc/session-pair.ts'

const REQUIRED = Array.from({ length: 31 }, (_, index) => 1 << index).filter((bit) => (OWN_FEATURES & bit) !== 0)

function handshake(features: number): SessionPair {
  const pair = new SessionPair()
  pair.caller.handleOpen()
  pair.sendToCallee(helloFrame(features))
  pair.answer(welcomeFrame(features))
  return pair
}

// A node of 2.0.0 refuses a peer that lacks one of these bits.
it('announces the feature bits of 2.0.0', () => {
  expect(OWN_FEATURES).toBe(14_331)
})

it.each(REQUIRED)('refuses a hello and a welcome without the bit %s', (bit) => {
  const { caller, callee, counters } = handshake(OWN_FEATURES & ~bit)
  expect([caller.isReady, callee.state, counters.snapshot()]).toEqual([false, 'refused', { 'wrong-version': 2 }])
})

it('accepts a hello and a welcome with unknown bits', () => {
  const { caller, callee } = handshake(OWN_FEATURES | (1 << 20))
  expect([caller.isReady, callee.state]).toEqual([true, 'serving'])
})
