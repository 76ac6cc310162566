/**
 * Inspects the network interfaces and routes of this host, to find the address at which other nodes can reach it. That
 * is the source address of the route to those nodes, or else an address on the default route. The first private address
 * would often be wrong, because many hosts also have local ones such as Docker's bridge.
 */
import { networkInterfaces } from 'node:os'
import { canonicalHost, ipToBytes } from '../../base/address.ts'
import { invalidOption, tryOrUndefined } from '../../base/errors.ts'
import { splitBy } from '../../base/group-by.ts'
import { resolveAllowList } from '../net/allow-list.ts'
import { routeSourceAddress } from '../net/udp-transport.ts'

type Family = 'IPv4' | 'IPv6'

interface InterfaceAddress {
  readonly device: string
  readonly address: string
  /** True if the interface has no hardware address, as is the case for a VPN. */
  readonly isTunnel: boolean
}

const PEERS_MAX = 16

/** These addresses are reserved for documentation (RFC 5737 and RFC 3849), so only a default route leads to them. */
const DOCUMENTATION_HOSTS: Readonly<Record<Family, string>> = { IPv4: '203.0.113.1', IPv6: '2001:db8::1' }
const NO_HARDWARE_ADDRESS = '00:00:00:00:00:00'
/** The hardware addresses of virtual routers (RFC 5798), as keepalived creates them with `use_vmac`. */
const VIRTUAL_ROUTER = /^00:00:5e:00:0[12]:/
/** The file in which Linux lists each IPv6 address with its flags. */
export const IPV6_ADDRESS_TABLE = '/proc/net/if_inet6'
/** The flags of Linux for an IPv6 address that is temporary (0x01), a duplicate (0x08) or deprecated (0x20). */
const TRANSIENT_FLAGS = 0x29
/** The default names of the bridges that lead only to this host's containers and virtual machines. */
const HOST_ONLY_BRIDGE = /^(docker|br-[0-9a-f]{12}$|podman|cni|virbr|lx[cd]br|bridge1\d\d$|vEthernet \((WSL|Default))/

const WILDCARDS: ReadonlySet<string> = new Set(['0.0.0.0', '::', ''])

export function isWildcard(host: string): boolean {
  return WILDCARDS.has(host)
}

export function isLoopback(host: string): boolean {
  return host.startsWith('127.') || host === '::1'
}

/**
 * Chooses the address to advertise for a wildcard bind. `peers` are IP literals. For `::`, IPv6 is preferred. Returns
 * undefined while the host has no network. Rejects with INVALID_OPTION if the host has only IPv6 and the wildcard
 * accepts only IPv4.
 */
export async function ownAddress(wildcard: string, peers: readonly string[]): Promise<string | undefined> {
  const families = familiesOf(wildcard)
  const found = await sourceAddressFor(peers.filter((peer) => families.includes(familyOf(peer))))
  if (found !== undefined) return found
  for (const family of families) {
    const chosen = bestOf(interfaceAddresses(family), await defaultRouteSource(family))
    if (chosen !== undefined) return chosen
  }
  if (!lacksIPv4()) return undefined
  throw invalidOption(
    `bound to ${wildcard}, which accepts IPv4 only, and this machine has only IPv6: set 'bind' to [::] and its port, as in [::]:7946`,
  )
}

/** Like `ownAddress` without peers, but returns undefined unless the host has a default route. */
export async function addressOnDefaultRoute(wildcard: string): Promise<string | undefined> {
  for (const family of familiesOf(wildcard)) {
    const source = await defaultRouteSource(family)
    const chosen = source === undefined ? undefined : bestOf(interfaceAddresses(family), source)
    if (chosen !== undefined) return chosen
  }
  return undefined
}

/** Returns true if this host has an address that other hosts may be able to reach. */
export function hasNetwork(): boolean {
  return mayHave('IPv4') || mayHave('IPv6')
}

/** Returns true if this host has only IPv6 addresses. During boot they may appear before the IPv4 addresses. */
export function lacksIPv4(): boolean {
  return !mayHave('IPv4') && mayHave('IPv6')
}

function mayHave(family: Family): boolean {
  // Some sandboxes forbid reading the interfaces, which a node with a given address does not need.
  return tryOrUndefined(() => interfaceAddresses(family).length > 0) ?? true
}

/** Returns the local source address for the first of these IP literals that has a route other than loopback. */
export async function sourceAddressFor(peers: readonly string[]): Promise<string | undefined> {
  for (const peer of peers.slice(0, PEERS_MAX)) {
    const address = await routeSourceAddress(peer)
    if (address !== undefined && !isLoopback(address)) return canonicalHost(address)
  }
  return undefined
}

/**
 * Returns true if this host has the address. The interfaces are read every time, because they change while a node runs.
 */
export function isLocalAddress(host: string): boolean {
  return isLoopback(host) || localAddresses().includes(host)
}

/** Returns the addresses of all interfaces that are up, or an empty list if they cannot be read. */
export function localAddresses(): readonly string[] {
  // Some sandboxes forbid this call. At worst, the node contacts itself.
  const interfaces = tryOrUndefined(networkInterfaces) ?? {}
  return Object.values(interfaces).flatMap((list = []) => list.map(({ address }) => canonicalHost(address)))
}

/**
 * Returns the first address that each interface has in a network such as `10.0.0.0/16`. Further addresses of an
 * interface, and those that were added to the loopback interface, are usually floating addresses that other hosts share.
 * An address that the system marks as transient counts only if the network has no other address.
 */
export function addressesInNetwork(network: string): readonly Pick<InterfaceAddress, 'device' | 'address'>[] {
  const includes = resolveAllowList([network])
  const flagged = transientIPv6Addresses()
  const found = Object.entries(networkInterfaces()).flatMap(([label, addresses = []]) =>
    addresses
      .filter(
        ({ address, family }) => family === familyOf(network) && !address.startsWith('fe80') && includes?.(address),
      )
      .filter(({ address, internal }) => !internal || isLoopback(address))
      .map(({ address, mac }) => ({
        // Linux lists an address with a label, such as `eth0:1`, apart from its interface.
        device: label.replace(/:.*/, ''),
        address: canonicalHost(address),
        isTransient: VIRTUAL_ROUTER.test(mac) || flagged.includes(canonicalHost(address)),
      })),
  )
  const lasting = found.filter(({ isTransient }) => !isTransient)
  return splitBy(lasting.length > 0 ? lasting : found, ({ device }) => device).map(([first]) => first)
}

/**
 * Returns a host for `bind` that selects this interface: its network, or its address if that network would select
 * another interface too. Returns undefined if no interface of this name has an address that a node can use.
 */
export function bindHostForInterface(name: string): string | undefined {
  const [, addresses = []] = Object.entries(networkInterfaces()).find(([label]) => label === name) ?? []
  const usable = addresses.find(({ address }) => !address.startsWith('fe80'))
  if (usable === undefined || usable.cidr === null) return usable?.address
  const devices = addressesInNetwork(usable.cidr).map(({ device }) => device)
  return devices.length === 1 && devices[0] === name ? usable.cidr : usable.address
}

/** Node.js does not report the flags of an address. Returns an empty list unless Linux shows them. */
function transientIPv6Addresses(): readonly string[] {
  const table =
    tryOrUndefined(() => process.getBuiltinModule('node:fs').readFileSync(IPV6_ADDRESS_TABLE, 'latin1')) ?? ''
  return [...table.matchAll(/^(\w{32}) \w+ \w+ \w+ (\w+)/gm)]
    .filter(([, , flags = '']) => (Number.parseInt(flags, 16) & TRANSIENT_FLAGS) !== 0)
    .map(([, digits = '']) => canonicalHost(digits.replace(/.{4}(?!$)/g, '$&:')))
}

function familiesOf(wildcard: string): readonly Family[] {
  return wildcard === '::' ? ['IPv6', 'IPv4'] : ['IPv4']
}

function familyOf(host: string): Family {
  return host.includes(':') ? 'IPv6' : 'IPv4'
}

/**
 * Prefers the interface of the default route, which has the address `routeSource`, and then private addresses.
 * Link-local addresses come last. A VPN that takes over the default route is not preferred, because the nodes of the
 * local network cannot reach its address. It is still better than a bridge that no other host can reach.
 */
export function bestOf(usable: readonly InterfaceAddress[], routeSource: string | undefined): string | undefined {
  const route = usable.find(({ address }) => address === routeSource)
  const device = route?.isTunnel ? undefined : route?.device
  const candidates = route?.isTunnel ? usable.filter((each) => !HOST_ONLY_BRIDGE.test(each.device)) : usable
  const rank = (each: InterfaceAddress): number =>
    (each.device === device ? 0 : 4) + (isPrivate(each.address) ? 0 : each.address.startsWith('169.254.') ? 2 : 1)
  return candidates.toSorted((a, b) => rank(a) - rank(b))[0]?.address
}

function interfaceAddresses(wanted: Family): InterfaceAddress[] {
  return Object.entries(networkInterfaces()).flatMap(([device, addresses = []]) =>
    addresses
      .filter(({ address, internal, family }) => !internal && family === wanted && !address.startsWith('fe80'))
      .map(({ address, mac }) => ({ device, address: canonicalHost(address), isTunnel: mac === NO_HARDWARE_ADDRESS })),
  )
}

function isPrivate(host: string): boolean {
  const [a = 0, b = 0] = ipToBytes(host) ?? []
  if (host.includes(':')) return (a & 0xfe) === 0xfc
  return a === 10 || (a === 172 && b >= 16 && b < 32) || (a === 192 && b === 168) || (a === 100 && (b & 0xc0) === 64)
}

/** Returns the local source address of the default route, or undefined if there is none. Nothing is sent. */
function defaultRouteSource(family: Family): Promise<string | undefined> {
  return sourceAddressFor([DOCUMENTATION_HOSTS[family]])
}
