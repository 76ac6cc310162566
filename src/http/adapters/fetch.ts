/** Adapts the gateway to servers that use the Fetch API, such as Hono and Next.js. */
import { Readable } from 'node:stream'
import type { Reply } from '../responses/replies.js'
import type { Inbound, RequestHandler } from './inbound.js'

const BODY_USED =
  'the request body was read before it reached the gateway; read request.clone() in middleware, or in Hono use gateway.hono and the methods of c.req'

export function fetchOf(handle: RequestHandler): (request: Request) => Promise<Response> {
  return async (request) => responseOf((await handle(inboundOfRequest(request, undefined), false)) as Reply, request)
}

export function inboundOfRequest(request: Request, context: unknown): Inbound {
  const { method, url, signal } = request
  const header = (name: string): string | undefined =>
    request.headers.get(name) ?? (name === 'host' ? new URL(url).host : undefined)
  const body = (): Readable | undefined => {
    if (request.bodyUsed) throw new Error(BODY_USED)
    // An error must not end the process if it comes while the body is not being read.
    return request.body === null ? undefined : Readable.fromWeb(request.body).on('error', () => {})
  }
  return { method, url, base: '', signal, incoming: undefined, context, header, request: () => request, body }
}

export function responseOf(reply: Reply | Response, { method }: Request): Response {
  if ('arrayBuffer' in reply) return reply.clone()
  const { status, chunks, cancel, expired } = reply
  const headers = new Headers(reply.headers)
  for (const cookie of reply.cookies ?? []) headers.append('set-cookie', cookie)
  if (reply.body !== undefined) headers.set('content-length', String(Buffer.byteLength(reply.body)))
  if (method === 'HEAD') {
    cancel?.()
    return new Response(null, { status, headers })
  }
  if (chunks === undefined) return new Response(reply.body, { status, headers })
  const pull = async (controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
    const step = await chunks.next()
    if (step.done) controller.close()
    else controller.enqueue(typeof step.value === 'string' ? Buffer.from(step.value) : step.value)
  }
  const start = (controller: ReadableStreamDefaultController): void =>
    expired?.addEventListener('abort', () => {
      controller.error(expired.reason)
      cancel?.()
    })
  const stream = new ReadableStream({ start, pull, cancel: () => cancel?.() }, { highWaterMark: 0 })
  return new Response(stream, { status, headers })
}
