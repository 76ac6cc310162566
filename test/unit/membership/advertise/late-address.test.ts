/** A host whose addresses and DNS become available after the process has started. Runs in virtual time. */
import { expect, it } from 'vitest'
import { untilBindable } from '../../../../src/membership/advertise/resolve.ts'
import { VirtualTime } from '../../../../src/testing/virtual-time.ts'

interface Booting {
  /** The times at which the network comes up and at which the socket can be bound. */
  readonly networkMs: number
  readonly bindableMs: number
  readonly isTransient?: boolean
}

/** Returns how long `untilBindable` waited, and how many times it reported waiting. */
async function waited({ networkMs, bindableMs, isTransient = false }: Booting): Promise<readonly [number, number]> {
  const pace = new VirtualTime()
  const startedAt = pace.clock.monotonicMs()
  const passedMs = (): number => pace.clock.monotonicMs() - startedAt
  const machine = {
    hasNetwork: () => passedMs() >= networkMs,
    problemOf: async () => (passedMs() >= bindableMs ? undefined : { text: 'not yet', isTransient }),
  }
  const reports: string[] = []
  let overMs = Number.POSITIVE_INFINITY
  const waiting = untilBindable('10.0.0.5', (why) => reports.push(why), pace.clock, machine).then(() => {
    overMs = passedMs()
  })
  await pace.advance(700_000)
  await waiting
  pace.close()
  return [overMs, reports.length]
}

it.each([
  ['exists', { networkMs: 0, bindableMs: 0 }, [0, 0]],
  ['does not belong to a host whose network is up', { networkMs: 0, bindableMs: 9_000 }, [0, 0]],
  ['comes with the network', { networkMs: 600_000, bindableMs: 600_000 }, [600_000, 1]],
  ['comes a little after the network', { networkMs: 60_000, bindableMs: 65_000 }, [65_000, 1]],
  ['does not come after the network', { networkMs: 60_000, bindableMs: 99_000 }, [69_750, 1]],
  ['is a name that resolves later', { networkMs: 0, bindableMs: 5_000, isTransient: true }, [5_000, 1]],
  ['is a name that never resolves', { networkMs: 0, bindableMs: 99_000, isTransient: true }, [10_000, 1]],
])('waits only as long as is useful for a bind address that %s', async (_what, booting, expected) => {
  expect(await waited(booting)).toEqual(expected)
})
