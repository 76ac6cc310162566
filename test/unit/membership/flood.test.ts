/** A flood of forged alive messages fills the member table only to its limit, and never evicts a verified member. */
import { expect, it } from 'vitest'
import type { SwimConfig } from '../../../src/membership/core/config.ts'
import { encodeCompound } from '../../../src/membership/wire/compound.ts'
import { encodeMessage } from '../../../src/membership/wire/encode.ts'
import { SwimHarness } from '../../support/membership/swim-harness.ts'

const REAL = ['a', 'b', 'c', 'd']

function cluster(config: Partial<SwimConfig>): SwimHarness {
  const h = new SwimHarness({ config: { pushPullIntervalMs: 1e9, ...config } })
  h.settleWith(...REAL)
  h.advance(8_000) // Each member answers a probe, which verifies its address.
  h.clear()
  return h
}

/** Delivers alive messages for members that do not exist, in packets of twenty. */
function flood(h: SwimHarness, count: number, first: number = 0): void {
  for (let i = first; i < first + count; i += 20) {
    const names = Array.from({ length: Math.min(20, first + count - i) }, (_, j) => i + j)
    const records = names.map((n) =>
      encodeMessage({
        ...h.alive('a'),
        node: `phantom-${n}`,
        addr: Uint8Array.of(10, 99, n >> 8, n),
        port: 1 + (n >> 16),
      }),
    )
    h.receiveBytes('x', encodeCompound(records))
    if (i % 2_000 === 0 && i > 0) h.clear() // Discards the recorded effects to bound the memory of the test.
  }
}

it('forged members fill the table to its limit without evicting a real member', () => {
  const h = cluster({ memberMax: 1_000, queueMax: 500 })
  flood(h, 10_000)
  expect(h.swim.members()).toHaveLength(1_000)
  expect(REAL.map((name) => h.state(name))).toEqual(REAL.map(() => 'alive'))
  expect(h.swim.stats().queued.rumours).toBeLessThanOrEqual(500)
})

it('a new member evicts an unverified member, which causes a reap event', () => {
  const h = cluster({ memberMax: 10 })
  flood(h, 5)
  h.clear()
  flood(h, 2, 5)
  expect(h.events.map(({ type, member }) => `${type} ${member.name.split('-')[0]}`)).toEqual([
    'reap phantom',
    'join phantom',
    'reap phantom',
    'join phantom',
  ])
  expect(h.swim.stats().live).toBe(10)
})

it('a table that is full of verified members rejects new members', () => {
  const h = cluster({ memberMax: 5 })
  flood(h, 3)
  expect(h.swim.stats().drops['members-full']).toBe(3)
  expect(h.swim.members()).toHaveLength(5)
})
