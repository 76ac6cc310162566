/** A caller or a provider is paused at any moment of a connection's life. See `pause-scenario.ts`. */
import { describe, expect, it } from 'vitest'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { longerForRelease, seeds } from '../../support/suite-size.ts'
import { describePlan, type PausePlan, PHASES, planPause, ROLES, simulatePause } from './pause-scenario.ts'

function callerPause(phaseName: string, pauseMs: number): PausePlan {
  const phase = PHASES.find(({ name }) => name === phaseName)
  if (phase === undefined) throw new Error(`there is no phase '${phaseName}'`)
  return { seed: 1, phase, paused: 'caller', pauseMs, start: 'at once', latencyMs: 1, otherNodes: 0, callsInPause: 0 }
}

describe('a caller that calls right after a pause', () => {
  it('is not held up by a ping that was answered just before the pause', async () => {
    expect(await simulatePause(callerPause('revalidation: reply received', 6_001))).toEqual([])
  })

  it('dials again at once if the provider has stopped waiting for its hello', async () => {
    expect(await simulatePause(callerPause('connecting: accepted', 6_001))).toEqual([])
  })

  it('does not take an old pong as proof that the provider has kept the connection open', async () => {
    expect(await simulatePause(callerPause('keepalive: pong sent', 45_000))).toEqual([])
  })

  it('does not trust the pong that arrived before a second, longer pause', async () => {
    await using net = createTestNetwork({ latencyMs: 1 })
    const [caller, provider] = [await net.node(), await net.node(), await net.node()]
    await provider.provide('orders', { place: () => 'placed' })
    await net.settled()
    const place = () => caller.callCb('orders', 'place', [], { timeout: 120_000 })
    await net.run(place())
    net.freeze(caller)
    await net.advance(5_200)
    net.thaw(caller)
    const placed = place()
    await net.advance(0.5)
    net.freeze(caller)
    await net.advance(45_000)
    net.thaw(caller)
    expect(await net.run(placed)).toBe('placed')
  })
})

describe('after a pause, calls, streams, one-way calls and events go through within 2 s', () => {
  const plans = seeds(PHASES.length * ROLES.length * longerForRelease(1, 10)).map(planPause)
  for (const plan of plans) it(describePlan(plan), async () => expect(await simulatePause(plan)).toEqual([]))

  it('the simulation fails if the connection does not reach the phase', async () => {
    const phase = { name: 'impossible', isReached: () => false }
    await expect(simulatePause({ ...planPause(1), phase })).rejects.toThrow("never reached the phase 'impossible'")
  })
})
