/** Converts members to the format of the npm package `swim`, and stores that package's `meta` in a tag. */
import { ShoalError, tryOrUndefined } from '../base/errors.ts'
import type { Member } from '../membership/index.ts'

// A type alias rather than an interface, so that users' declaration files can inline it: `shoal/swim` does not export
// it.
/** A member of the cluster. */
export type SwimMember<Meta = unknown> = {
  readonly meta: Meta
  /** The member's `local.host` option. */
  readonly host: string
  /** 0 is alive, 1 is suspect, and 2 is faulty (dead or left). */
  readonly state: 0 | 1 | 2
  readonly incarnation: number
}

type MemberView = Pick<Member, 'name' | 'tags' | 'state' | 'incarnation'>

const STATES = { alive: 0, suspect: 1, dead: 2, left: 2 } as const
const TAG_META = 'meta'
/** The tag limit of 512 bytes, minus the space that the boot id needs. */
const META_BYTES_MAX = 478

/** Encodes metadata as tags. Throws TOO_LARGE if it does not fit. */
export function tagsOf(meta: unknown): Record<string, string> {
  const text = JSON.stringify(meta) as string | undefined
  if (text === undefined) return {}
  const bytes = Buffer.byteLength(text)
  if (bytes <= META_BYTES_MAX) return { [TAG_META]: text }
  const advice = 'keep only what other nodes need in order to request the rest from this process'
  throw new ShoalError('TOO_LARGE', `meta has ${bytes} bytes as JSON; the limit is ${META_BYTES_MAX}: ${advice}`)
}

export function dataOf<Meta>({ name, tags, state, incarnation }: MemberView): SwimMember<Meta> {
  return { meta: metaOf(tags[TAG_META]) as Meta, host: name, state: STATES[state], incarnation }
}

/** Returns a checksum that is equal on all nodes with the same member list. */
export function checksumOf(members: readonly SwimMember[]): string {
  const lines = members.map(({ host, state, incarnation }) => `${host} ${state} ${incarnation}`)
  let hash = 0xcbf29ce484222325n // FNV-1a
  for (const byte of Buffer.from(lines.sort().join('\n'))) {
    hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n)
  }
  return hash.toString()
}

/** Returns undefined if the tag is missing or is not JSON, as on a node that runs another program. */
function metaOf(text: string | undefined): unknown {
  return text === undefined ? undefined : tryOrUndefined(() => JSON.parse(text))
}
