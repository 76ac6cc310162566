/**
 * Generates packets that no correct node sends: well-formed but false claims about members, incarnations and services,
 * and corrupted bytes. A node that receives them must keep running, keep its memory bounds, and keep listing itself as
 * alive.
 */

import type { MemberSeen } from '../../../harness/sim/observation.ts'
import { EMPTY_BYTES } from '../../../src/base/bytes.ts'
import { type Random, randomInt } from '../../../src/base/random.ts'
import { INCARNATION_MAX } from '../../../src/membership/state/precedence.ts'
import { encodeCompound } from '../../../src/membership/wire/compound.ts'
import { encodeMessage } from '../../../src/membership/wire/encode.ts'
import { type Alive, MESSAGE_TYPE } from '../../../src/membership/wire/messages.ts'
import { encodeMessage as encodeRegistryMessage } from '../../../src/registry/records/codec.ts'
import { damaged, pick, randomBytes } from '../../support/network/hostile-bytes.ts'

/** The number of forged names, which is far more than fit into a member table of `FORGED_MEMBERS_MAX`. */
const NAMES = 500
export const FORGED_MEMBERS_MAX = 32
export const FORGED_QUEUE_MAX = 64

export interface Forger {
  readonly random: Random
  /** The member list of a real node. Forgeries that are close to the truth reach the most code. */
  readonly members: readonly MemberSeen[]
}

export function forgedPacket(forger: Forger): Uint8Array {
  const { random } = forger
  const forgeries = Array.from({ length: 1 + randomInt(random, 5) }, () => forgedMessage(forger))
  const kind = random()
  if (kind < 0.1) return randomBytes(random, 600)
  if (kind < 0.3) return damaged(forgeries, random)
  return forgeries.length === 1 ? (forgeries[0] ?? EMPTY_BYTES) : encodeCompound(forgeries)
}

function forgedMessage(forger: Forger): Uint8Array {
  const { random, members } = forger
  const victim = members.length > 0 ? pick(members, random) : { name: 'nobody', boot: '', incarnation: 1 }
  const node = random() < 0.7 ? victim.name : `forged-${randomInt(random, NAMES)}`
  const incarnation = forgedIncarnation(victim.incarnation, random)
  const from = random() < 0.2 ? node : pick([...members, { name: 'forged-0' }], random).name
  const forgeries: (() => Uint8Array)[] = [
    () => encodeMessage({ type: 'alive', node, incarnation, ...forgedIdentity(random) }),
    () => encodeMessage({ type: 'suspect', node, incarnation, from }),
    () => encodeMessage({ type: 'dead', node, incarnation, from }),
    () => encodeMessage({ type: 'ack', seqNo: randomInt(random, 2_000), payload: EMPTY_BYTES }),
    () => encodeMessage({ type: 'ping', seqNo: randomInt(random, 2_000), node, source: undefined }),
    () => userMessage(victim, random),
  ]
  return pick(forgeries, random)()
}

/**
 * Returns an incarnation near the real one, far above it, or beyond the limit. The values just below the limit are
 * avoided, so that the victim can still refute.
 */
function forgedIncarnation(truth: number, random: Random): number {
  const kind = random()
  if (kind < 0.7) return Math.max(0, truth + randomInt(random, 5) - 2)
  if (kind < 0.8) return randomInt(random, 1_000)
  if (kind < 0.9) return INCARNATION_MAX + 1 + randomInt(random, 1_000)
  return truth + randomInt(random, INCARNATION_MAX - 1_000_000 - truth)
}

function forgedIdentity(random: Random): Pick<Alive, 'addr' | 'port' | 'meta' | 'vsn'> {
  const addr = Uint8Array.of(10, 0, 0, randomInt(random, 10))
  const meta = random() < 0.5 ? EMPTY_BYTES : randomBytes(random, 64)
  return { addr, port: 7_946, meta, vsn: Uint8Array.of(1, 5, 2, 0, 0, 0) }
}

/** Returns a registry message with a revision that nobody can fetch, or with a removal that the owner never sent. */
function userMessage({ name: node, boot: bootId }: Pick<MemberSeen, 'name' | 'boot'>, random: Random): Uint8Array {
  const rev = 1 + randomInt(random, 20)
  const payload =
    random() < 0.5
      ? encodeRegistryMessage({ kind: 'announce', node, bootId, rev })
      : encodeRegistryMessage({
          kind: 'change',
          node,
          bootId,
          base: 0,
          rev,
          records: [],
          removed: [{ service: 'service-1', rev }],
        })
  return Uint8Array.from([MESSAGE_TYPE.user, ...payload])
}
