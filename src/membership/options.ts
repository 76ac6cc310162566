/** The option and result types of `Membership`, and the validation that does not need a socket. */
import { invalidOption } from '../base/errors.ts'
import type { PayloadHandler } from '../base/gossip-payload.ts'
import { NAME_BYTES_MAX } from '../base/names.ts'
import type { Runtime } from '../base/runtime.ts'
import type { AdmissionHooks } from './admission/hooks.ts'
import type { DelegateProtocol, Profile, SwimConfig } from './core/config.ts'
import type { JoinResult, MemberEvent, Notice } from './core/effects.ts'
import type { SwimStats } from './core/swim-contract.ts'
import type { GossipKey } from './net/keyring.ts'
import type { PacketStats } from './net/udp-transport.ts'
import type { Resolver } from './seeds/resolver.ts'
import type { Seeds } from './seeds/seed.ts'

export interface MembershipOptions extends AdmissionHooks {
  /** Nodes with different cluster names never merge. At most 255 bytes; `''` for none. It is memberlist's label. */
  readonly cluster: string
  /** Unique in the cluster, 1 to 255 bytes. */
  readonly name: string
  /**
   * `host:port` for UDP and TCP. Port 0 takes a free one, and a range such as `0.0.0.0:7946-7961` takes its lowest free
   * port. Default `0.0.0.0:7946`.
   */
  readonly bind?: string
  /**
   * The `host` or `host:port` that other nodes connect to. Default: the bound address, or this machine's own if a
   * wildcard is bound.
   */
  readonly advertise?: string | undefined
  /** The nodes through which to join. Host names are resolved again for each attempt. */
  readonly seeds?: Seeds
  /** The ms between two calls of a seed function or the Kubernetes API in a healthy cluster. Default 60,000. */
  readonly seedInterval?: number
  /** The option of `createNode` with this name. */
  readonly readyAloneAfter?: number
  /** Resolves the host names of seeds. Default: the system's resolver. */
  readonly resolver?: Resolver
  /**
   * Path of a file that stores the live members, so that this node can rejoin after a restart without its seeds. The
   * directory must exist. Leaving keeps the file. Give each node its own file: if nodes share one, the last writer
   * wins.
   */
  readonly snapshot?: string
  /** Timing for the kind of network, as in memberlist. Default `lan`. */
  readonly profile?: Profile
  /** The application protocol that this node declares: `'serf'` to join Serf agents. Default `'plain'`. */
  readonly delegateProtocol?: DelegateProtocol
  /** Overrides individual values of the profile. */
  readonly tuning?: Partial<SwimConfig>
  /** Visible to all members as `member.tags`. The total size is limited to 512 bytes. */
  readonly tags?: Readonly<Record<string, string>>
  /**
   * Encrypts gossip over UDP and TCP with AES-GCM. The first key encrypts, all keys decrypt. A key has 16, 24 or 32
   * bytes, raw or in base64 as `serf keygen` prints it. Default: plaintext. Every holder of a key is fully trusted.
   * This protects gossip only; in `createNode` the same option protects calls too.
   */
  readonly keys?: readonly GossipKey[] | undefined
  /**
   * Only accepts packets, streams and members from these CIDR blocks, such as `10.0.0.0/8`; others are dropped and
   * counted. This node's own address need not be listed. Default: all addresses.
   */
  readonly allow?: readonly string[]
  /**
   * Compresses push/pulls and large packets with LZW, as memberlist does, if that makes them smaller. Default false.
   */
  readonly compress?: boolean
  /** Handles the messages and state that an application sends along with gossip. */
  readonly payload?: PayloadHandler
  /** Replaces the system's clock, random numbers and sockets. */
  readonly runtime?: Runtime
  /** Called when a member joins, changes, leaves or dies. */
  readonly onEvent?: (event: MemberEvent) => void
  /** Called for problems that do not stop this node. */
  readonly onNotice?: (notice: Notice) => void
}

export interface MembershipStats extends SwimStats, PacketStats {
  /** The last result of each seed, at most 64. No `error` means that the seed answered or is a live member. */
  readonly seeds: readonly JoinResult[]
  readonly lagMs: number
  readonly streamsRefused: number
  /** Failed writes of the snapshot file. */
  readonly snapshotErrors: number
  /** Exceptions thrown by `onEvent` and `onNotice`. */
  readonly listenerErrors: number
}

/** Throws INVALID_OPTION if the name is empty or too long. */
export function assertName(name: string): void {
  const bytes = Buffer.byteLength(name)
  if (bytes >= 1 && bytes <= NAME_BYTES_MAX) return
  throw invalidOption(`name '${name}' has ${bytes} bytes, it must have 1 to ${NAME_BYTES_MAX}`)
}
