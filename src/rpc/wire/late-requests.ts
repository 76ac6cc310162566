/**
 * Skips requests that were cancelled while they waited unread, because this process was stalled or overloaded. Their
 * cancel frames follow in the same input, so the input is scanned and those requests are voided before the first
 * request runs. The callee cannot know how long a request has waited in the socket buffer, so it relies on the caller's
 * cancel frame.
 */
import { readU32, type Span } from './bytes.ts'
import { voidRequest } from './envelope.ts'
import { FrameKind, HEAD_BYTES, LENGTH_BYTES, MORE_FLAG, PREAMBLE_BYTES } from './frame.ts'

/** Input that is read after a longer gap than this may have waited in the socket buffer. */
export const PAUSE_MS = 50
/** Bounds the work of one scan, because a caller could send nothing but cancel frames. */
const CANCELS_MAX = 4_096

/** Voids the requests whose cancel frame is also in the span. The span must start at a frame boundary. */
export function voidCancelled(span: Span): void {
  const { bytes, start, end } = span
  // Usually a single request arrives after an idle period, and a single frame needs no scan.
  if (nextFrameAt(bytes, start, end) === end) return
  const cancelled = cancelledIn(span)
  if (cancelled.size === 0) return
  for (let at = start; at < end; at = nextFrameAt(bytes, at, end)) {
    const kind = bytes[at + LENGTH_BYTES]
    // The last fragment of a large request looks like a whole request, but has no header to change.
    if (kind === (FrameKind.request | MORE_FLAG)) cancelled.delete(idOf(bytes, at))
    else if (kind === FrameKind.request && cancelled.has(idOf(bytes, at))) voidRequest(bytes, at + PREAMBLE_BYTES)
  }
}

function cancelledIn({ bytes, start, end }: Span): Set<number> {
  const ids = new Set<number>()
  for (let at = start; at < end && ids.size < CANCELS_MAX; at = nextFrameAt(bytes, at, end))
    if (bytes[at + LENGTH_BYTES] === FrameKind.cancel) ids.add(idOf(bytes, at))
  return ids
}

function idOf(bytes: Uint8Array, at: number): number {
  return readU32(bytes, at + LENGTH_BYTES + 1)
}

/** Where the frame after the one at `at` starts; `end` if that one is incomplete or invalid. */
function nextFrameAt(bytes: Uint8Array, at: number, end: number): number {
  const announced = readU32(bytes, at)
  const next = at + LENGTH_BYTES + announced
  return announced < HEAD_BYTES || next > end ? end : next
}
