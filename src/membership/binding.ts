/**
 * Binds the UDP and TCP gossip sockets to one port, finds the address to advertise, and resolves the related options.
 */
import type { HostPort } from '../base/address.ts'
import {
  bindFirstFree,
  checkAdvertisedPort,
  type HostPortRange,
  isPortUnavailable,
  parseBind,
} from '../base/port-range.ts'
import type { Runtime } from '../base/runtime.ts'
import { type ResolvedAddress, resolveAdvertise, resolveBind } from './advertise/resolve.ts'
import { resolveSwimConfig, type SwimConfig, versionsFor } from './core/config.ts'
import { broadcastBytesMax } from './gossip/gossip.ts'
import { resolveAllowList } from './net/allow-list.ts'
import { GossipCipher } from './net/cipher.ts'
import { Envelope } from './net/envelope.ts'
import { Keyring } from './net/keyring.ts'
import { type StreamOptions, StreamTransport } from './net/stream-transport.ts'
import { UdpTransport } from './net/udp-transport.ts'
import type { MembershipOptions } from './options.ts'
import { hostsOfSeeds } from './seeds/seed-lookup.ts'

export const DEFAULT_PORT = 7_946
const DEFAULT_BIND = `0.0.0.0:${DEFAULT_PORT}`
/** With port 0, how many ports are tried until one is free for both TCP and UDP. */
const BIND_TRIES = 32
/** The dynamic ports of RFC 6335, which are assigned to no service. */
const DYNAMIC_PORTS = { first: 49_152, count: 16_384 }
/** The distance between two tries. It is odd, so no port is tried twice, and 16 steps cross all dynamic ports. */
const PORT_STEP = 1_021

export interface Bound {
  readonly udp: UdpTransport
  readonly streams: StreamTransport
  readonly envelope: Envelope
  readonly keyring: Keyring
  readonly config: SwimConfig
  /** The bound IP literal and port. */
  readonly bind: HostPort
  /** The bound IP literal with the configured port or range of ports. */
  readonly requested: HostPortRange
  readonly advertised: ResolvedAddress
  /** Resolves the advertised address again. A host name that still includes `current` resolves to that address. */
  readonly findAdvertised: (current?: string) => Promise<ResolvedAddress>
  readonly isAllowed: ((host: string) => boolean) | undefined
}

/** Returns the size of the largest broadcast that fits into a packet with these options. Throws INVALID_OPTION. */
export function broadcastRoom(options: Pick<MembershipOptions, 'cluster' | 'keys' | 'profile' | 'tuning'>): number {
  const { packetBytesMax } = resolveSwimConfig(options.profile ?? 'lan', options.tuning)
  const { overhead } = new Envelope(options.cluster, options.keys && new GossipCipher(new Keyring(options.keys)))
  return broadcastBytesMax({ packetBytesMax: packetBytesMax - overhead })
}

/** Binds both sockets. Rejects with INVALID_OPTION or the socket's error, and leaves nothing open. */
export async function bindAll(options: MembershipOptions, { clock, sockets }: Runtime): Promise<Bound> {
  const keyring = new Keyring(options.keys)
  const envelope = new Envelope(options.cluster, options.keys && new GossipCipher(keyring), options.compress ?? false)
  const isAllowed = resolveAllowList(options.allow)
  const profile = resolveSwimConfig(options.profile ?? 'lan', options.tuning)
  const vsn = versionsFor(options.delegateProtocol ?? 'plain')
  const config = { ...profile, packetBytesMax: profile.packetBytesMax - envelope.overhead, vsn }
  const requested = await resolveBind(parseBind('bind', options.bind ?? DEFAULT_BIND, DEFAULT_PORT))
  checkAdvertisedPort('advertise', options.advertise, requested)
  const streamOptions = { envelope, timeoutMs: config.streamTimeoutMs, clock, sockets }
  const { udp, streams } = await bindFirstFree('bind', requested, (address) => bindBoth(address, streamOptions))
  try {
    const bind = { host: requested.host, port: udp.port }
    const findAdvertised = (current?: string): Promise<ResolvedAddress> =>
      resolveAdvertise(options.advertise, { ...bind, current }, () => hostsOfSeeds(options))
    const advertised = await findAdvertised()
    return { udp, streams, envelope, keyring, config, bind, requested, advertised, findAdvertised, isAllowed }
  } catch (error) {
    await Promise.all([udp.close(), streams.close()])
    throw error
  }
}

/**
 * UDP and TCP share a port. With port 0, the OS picks a TCP port, which may be unavailable for UDP. Asking the OS again
 * would not help on Windows, which hands out ports in ascending order and reserves them in blocks of 100 for each
 * protocol. The further tries are therefore far apart.
 */
async function bindBoth(
  { host, port: requested }: HostPort,
  streamOptions: StreamOptions,
): Promise<{ udp: UdpTransport; streams: StreamTransport }> {
  let port = requested
  for (let attempt = 1; ; attempt++) {
    let streams: StreamTransport | undefined
    try {
      streams = await StreamTransport.bind({ host, port }, streamOptions)
      port = streams.port
      return { udp: await UdpTransport.bind({ host, port }, streamOptions.sockets), streams }
    } catch (error) {
      await streams?.close()
      if (requested !== 0 || !isPortUnavailable(error) || attempt === BIND_TRIES) throw error
      port = DYNAMIC_PORTS.first + ((port + PORT_STEP) % DYNAMIC_PORTS.count)
    }
  }
}
