/**
 * Binds the UDP and TCP gossip sockets to one port, finds the address to advertise, and resolves the related options.
 */
import type { HostPort } from '../base/address.js'
import { bindFirstFree, checkAdvertisedPort, type HostPortRange, parseBind } from '../base/port-range.js'
import type { Runtime } from '../base/runtime.js'
import { type ResolvedAddress, resolveAdvertise, resolveBind } from './advertise/resolve.js'
import { resolveSwimConfig, type SwimConfig, versionsFor } from './core/config.js'
import { broadcastBytesMax } from './gossip/gossip.js'
import { resolveAllowList } from './net/allow-list.js'
import { Envelope } from './net/envelope.js'
import { Keyring } from './net/keyring.js'
import { type StreamOptions, StreamTransport } from './net/stream-transport.js'
import { UdpTransport } from './net/udp-transport.js'
import { type MembershipOptions, resolveEncryption } from './options.js'
import { hostsOfSeeds } from './seeds/seed-lookup.js'

export const DEFAULT_PORT = 7_946
const DEFAULT_BIND = `0.0.0.0:${DEFAULT_PORT}`
/** With port 0, how many free TCP ports are tried until one is free for UDP too. */
const BIND_TRIES = 16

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
  /** Resolves the advertised address again. This is needed if the network or DNS was not ready at the start. */
  readonly findAdvertised: () => Promise<ResolvedAddress>
  readonly isAllowed: ((host: string) => boolean) | undefined
}

/** Returns the size of the largest broadcast that fits into a packet with these options. Throws INVALID_OPTION. */
export function broadcastRoom(options: Pick<MembershipOptions, 'cluster' | 'keys' | 'profile' | 'tuning'>): number {
  const { packetBytesMax } = resolveSwimConfig(options.profile ?? 'lan', options.tuning)
  const { overhead } = new Envelope(options.cluster, resolveEncryption(options, new Keyring(options.keys)))
  return broadcastBytesMax({ packetBytesMax: packetBytesMax - overhead })
}

/** Binds both sockets. Rejects with INVALID_OPTION or the socket's error, and leaves nothing open. */
export async function bindAll(options: MembershipOptions, { clock, sockets }: Runtime): Promise<Bound> {
  const keyring = new Keyring(options.keys)
  const envelope = new Envelope(options.cluster, resolveEncryption(options, keyring), options.compress ?? false)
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
    const findAdvertised = (): Promise<ResolvedAddress> =>
      resolveAdvertise(options.advertise, bind, () => hostsOfSeeds(options))
    const advertised = await findAdvertised()
    return { udp, streams, envelope, keyring, config, bind, requested, advertised, findAdvertised, isAllowed }
  } catch (error) {
    await Promise.all([udp.close(), streams.close()])
    throw error
  }
}

/** UDP and TCP share a port. With port 0, tries free TCP ports until one is free for UDP too. */
async function bindBoth(
  { host, port }: HostPort,
  streamOptions: StreamOptions,
): Promise<{ udp: UdpTransport; streams: StreamTransport }> {
  for (let attempt = 1; ; attempt++) {
    const streams = await StreamTransport.bind({ host, port }, streamOptions)
    try {
      return { udp: await UdpTransport.bind({ host, port: streams.port }, streamOptions.sockets), streams }
    } catch (error) {
      await streams.close()
      if (port !== 0 || attempt === BIND_TRIES) throw error
    }
  }
}
