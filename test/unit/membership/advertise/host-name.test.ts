/** Advertised host names whose DNS records change. All lookups are fake. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { followAddress } from '../../../../src/membership/advertise/follow.js'
import { resolveAdvertise } from '../../../../src/membership/advertise/resolve.js'
import { VirtualTime } from '../../../../src/testing/virtual-time.js'
import { fakeLookup } from '../../../support/fake-lookup.js'

const [OWN, OLD, NEW] = ['127.0.0.1', '127.0.0.2', '127.0.0.3']
const bind = { host: OWN, port: 1 }

function follow(host: string, isReached = false) {
  const time = new VirtualTime()
  const setTimeout = vi.fn(time.clock.setTimeout)
  const state = { host }
  const stop = followAddress({
    bind,
    clock: { ...time.clock, setTimeout },
    advertised: { host },
    isHostName: true,
    find: (current) => resolveAdvertise('node.test', { ...bind, current }),
    isReached: () => isReached,
    onFound: (found) => {
      state.host = found.host
    },
  })
  onTestFinished(() => time.close())
  return { time, state, stop, setTimeout }
}

it.each([
  ['moves if the name has lost its address', OLD, [NEW], false, NEW],
  ['stays if the name still includes its address', OLD, [NEW, OLD], false, OLD],
  ['stays if its peers reach it', OLD, [NEW], true, OLD],
  ['stays at its bind address without peers', OWN, [NEW], false, OWN],
  ['stays if the lookup fails', OLD, [], false, OLD],
])('a node %s', async (_what, from, records, isReached, expected) => {
  fakeLookup(() => records)
  const { time, state } = follow(from, isReached)
  await time.advance(5_000)
  expect(state.host).toBe(expected)
})

it('lookups back off to five minutes on unreferenced timers until they are stopped', async () => {
  const lookup = fakeLookup(() => [OLD])
  const { time, stop, setTimeout } = follow(OLD)
  await time.advance(60_000)
  expect(lookup).toHaveBeenCalledTimes(8)
  await time.advance(3_600_000)
  expect(setTimeout.mock.lastCall?.[1]).toBe(300_000)
  for (const { value } of setTimeout.mock.results) expect(value.isHousekeeping).toBe(true)
  stop()
  lookup.mockClear()
  await time.advance(3_600_000)
  expect(lookup).not.toHaveBeenCalled()
})

it('gossip and RPC share a pending lookup of the same name', async () => {
  const lookup = fakeLookup(() => [OLD])
  await Promise.all([resolveAdvertise('node.test', bind), resolveAdvertise('node.test:2', bind)])
  expect(lookup).toHaveBeenCalledTimes(1)
})
