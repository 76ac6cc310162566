/** A `bind` option that names an interface, and the addresses that a network in `bind` skips. */
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import os from 'node:os'
import { expect, it, onTestFinished, vi } from 'vitest'
import { parseBind } from '../../../../src/base/port-range.ts'
import { systemRuntime } from '../../../../src/base/runtime.ts'
import type { NodeOptions } from '../../../../src/index.ts'
import { IPV6_ADDRESS_TABLE } from '../../../../src/membership/advertise/interfaces.ts'
import { resolveBind } from '../../../../src/membership/advertise/resolve.ts'
import { startNode } from '../../../../src/node/create-node.ts'
import { VirtualTime } from '../../../../src/testing/virtual-time.ts'
import { fakeLookup } from '../../../support/network/fake-lookup.ts'

function on(cidrs: readonly string[], mac = '02:00:00:00:00:01'): object[] {
  return cidrs.map((cidr) => {
    const family = cidr.includes(':') ? 'IPv6' : 'IPv4'
    return { address: cidr.split('/')[0], cidr, family, mac, internal: false }
  })
}

/** Replaces the host's interfaces and Linux's table of IPv6 addresses. Without `table`, that file does not exist. */
function fakeHost(interfaces: Readonly<Record<string, object[]>>, table?: string): void {
  const { readFileSync } = fs
  const spies = [
    vi.spyOn(os, 'networkInterfaces').mockReturnValue(interfaces as never),
    vi.spyOn(fs, 'readFileSync').mockImplementation((path, options) => {
      if (path !== IPV6_ADDRESS_TABLE) return readFileSync(path, options)
      if (table === undefined) throw new Error('ENOENT')
      return table
    }),
  ]
  syncBuiltinESMExports()
  onTestFinished(() => {
    for (const spy of spies) spy.mockRestore()
    syncBuiltinESMExports()
  })
}

async function boundHost(bind: string): Promise<string> {
  return (await resolveBind(parseBind('bind', bind, 7_946))).host
}

const tableWith = (flags: string): string =>
  `fd000000000000000000000000000100 02 40 00 ${flags}     eth0\nfd000000000000000000000000000007 02 40 00 80     eth0\n`

it.each([
  ['temporary', '01'],
  ['a duplicate', 'c8'],
  ['deprecated', 'a0'],
])('a network in bind skips an IPv6 address that is %s, unless it has no other address', async (_mark, flags) => {
  fakeHost({ eth0: on(['fd00::100/64', 'fd00::7/64']) }, tableWith(flags))
  expect(await boundHost('[fd00::/8]')).toBe('fd00::7')
  expect(await boundHost('[fd00::100/128]')).toBe('fd00::100')
})

it.each([
  ['is permanent', tableWith('80')],
  ['comes from autoconfiguration', tableWith('00')],
  ['is still being checked for duplicates', tableWith('c0')],
  ['has no known flags', undefined],
])('a network in bind takes the first IPv6 address if it %s', async (_state, table) => {
  fakeHost({ eth0: on(['fd00::100/64', 'fd00::7/64']) }, table)
  expect(await boundHost('[fd00::/8]')).toBe('fd00::100')
})

it('a network in bind skips the interface of a virtual router, unless it has no other address', async () => {
  fakeHost({ 'vrrp.4': on(['10.0.0.100/32'], '00:00:5e:00:01:04'), eth0: on(['10.0.0.7/24']) })
  expect(await boundHost('10.0.0.0/24')).toBe('10.0.0.7')
  expect(await boundHost('10.0.0.100/32')).toBe('10.0.0.100')
})

const INTERFACES = {
  eth0: on(['10.0.0.7/24']),
  eth1: on(['fe80::7/64', 'fd00::7/64']),
  // The network of this interface includes the address of eth0.
  vpn: on(['10.8.0.2/8']),
}

it.each<[NodeOptions, string, string]>([
  [{ bind: 'eth0:8000' }, '10.0.0.7/24:8000', '10.0.0.7'],
  [{ bind: 'eth0' }, '10.0.0.7/24:7946', '10.0.0.7'],
  [{ bind: 'eth0:8000-8003' }, '10.0.0.7/24:8000-8003', '10.0.0.7'],
  [{ bind: 'eth1:8000' }, '[fd00::7/64]:8000', 'fd00::7'],
  [{ bind: 'vpn:8000' }, '10.8.0.2:8000', '10.8.0.2'],
  [{ bind: '0.0.0.0:0', rpc: { bind: 'eth0:9000' } }, '10.0.0.7/24:9000', '10.0.0.7'],
])('the warning and the error for %j suggest %s', async (options, suggested, host) => {
  fakeHost(INTERFACES)
  fakeLookup(() => [])
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  const time = new VirtualTime()
  onTestFinished(() => {
    warn.mockRestore()
    time.close()
  })
  const runtime = { ...systemRuntime, clock: time.clock }
  const failure = startNode({ cluster: 'shop', ...options }, runtime, {}).catch((error: unknown) => error)
  await time.advance(20_000)
  const advice = `is the name of an interface, so use its network or address instead, as in ${suggested}`
  expect(await failure).toMatchObject({ code: 'INVALID_OPTION', message: expect.stringContaining(advice) })
  expect(warn).toHaveBeenCalledWith(expect.stringContaining(`${advice}. `), { code: 'SHOAL_WAITING' })
  expect(await boundHost(suggested)).toBe(host)
})

it('a host name in bind resolves although an interface has the same name', async () => {
  fakeHost(INTERFACES)
  fakeLookup(() => ['10.0.0.7'])
  expect(await boundHost('vpn:7946')).toBe('10.0.0.7')
})
