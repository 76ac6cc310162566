/** What a result or a stream looks like over HTTP, whichever server sends it. */
import { setTimeout as pause } from 'node:timers/promises'
import { isUint8Array } from 'node:util/types'
import { systemClock } from '../base/clock.js'
import { within } from '../base/promises.js'
import type { Problem } from './problem.js'
import type { Route } from './routes.js'
import { toJson } from './values.js'

export interface Reply {
  readonly status: number
  readonly headers: Record<string, string>
  readonly body?: string | Uint8Array | undefined
  /** In place of `body`. If it throws, the connection must break, so that no client takes a part for the whole. */
  readonly chunks?: AsyncGenerator<string | Uint8Array, void>
  /** Ends `chunks` and their call at once, even while an item is awaited. */
  readonly cancel?: () => void
}

export const EVENTS = 'text/event-stream'
export const LINES = 'application/x-ndjson'
export const BYTES = 'application/octet-stream'

/** How long the head waits for the first item, so that an early failure gets its own status. After that it says 200. */
const HEAD_MS = 1_000
/** Proxies close connections that are silent for longer. */
const KEEP_ALIVE_MS = 15_000
/** Time for the last line to leave before the connection breaks, which drops unsent bytes. */
const FLUSH_MS = 20
const UNBUFFERED = { 'cache-control': 'no-cache, no-transform', 'x-accel-buffering': 'no' }

export function replyOf({ status, type }: Route, result: unknown): Reply {
  if (result === undefined) return { status: status ?? 204, headers: {} }
  if (isUint8Array(result) || (type !== undefined && typeof result === 'string'))
    return { status: status ?? 200, headers: rawHeaders(type ?? BYTES), body: result }
  return { status: status ?? 200, headers: { 'content-type': 'application/json' }, body: toJson(result) }
}

function rawHeaders(type: string): Record<string, string> {
  return { 'content-type': type, 'x-content-type-options': 'nosniff' }
}

type Items = AsyncGenerator<unknown, void, undefined>
type Explain = (error: unknown) => Problem

/** Rejects if the stream fails before its answer has begun. */
export async function streamReplyOf(route: Route, items: Items, accept: string, explain: Explain): Promise<Reply> {
  const next = items.next()
  const wanted = wantedOf(accept)
  const isKnown = wanted !== undefined || route.isRaw !== undefined
  const first = await (isKnown ? within(next, HEAD_MS, systemClock) : next)
  const isRaw = wanted === undefined && (route.isRaw ?? isUint8Array(first?.value))
  const type = wanted ?? (isRaw ? (route.type ?? BYTES) : LINES)
  const isEvents = wanted === EVENTS
  const encode = (item: unknown): string | Uint8Array => {
    if (isRaw && (isUint8Array(item) || typeof item === 'string')) return item
    return isEvents ? `data: ${toJson(item)}\n\n` : `${toJson(item)}\n`
  }
  async function* chunks(): AsyncGenerator<string | Uint8Array, void> {
    try {
      if (isEvents && first === undefined) yield ':\n\n' // some servers hold the head back until the first chunk
      for (let step = await next; !step.done; step = await items.next()) yield encode(step.value)
      if (isEvents) yield 'event: end\ndata:\n\n'
    } catch (error) {
      const problem = explain(error)
      if (!isRaw) yield isEvents ? `event: error\ndata: ${problem.json}\n\n` : `{"error":${problem.json}}\n`
      if (isEvents) return
      await pause(FLUSH_MS)
      throw problem
    } finally {
      cancel()
    }
  }
  const cancel = (): void => void items.return()
  const headers = { ...rawHeaders(type), ...UNBUFFERED, vary: 'accept' }
  return { status: route.status ?? 200, headers, chunks: isEvents ? keptAlive(chunks()) : chunks(), cancel }
}

/** Adds a comment whenever the events pause. */
async function* keptAlive<Chunk>(events: AsyncGenerator<Chunk, void>): AsyncGenerator<Chunk | string, void> {
  for (;;) {
    const next = events.next()
    let hasCome = false
    let wake = (): void => {}
    const come = (): void => {
      hasCome = true
      wake()
    }
    // Only once: waiting on `next` again after each comment would pile up callbacks for as long as the stream is quiet.
    next.then(come, come)
    while (!hasCome) {
      await within(new Promise<void>((resolve) => (wake = resolve)), KEEP_ALIVE_MS, systemClock)
      if (!hasCome) yield ':\n\n'
    }
    const step = await next
    if (step.done) return
    yield step.value
  }
}

/** Of the types for events and lines, the one that `Accept` prefers; `undefined` if it names none of them. */
function wantedOf(accept: string): string | undefined {
  const named = accept.toLowerCase().matchAll(/(text\/event-stream|application\/(?:x-ndjson|jsonl))\b([^,]*)/g)
  const rated = [...named].map(([, type, rest = '']) => ({ type, q: Number(/q=([\d.]+)/.exec(rest)?.[1] ?? 1) }))
  return rated.filter(({ q }) => q > 0).sort((a, b) => b.q - a.q)[0]?.type
}
