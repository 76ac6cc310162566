/** Both sides of a connection refuse a peer that lacks a feature bit, as the releases before 1.6.0 do. */
import { expect, it } from 'vitest'
import { Feature, OWN_FEATURES } from '../../../../src/rpc/wire/frame.js'
import { helloFrame, SessionPair, welcomeFrame } from '../../../support/rpc/session-pair.js'

const REQUIRED = Object.entries(Feature).filter(([, bit]) => bit !== Feature.mayPause)

function handshake(features: number): SessionPair {
  const pair = new SessionPair()
  pair.caller.handleOpen()
  pair.sendToCallee(helloFrame(features))
  pair.answer(welcomeFrame(features))
  return pair
}

// Nodes of 1.8 announce this number, and use a part of the protocol only if their peer announces it too.
it('announces the feature bits of 1.8', () => {
  expect(OWN_FEATURES).toBe(14_331)
})

it.each(REQUIRED)('refuses a hello and a welcome without the bit %s', (_name, bit) => {
  const { caller, callee, counters } = handshake(OWN_FEATURES & ~bit)
  expect([caller.isReady, callee.state, counters.snapshot()]).toEqual([false, 'refused', { 'wrong-version': 2 }])
})

it('accepts a hello and a welcome with unknown bits', () => {
  const { caller, callee } = handshake(OWN_FEATURES | (1 << 20))
  expect([caller.isReady, callee.state]).toEqual([true, 'serving'])
})
