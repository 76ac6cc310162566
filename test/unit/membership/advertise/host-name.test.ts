/** Advertised host names whose DNS records change. All lookups are fake. */
import { syncBuiltinESMExports } from 'node:module'
import os from 'node:os'
import { expect, it, onTestFinished, vi } from 'vitest'
import { followAddress } from '../../../../src/membership/advertise/follow.ts'
import { resolveAdvertise } from '../../../../src/membership/advertise/resolve.ts'
import { VirtualTime } from '../../../../src/testing/virtual-time.ts'
import { fakeLookup } from '../../../support/network/fake-lookup.ts'

const [OWN, OLD, NEW] = ['127.0.0.1', '127.0.0.2', '127.0.0.3']
const bind = { host: OWN, port: 1 }

function follow(host: string, isReached = false, bind = { host: OWN, port: 1 }, isUp = () => true) {
  const time = new VirtualTime()
  const setTimeout = vi.fn(time.clock.setTimeout)
  const state = { host }
  const stop = followAddress({
    bind,
    clock: { ...time.clock, setTimeout },
    advertised: { host },
    isHostName: true,
    isUp,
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
  ['moves if the name now has its bind address', OLD, [OWN], false, OWN],
  ['finds its bind address among several records', OLD, [NEW, OWN], false, OWN],
  ['does not follow the name to another host, even if no peer has reached it', OLD, [NEW], false, OLD],
  ['stays if the name still includes its address', OLD, [OWN, OLD], false, OLD],
  ['stays if its peers reach it', OLD, [OWN], true, OLD],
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

it.each([
  ['0.0.0.0', '192.0.2.9', '192.0.2.1', '192.0.2.1'],
  ['0.0.0.0', '192.0.2.2', '192.0.2.1', '192.0.2.2'],
  ['0.0.0.0', '192.0.2.9', '127.0.1.1', '192.0.2.9'],
  ['::', '2001:db8::9', '2001:db8::1', '2001:db8::1'],
  ['::', '2001:db8::1', '192.0.2.1', '2001:db8::1'],
])('a node bound to %s whose name changes from %s to %s advertises %s', async (host, from, to, expected) => {
  const eth0 = ['192.0.2.1', '192.0.2.2', '2001:db8::1'].map((address) => ({ address }) as os.NetworkInterfaceInfo)
  const interfaces = vi.spyOn(os, 'networkInterfaces').mockReturnValue({ eth0 })
  onTestFinished(() => {
    interfaces.mockRestore()
    syncBuiltinESMExports()
  })
  fakeLookup(() => [to])
  const { time, state } = follow(from, false, { host, port: 1 })
  await time.advance(5_000)
  expect(state.host).toBe(expected)
})

it('a name resolves with a replacement for lookup that ignores the option all', async () => {
  fakeLookup(() => []).mockResolvedValue({ address: NEW, family: 4 })
  expect(await resolveAdvertise('node.test', bind)).toEqual({ host: NEW, port: 1 })
})

it('different names are looked up again one at a time', async () => {
  const lookup = fakeLookup(() => [OLD])
  const results = ['gossip.test', 'rpc.test'].map((name) => resolveAdvertise(name, { ...bind, current: OLD }))
  expect(lookup).toHaveBeenCalledTimes(1)
  await Promise.all(results)
  expect(lookup).toHaveBeenCalledTimes(2)
})

it('a node keeps following its name after the interfaces could not be read for lack of a file descriptor', async () => {
  const lookup = fakeLookup(() => [OWN])
  const isUp = vi.fn(() => true)
  isUp.mockImplementationOnce(() => {
    throw new Error('uv_interface_addresses returned Unknown system error 24')
  })
  const { time, state } = follow(OLD, false, bind, isUp)
  await time.advance(1_000)
  expect([isUp.mock.calls.length, lookup.mock.calls.length]).toEqual([1, 0])
  await time.advance(5_000)
  expect(state.host).toBe(OWN)
})
