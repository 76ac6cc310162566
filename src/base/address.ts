/**
 * Parses and formats addresses as text (`host:port`, `[v6]:port`) and as raw bytes (4 or 16, as memberlist sends them).
 * It also explains to users why an address cannot be used. Host names are not resolved here.
 */

import { ByteCache } from './byte-cache.ts'
import { placeholderProblem } from './placeholders.ts'

export interface HostPort {
  readonly host: string
  readonly port: number
}

/** Parses `host:port`, `[v6]:port`, or with a `defaultPort` also `host`. A number alone is not a host. */
export function tryParseHostPort(text: string, defaultPort?: number): HostPort | undefined {
  const bracketed = /^\[([0-9a-fA-F:.]+)\](?::(\d{1,5}))?$/.exec(text)
  const plain = /^(?!\d+(?::|$))([^\s:[\]/]+)(?::(\d{1,5}))?$/.exec(text)
  const bareV6 = text.includes(':') && parseV6(text) !== undefined ? ([text, text, undefined] as const) : null
  const match = bracketed ?? plain ?? bareV6
  if (match === null || match[1] === undefined) return undefined
  if (match === bracketed && parseV6(match[1]) === undefined) return undefined
  const port = match[2] === undefined ? defaultPort : Number(match[2])
  if (port === undefined || port > 65_535) return undefined
  return { host: match[1], port }
}

export function formatHostPort({ host, port }: HostPort): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}

/** Compares the hosts as text, so both must be canonical (see `canonicalHost`). */
export function isSameEndpoint(a: HostPort, b: HostPort): boolean {
  return a.port === b.port && a.host === b.host
}

/**
 * Formats a raw IP address, or returns undefined if it has neither 4 nor 16 bytes. An IPv4-mapped address is formatted
 * as IPv4.
 */
export function ipFromBytes(bytes: Uint8Array): string | undefined {
  return bytes.length === 4 || bytes.length === 16 ? formattedIps.get(bytes) : undefined
}

/** Formatting is cached because every ping carries an address, and the same addresses recur. */
const formattedIps = new ByteCache(4_096, ipOf)

function ipOf(bytes: Uint8Array): string {
  if (bytes.length === 4) return bytes.join('.')
  if (isV4Mapped(bytes)) return bytes.subarray(12).join('.')
  const groups: string[] = []
  for (let i = 0; i < 16; i += 2) groups.push((((bytes[i] ?? 0) << 8) | (bytes[i + 1] ?? 0)).toString(16))
  // A URL replaces the longest run of zeroes with `::`, as RFC 5952 requires.
  return new URL(`http://[${groups.join(':')}]`).hostname.slice(1, -1)
}

/** Gives each IP address a single spelling: IPv6 shortened, v4-mapped as IPv4. Host names are returned unchanged. */
export function canonicalHost(host: string): string {
  const bytes = ipToBytes(host)
  return bytes === undefined ? host : (ipFromBytes(bytes) ?? host)
}

/**
 * Explains common mistakes: a placeholder, pasted typography, a port without a host, and an IPv6 zone ID
 * (`fe80::1%eth0`). Returns undefined for any other text.
 */
export function addressProblem(text: string): string | undefined {
  const placeholder = placeholderProblem(text)
  if (placeholder !== undefined) return placeholder
  if (/\p{Cf}|[\u2010-\u201f]/u.test(text))
    return 'contains an invisible character, or a typographic dash or quote: type it again instead of pasting it'
  if (/^:?\d{1,5}$/.test(text)) {
    const port = text.replace(':', '')
    return `is only a port: add a host, as in 127.0.0.1:${port}, or 0.0.0.0:${port} to listen on all addresses`
  }
  if (!/:[\da-f]*:[\da-f:.]*%/i.test(text)) return undefined
  return 'has a zone id, which other hosts cannot use: use a global or unique local (fd00::/8) address'
}

/** Punctuation and ASCII symbols, except for those in host names, including the dots of international names. */
const NOT_IN_HOST_NAMES = /(?![._\-\u00b7\u30fb\u3002\uff0e\uff61])[\p{P}\p{Cc}$+<=>^`|~]/u

/**
 * Explains why a host can be neither an IP address nor a host name, or returns undefined if it can. It accepts whatever
 * resolvers accept in practice, such as underscores, international names and the short form `127.1`.
 */
export function hostProblem(host: string): string | undefined {
  if (ipToBytes(host) !== undefined) return undefined
  const placeholder = placeholderProblem(host)
  if (placeholder !== undefined) return placeholder
  const character = NOT_IN_HOST_NAMES.exec(host)?.[0]
  if (character !== undefined) return `contains ${JSON.stringify(character)}, which cannot be part of a host name`
  if (/^[.-]|\.\./.test(host)) return 'lacks a part of its host name, perhaps because a variable is empty'
  // Resolvers accept padded numbers such as 0177, which they read as octal.
  const isNumeric = /^(?:\d+\.){3,}\d*$/.test(host) && !/\b0\d/.test(host)
  return isNumeric ? 'is not a valid IPv4 address' : undefined
}

/** The raw bytes of an IP address, 4 or 16. Undefined for host names and anything else. */
export function ipToBytes(ip: string): Uint8Array | undefined {
  return ip.includes(':') ? parseV6(ip) : parseV4(ip)
}

function parseV4(ip: string): Uint8Array | undefined {
  const parts = ip.split('.')
  if (parts.length !== 4) return undefined
  const bytes = new Uint8Array(4)
  for (const [i, part] of parts.entries()) {
    if (!/^\d{1,3}$/.test(part) || Number(part) > 255) return undefined
    bytes[i] = Number(part)
  }
  return bytes
}

function parseV6(ip: string): Uint8Array | undefined {
  const halves = ip.split('::')
  if (halves.length > 2) return undefined
  const head = groupBytes(halves[0] ?? '')
  const tail = groupBytes(halves[1] ?? '')
  if (head === undefined || tail === undefined) return undefined
  const missing = 16 - head.length - tail.length
  if (halves.length === 1 ? missing !== 0 : missing < 2) return undefined
  return Uint8Array.from([...head, ...new Array<number>(missing).fill(0), ...tail])
}

function groupBytes(half: string): number[] | undefined {
  if (half === '') return []
  const bytes: number[] = []
  const groups = half.split(':')
  for (const [i, group] of groups.entries()) {
    const embedded = i === groups.length - 1 ? parseV4(group) : undefined
    if (embedded !== undefined) bytes.push(...embedded)
    else if (/^[0-9a-fA-F]{1,4}$/.test(group))
      bytes.push(Number.parseInt(group, 16) >> 8, Number.parseInt(group, 16) & 255)
    else return undefined
  }
  return bytes
}

function isV4Mapped(bytes: Uint8Array): boolean {
  for (let i = 0; i < 10; i++) if (bytes[i] !== 0) return false
  return bytes[10] === 255 && bytes[11] === 255
}

/** Explains why a bind can fail with EACCES. */
export const RESERVED_PORTS: string =
  'ports below 1024 require privileges, and Windows reserves some port ranges, which ' +
  "'netsh interface ipv4 show excludedportrange protocol=udp' (or protocol=tcp) lists"

const ADVICE: Readonly<Record<string, string>> = {
  EADDRINUSE:
    'the port is in use: stop the process that listens there, or set another port; port 0 picks a free one, ' +
    'and several workers can share a range such as 7946-7961',
  EADDRNOTAVAIL: 'this machine does not have that address: use one of its own addresses, or 0.0.0.0 for all interfaces',
  ENOTFOUND: 'the name does not resolve: check the host name and the DNS server, or use an IP address',
  EAI_AGAIN: 'the name server did not answer: check the DNS configuration, or use an IP address',
  EACCES: `permission denied: set another port; ${RESERVED_PORTS}`,
}

/**
 * Wraps a bind error with the option's name and advice on how to fix it, keeping the error code. Unknown errors are
 * returned unchanged.
 */
export function explainBindError(option: string, address: HostPort, error: unknown): unknown {
  const { code } = (error ?? {}) as { readonly code?: unknown }
  const advice = typeof code === 'string' ? ADVICE[code] : undefined
  if (advice === undefined) return error
  const message = `${option} '${formatHostPort(address)}' cannot be used (${code}): ${advice}`
  return Object.assign(new Error(message, { cause: error }), { code })
}

export function remoteAddressOf(socket: {
  remoteAddress?: string | undefined
  remotePort?: number | undefined
}): string {
  return formatHostPort({ host: socket.remoteAddress ?? 'unknown', port: socket.remotePort ?? 0 })
}
