/** A `bind` option that names a network. */
import { syncBuiltinESMExports } from 'node:module'
import os from 'node:os'
import { beforeEach, expect, it, vi } from 'vitest'
import { parseBind } from '../../../../src/base/port-range.ts'
import { resolveBind } from '../../../../src/membership/advertise/resolve.ts'

const on = (...addresses: string[]): object[] =>
  addresses.map((address) => ({ address, family: address.includes(':') ? 'IPv6' : 'IPv4', internal: false }))

beforeEach(() => {
  const spy = vi.spyOn(os, 'networkInterfaces').mockReturnValue({
    lo: on('127.0.0.1', '10.0.0.200').map((each) => ({ ...each, internal: true })),
    eth1: on('10.0.0.7', '10.0.0.100', 'fe80::7', 'fd12::7'),
    'eth1:1': on('10.0.0.101'),
    cni0: on('10.42.0.1'),
  } as never)
  syncBuiltinESMExports()
  return () => {
    spy.mockRestore()
    syncBuiltinESMExports()
  }
})

const resolve = async (text: string): Promise<object> => resolveBind(parseBind('bind', text, 7_946))

it.each([
  ['10.0.0.0/16:8000', { host: '10.0.0.7', port: 8_000 }],
  ['10.0.0.0/16', { host: '10.0.0.7', port: 7_946 }],
  ['10.0.0.0/16:7946-7961', { host: '10.0.0.7', port: 7_946, lastPort: 7_961 }],
  ['10.0.0.101/32:0', { host: '10.0.0.101', port: 0 }],
  ['127.0.0.0/8:0', { host: '127.0.0.1', port: 0 }],
  ['[fd00::/8]:8000', { host: 'fd12::7', port: 8_000 }],
  ['[::/0]', { host: 'fd12::7', port: 7_946 }],
  ['fd00::/8', { host: 'fd12::7', port: 7_946 }],
])('%s binds the first address of the interface in that network', async (text, bound) => {
  expect(await resolve(text)).toEqual(bound)
})

it.each([
  ['10.0.0.0/8:7946', 'several interfaces are in the network 10.0.0.0/8 (10.0.0.7 on eth1, 10.42.0.1 on cni0)'],
  ['192.168.0.0/16:7946', 'no address in the network 192.168.0.0/16'],
  ...['10.0.0.0/33:1', '010.0.0.0/8', '10.0.0.0:7946/16', 'fd00::/8:7946', '[fd00::]/8:7946', 'eth1/16:7946'].map(
    (text) => [text, 'is not a network with a port'],
  ),
])('%s is rejected', async (text, message) => {
  await expect(resolve(text)).rejects.toThrow(message)
})
