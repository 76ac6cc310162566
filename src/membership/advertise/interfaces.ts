/**
 * Inspects the network interfaces and routes of this host, to find the address at which other nodes can reach it. That
 * is the source address of the route to those nodes, or else an address on the default route. The first private address
 * would often be wrong, because many hosts also have local ones such as Docker's bridge.
 */
import { networkInterfaces } from 'node:os'
import { canonicalHost, ipToBytes } from '../../base/address.js'
import { ShoalError } from '../../base/errors.js'
import { builtinModule } from '../../base/platform.js'
import { routeSourceAddress } from '../net/udp-transport.js'

type Family = 'IPv4' | 'IPv6'

interface InterfaceAddress {
  readonly device: string
  readonly address: string
}

const PEERS_MAX = 16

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
  const families: readonly Family[] = wildcard === '::' ? ['IPv6', 'IPv4'] : ['IPv4']
  const found = await sourceAddressFor(peers.filter((peer) => families.includes(familyOf(peer))))
  if (found !== undefined) return found
  for (const family of families) {
    const chosen = bestOf(interfaceAddresses(family), defaultDevice(family))
    if (chosen !== undefined) return chosen
  }
  if (!lacksIPv4()) return undefined
  throw new ShoalError(
    'INVALID_OPTION',
    `bound to ${wildcard}, which accepts IPv4 only, and this machine has only IPv6: set 'bind' to [::] and its port, as in [::]:7946`,
  )
}

/** Returns true if this host has an address that other hosts may be able to reach. */
export function hasNetwork(): boolean {
  return interfaceAddresses('IPv4').length > 0 || interfaceAddresses('IPv6').length > 0
}

/** Returns true if this host has only IPv6 addresses. During boot they may appear before the IPv4 addresses. */
export function lacksIPv4(): boolean {
  return interfaceAddresses('IPv4').length === 0 && interfaceAddresses('IPv6').length > 0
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
  if (isLoopback(host)) return true
  try {
    return Object.values(networkInterfaces()).some((addresses) =>
      addresses?.some(({ address }) => canonicalHost(address) === host),
    )
  } catch {
    return false // Some sandboxes forbid this call. At worst, the node contacts itself.
  }
}

function familyOf(host: string): Family {
  return host.includes(':') ? 'IPv6' : 'IPv4'
}

/** Prefers the interface of the default route, and then private addresses. Link-local addresses come last. */
function bestOf(usable: readonly InterfaceAddress[], device: string | undefined): string | undefined {
  const rank = (each: InterfaceAddress): number =>
    (each.device === device ? 0 : 4) + (isPrivate(each.address) ? 0 : each.address.startsWith('169.254.') ? 2 : 1)
  return usable.toSorted((a, b) => rank(a) - rank(b))[0]?.address
}

function interfaceAddresses(wanted: Family): InterfaceAddress[] {
  return Object.entries(networkInterfaces()).flatMap(([device, addresses = []]) =>
    addresses
      .filter(({ address, internal, family }) => !internal && family === wanted && !address.startsWith('fe80'))
      .map(({ address }) => ({ device, address: canonicalHost(address) })),
  )
}

function isPrivate(host: string): boolean {
  const [a = 0, b = 0] = ipToBytes(host) ?? []
  if (host.includes(':')) return (a & 0xfe) === 0xfc
  return a === 10 || (a === 172 && b >= 16 && b < 32) || (a === 192 && b === 168) || (a === 100 && (b & 0xc0) === 64)
}

/** Returns the interface of the default route. This works only on Linux. */
function defaultDevice(family: Family): string | undefined {
  const file = family === 'IPv4' ? '/proc/net/route' : '/proc/net/ipv6_route'
  try {
    return defaultDeviceIn(builtinModule('node:fs').readFileSync(file, 'latin1'), family)
  } catch {
    return undefined
  }
}

/**
 * Returns the interface of the default route with the lowest metric. Metrics are decimal for IPv4 and hexadecimal for
 * IPv6.
 */
export function defaultDeviceIn(table: string, family: Family): string | undefined {
  const routes = table.split('\n').map((line) => line.trim().split(/\s+/))
  const found =
    family === 'IPv4'
      ? routes
          .filter(([, target, , , , , , mask]) => target === '00000000' && mask === '00000000')
          .map(([device, , , , , , metric]) => ({ device, metric: Number(metric) }))
      : routes
          .filter(([target = '', length]) => /^0{32}$/.test(target) && length === '00')
          .map((fields) => ({ device: fields[9], metric: Number.parseInt(fields[5] ?? '', 16) }))
  return found.filter(({ device }) => device !== 'lo').toSorted((a, b) => a.metric - b.metric)[0]?.device
}
