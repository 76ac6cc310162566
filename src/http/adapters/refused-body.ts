/** Reads the rest of a request body that middleware, such as a size limiter, has refused with its own response. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Readable, Writable } from 'node:stream'

const DISCARDED_BYTES_MAX = 16 * 1_048_576

/**
 * A paused body would block the next request on its connection, and a client that reads only after it has sent
 * everything. Observers receive the rest, because an audit needs it. Other observers expect no chunk after the
 * response, and must not crash the process. `payload` is the request, or the stream with which a hook has replaced it.
 */
export function discardRefusedBody(incoming: IncomingMessage, payload: Readable, response: ServerResponse): void {
  const { socket } = incoming
  ignoreFurtherResponses(response)
  for (const body of new Set([incoming, payload])) {
    ignoreFinishedObservers(body)
    onDiscardLimit(body, () => {
      socket.destroy()
      body.destroy() // A decompressor would continue with its buffered input.
    })
    body.on('pause', () => body.resume())
    process.nextTick(() => body.resume())
  }
}

/** Calls `stop` if too many bytes arrive that no handler reads. */
export function onDiscardLimit(body: Readable, stop: () => void): void {
  let bytes = 0
  // The counter goes first, because a listener that throws keeps the chunk from later listeners.
  body.prependListener('data', ({ length = 0 }) => {
    bytes += length
    if (bytes > DISCARDED_BYTES_MAX) stop()
  })
  body.on('data', () => {}) // Unlike `prependListener`, `on` makes the stream emit `data`.
}

/** A limiter can respond again to each chunk. Node.js would then throw, emit an error or reset an HTTP/2 stream. */
function ignoreFurtherResponses(response: ServerResponse): void {
  for (const name of ['writeHead', 'setHeader', 'setHeaders', 'appendHeader', 'removeHeader'] as const)
    response[name] = () => response
  const { write } = response
  response.write = (...args: unknown[]) => !response.writableEnded && Reflect.apply(write, response, args)
  response.on('error', () => {})
}

/** An observer may have closed its file or finalized its hash when the response finished. */
function ignoreFinishedObservers(body: Readable): void {
  const { emit } = body
  body.emit = (event: string | symbol, ...args: unknown[]) => {
    if (event !== 'data') return emit.call(body, event, ...args)
    // No public API lists the destinations of pipes. Version 3 of readable-stream stores a single one without an array.
    const pipes = (body as { _readableState?: { pipes?: Writable[] } })._readableState?.pipes ?? []
    for (const destination of [pipes].flat()) if (destination.writableEnded) body.unpipe(destination)
    try {
      return emit.call(body, event, ...args)
    } catch {
      return true
    }
  }
}
