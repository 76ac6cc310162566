/** Encodes the stream of a call as an HTTP reply, independently of the server that sends it. */
import { setTimeout as sleep } from 'node:timers/promises'
import { isUint8Array } from 'node:util/types'
import { systemClock } from '../base/clock.js'
import { within } from '../base/promises.js'
import type { Problem } from './problem.js'
import { BYTES, type Reply, rawHeaders } from './replies.js'
import type { Route } from './routes.js'
import { toJson } from './values.js'

export const EVENTS = 'text/event-stream'
export const LINES = 'application/x-ndjson'

/**
 * How long the response headers wait for the first item, so that an early failure gets its own status. After that time,
 * the success status is sent.
 */
const FIRST_ITEM_WAIT_MS = 1_000
/** Proxies close connections that stay idle for much longer than this. */
const KEEP_ALIVE_MS = 15_000
/** Time for the last line to be sent before the connection is aborted, which discards unsent bytes. */
const FLUSH_MS = 20
const UNBUFFERED = { 'cache-control': 'no-cache, no-transform', 'x-accel-buffering': 'no' }

type Items = AsyncGenerator<unknown, void, undefined>
type ToProblem = (error: unknown) => Problem

/** Rejects if the stream fails before the response headers are due. */
export async function streamReplyOf(route: Route, items: Items, accept: string, toProblem: ToProblem): Promise<Reply> {
  const next = items.next()
  const preferred = preferredStreamType(accept)
  const isKnown = preferred !== undefined || route.isRaw !== undefined
  const first = await (isKnown ? within(next, FIRST_ITEM_WAIT_MS, systemClock) : next)
  const isRaw = preferred === undefined && (route.isRaw ?? isUint8Array(first?.value))
  const type = preferred ?? (isRaw ? (route.type ?? BYTES) : LINES)
  const isEvents = preferred === EVENTS
  const encode = (item: unknown): string | Uint8Array => {
    if (isRaw && (isUint8Array(item) || typeof item === 'string')) return item
    return isEvents ? `data: ${toJson(item)}\n\n` : `${toJson(item)}\n`
  }
  async function* chunks(): AsyncGenerator<string | Uint8Array, void> {
    try {
      if (isEvents && first === undefined) yield ':\n\n' // some servers send the headers only with the first chunk
      for (let step = await next; !step.done; step = await items.next()) yield encode(step.value)
      if (isEvents) yield 'event: end\ndata:\n\n'
    } catch (error) {
      const problem = toProblem(error)
      if (!isRaw) yield isEvents ? `event: error\ndata: ${problem.json}\n\n` : `{"error":${problem.json}}\n`
      if (isEvents) return
      await sleep(FLUSH_MS)
      throw problem
    } finally {
      cancel()
    }
  }
  const cancel = (): void => void items.return()
  const headers = { ...rawHeaders(type), ...UNBUFFERED, vary: 'accept' }
  return { status: route.status ?? 200, headers, chunks: isEvents ? withKeepAlives(chunks()) : chunks(), cancel }
}

/** Inserts a server-sent comment as a keep-alive whenever no event has arrived for a while. */
async function* withKeepAlives<Chunk>(events: AsyncGenerator<Chunk, void>): AsyncGenerator<Chunk | string, void> {
  for (;;) {
    const next = events.next()
    let hasSettled = false
    let wake = (): void => {}
    const handleSettled = (): void => {
      hasSettled = true
      wake()
    }
    // Subscribes only once. Awaiting `next` again after each keep-alive would accumulate callbacks for as long as the
    // stream is idle.
    next.then(handleSettled, handleSettled)
    while (!hasSettled) {
      await within(new Promise<void>((resolve) => (wake = resolve)), KEEP_ALIVE_MS, systemClock)
      if (!hasSettled) yield ':\n\n'
    }
    const step = await next
    if (step.done) return
    yield step.value
  }
}

/**
 * Returns the media type for server-sent events or JSON lines that the `Accept` header prefers, or `undefined` if it
 * lists neither.
 */
function preferredStreamType(accept: string): string | undefined {
  const named = accept.toLowerCase().matchAll(/(text\/event-stream|application\/(?:x-ndjson|jsonl))\b([^,]*)/g)
  const rated = [...named].map(([, type, rest = '']) => ({ type, q: Number(/q=([\d.]+)/.exec(rest)?.[1] ?? 1) }))
  return rated.filter(({ q }) => q > 0).sort((a, b) => b.q - a.q)[0]?.type
}
