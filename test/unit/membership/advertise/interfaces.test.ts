/** Choosing the address to advertise, from the default route and from the route to a peer. */
import { expect, it } from 'vitest'
import { bestOf, ownAddress } from '../../../../src/membership/advertise/interfaces.ts'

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

it.each(['docker0', 'docker_gwbridge', 'br-3f2a9c01d4e7', 'podman0', 'virbr0', 'vEthernet (WSL)'])(
  'does not advertise the bridge %s if the default route is a tunnel',
  (device) => {
    const bridge = { device, address: '172.17.0.1', isTunnel: false }
    const tunnel = { device: 'ppp0', address: '198.51.100.9', isTunnel: true }
    const lan = { device: 'br-lan', address: '192.168.1.20', isTunnel: false }
    expect(bestOf([bridge, tunnel], tunnel.address)).toBe(tunnel.address)
    expect(bestOf([bridge, tunnel, lan], tunnel.address)).toBe(lan.address)
  },
)

it('does not advertise a loopback address because of a peer on the same host', async ({ skip }) => {
  const alone = await ownAddress('0.0.0.0', []).catch(() => undefined)
  if (alone === undefined) return skip('this machine has no IPv4 address')
  expect(await ownAddress('0.0.0.0', ['127.0.0.1'])).toBe(alone)
  expect(await ownAddress('0.0.0.0', [alone])).toBe(alone)
})
