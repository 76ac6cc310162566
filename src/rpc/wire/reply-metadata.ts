/**
 * Encodes and decodes the body of a reply metadata frame. Reply metadata travels beside a result, in the way that
 * headers travel beside the arguments, and has the same limits. Decoding never throws.
 */
import { ByteReader, type ByteWriter, type Span } from './bytes.ts'
import { HEADER_COUNT_MAX, HEADERS_BYTES_MAX } from './envelope.ts'

/** The names and values that a handler has attached to its reply, in order. A name can occur more than once. */
export type ReplyMetadata = readonly (readonly [name: string, value: string])[]

/** Whether the entries are within the limits of a frame. */
export function fitsInFrame(entries: ReplyMetadata): boolean {
  let bytes = 0
  for (const [name, value] of entries) bytes += 4 + Buffer.byteLength(name) + Buffer.byteLength(value)
  return entries.length <= HEADER_COUNT_MAX && bytes <= HEADERS_BYTES_MAX
}

export function encodeReplyMetadata(writer: ByteWriter, entries: ReplyMetadata): void {
  writer.u8(entries.length)
  for (const [name, value] of entries) {
    writer.text(name)
    writer.text(value)
  }
}

export function decodeReplyMetadata(body: Span): ReplyMetadata | undefined {
  const reader = new ByteReader(body)
  const count = reader.u8()
  if (count > HEADER_COUNT_MAX || body.end - reader.at > HEADERS_BYTES_MAX) return undefined
  const readEntry = () => [reader.text(HEADERS_BYTES_MAX), reader.text(HEADERS_BYTES_MAX)] as const
  const entries = Array.from({ length: count }, readEntry)
  return reader.failed ? undefined : entries
}
