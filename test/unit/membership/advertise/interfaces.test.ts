/** Choosing the address to advertise, from the default route and from the route to a peer. */
import { expect, it } from 'vitest'
import { bestOf, ownAddress } from '../../../../src/membership/advertise/interfaces.js'

const INTERFACES = [
  { device: 'bridge', address: '172.17.0.1', isTunnel: false },
  { device: 'ethernet', address: '198.51.100.7', isTunnel: false },
  { device: 'ethernet', address: '10.20.0.7', isTunnel: false },
  { device: 'vpn', address: '10.8.0.2', isTunnel: true },
]

it('prefers a private address on the interface of the default route', () => {
  expect(bestOf(INTERFACES, '198.51.100.7')).toBe('10.20.0.7')
  expect(bestOf(INTERFACES, undefined)).toBe('172.17.0.1')
})

it('does not prefer a VPN that has taken over the default route', () => {
  expect(bestOf(INTERFACES.slice(1), '10.8.0.2')).toBe('10.20.0.7')
})

it('does not advertise a loopback address because of a peer on the same host', async ({ skip }) => {
  const alone = await ownAddress('0.0.0.0', []).catch(() => undefined)
  if (alone === undefined) return skip('this machine has no IPv4 address')
  expect(await ownAddress('0.0.0.0', ['127.0.0.1'])).toBe(alone)
  expect(await ownAddress('0.0.0.0', [alone])).toBe(alone)
})
