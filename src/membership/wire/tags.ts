/**
 * Encodes a member's tags into its meta as Serf does, so that Serf agents and shoal nodes see each other's tags: `ff`,
 * then a MessagePack map of text to text.
 */
import { ByteCache } from '../../base/byte-cache.ts'
import { tryUtf8Decode } from '../../base/bytes.ts'
import { ShoalError } from '../../base/errors.ts'
import { MsgpackReader } from './msgpack-reader.ts'
import { MsgpackWriter } from './msgpack-writer.ts'

/** The tag by which shoal nodes recognise each other. It changes with every start. */
export const TAG_BOOT_ID = '_b'
/** The tag with the `host:port` for calls. */
export const TAG_RPC_ADDRESS = '_rpc'
/** The tag with the zone of a node. */
export const TAG_ZONE = '_z'
/** The size limit for our own metadata. Other members may send more. */
export const META_BYTES_MAX = 512

const TAG_MAGIC = 0xff
/** Limits for reading: more than the meta in a packet can hold. */
const TAGS_MAX = 65_536
const TEXT_BYTES_MAX = 65_536

const writer = new MsgpackWriter()
/** Parsed tags are cached, because the same metadata arrives with every push/pull. */
const known = new ByteCache<Tags>(4_096, parseTags)

type Tags = Readonly<Record<string, string>>

/** Sorts the keys, so that equal tags give equal bytes. Throws TOO_LARGE above 512 bytes. */
export function encodeTags(tags: Tags): Uint8Array {
  const entries = Object.entries(tags).sort(([a], [b]) => (a < b ? -1 : 1))
  writer.begin(TAG_MAGIC)
  writer.mapHead(entries.length)
  for (const [key, value] of entries) {
    writer.text(key)
    writer.text(value)
  }
  const meta = writer.finish()
  if (meta.length <= META_BYTES_MAX) return meta
  throw new ShoalError('TOO_LARGE', `the tags take ${meta.length} bytes; the limit is ${META_BYTES_MAX}`)
}

/**
 * Returns the tags of any member. The object is frozen and has no prototype, so that no key clashes with an `Object`
 * method. Metadata in plain text is the role of an old Serf agent. Anything else, including malformed tags, yields no
 * tags.
 */
export function decodeTags(meta: Uint8Array): Tags {
  return meta.length > META_BYTES_MAX ? parseTags(meta) : known.get(meta)
}

function parseTags(meta: Uint8Array): Tags {
  return Object.freeze(meta.length > 0 && meta[0] !== TAG_MAGIC ? roleOf(meta) : tagsOf(meta))
}

function tagsOf(meta: Uint8Array): Record<string, string> {
  if (meta.length === 0) return noTags()
  const tags = noTags()
  const reader = new MsgpackReader()
  reader.open(meta, 1, 2 * TAGS_MAX)
  for (const [key, value] of reader.openEntries()) tags[key] = reader.text(value, TEXT_BYTES_MAX)
  return reader.error() === undefined ? tags : noTags()
}

function roleOf(meta: Uint8Array): Record<string, string> {
  const role = tryUtf8Decode(meta)
  const tags = noTags()
  if (role !== undefined) tags['role'] = role
  return tags
}

function noTags(): Record<string, string> {
  return Object.create(null) as Record<string, string>
}

/** Returns the boot id in a member's metadata, or undefined if the member does not run shoal. */
export function bootIdOf(meta: Uint8Array): string | undefined {
  return decodeTags(meta)[TAG_BOOT_ID]
}
