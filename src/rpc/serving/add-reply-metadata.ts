/** Lets a handler attach metadata to its reply. The source of the call delivers the metadata to the caller. */
import { invalidInput } from '../../base/errors.ts'
import { checkValue, mustBe } from '../../base/options.ts'
import { nameOf } from '../api/call-request.ts'
import { HEADER_COUNT_MAX, HEADERS_BYTES_MAX } from '../wire/envelope.ts'
import { fitsInFrame, type ReplyMetadata } from '../wire/reply-metadata.ts'
import { activeCall } from './current-call.ts'

const isText = (value: unknown): boolean => typeof value === 'string' && !/\p{Surrogate}/u.test(value)
const isEntry = (entry: unknown): boolean => Array.isArray(entry) && entry.length === 2 && entry.every(isText)
const entriesRule = mustBe(
  "an array of pairs of well-formed strings, such as [['cache', 'hit']]",
  (value) => Array.isArray(value) && value.every(isEntry),
)

/**
 * Attaches names and values to the reply of the current call, without changing its result. A caller receives them with
 * the option `onReplyMetadata`, and other callers ignore them. Outside a handler, the function has no effect.
 * Metadata is not passed on from nested calls. Begin each name with the name of your library.
 *
 * @throws An error with the code INVALID_ARGUMENT if the reply would have more than 64 entries or 16 KiB of metadata, or
 * if the call's stream has already sent an item.
 */
export function addReplyMetadata(entries: ReplyMetadata): void {
  checkValue('entries', entries, entriesRule)
  const call = activeCall()
  if (call === undefined) return
  if (call.hasSentItem)
    throw invalidInput(
      `${nameOf(call)} has already sent an item; set reply metadata, such as HTTP headers, before the first item`,
    )
  const all = [...(call.replyMetadata ?? []), ...entries.map(([name, value]) => [name, value] as const)]
  if (!fitsInFrame(all))
    throw invalidInput(
      `a reply can have at most ${HEADER_COUNT_MAX} metadata entries, such as HTTP headers, with a total size of ` +
        `${HEADERS_BYTES_MAX} bytes; send larger data in the result of ${nameOf(call)}`,
    )
  call.replyMetadata = all
  if (!call.cast && !call.isAnswered) call.source.replyMetadataChanged?.(call, all)
}
