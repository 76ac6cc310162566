/** Adapts the gateway to servers that use the Fetch API, such as Hono and Next.js. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { Readable } from 'node:stream'
import { unpooled } from '../../base/owned-bytes.ts'
import { bodyLost } from '../input/body-bytes.ts'
import type { Reply } from '../responses/replies.ts'
import type { Inbound, RequestHandler } from './inbound.ts'
import { abortResponse } from './node-response.ts'

/** What Hono's Node.js server passes along with a request. Other servers pass something else, or nothing. */
export interface NodeBindings {
  readonly incoming?: IncomingMessage
  readonly outgoing?: ServerResponse
}

const BODY_USED =
  'the request body was read before it reached the gateway; read request.clone() in middleware, or in Hono use gateway.hono and the methods of c.req'

export function fetchOf(handle: RequestHandler): (request: Request) => Promise<Response> {
  return async (request, env?: NodeBindings) =>
    responseOf((await handle(inboundOfRequest(request, undefined, env), false)) as Reply, request, env)
}

export function inboundOfRequest(request: Request, context: unknown, env?: NodeBindings): Inbound {
  const { method, url, signal } = request
  const header = (name: string): string | undefined =>
    request.headers.get(name) ?? (name === 'host' ? new URL(url).host : undefined)
  const body = (): Readable | undefined => {
    if (request.bodyUsed) throw new Error(BODY_USED)
    const length = lengthToVerify(request, env?.incoming)
    if (request.body === null) return undefined
    // An error must not end the process if it comes while the body is not being read.
    const stream = Readable.fromWeb(request.body).on('error', () => {})
    return length === undefined ? stream : Readable.from(verified(stream, length)).on('error', () => {})
  }
  return { method, url, base: '', signal, incoming: undefined, context, header, request: () => request, body }
}

/**
 * Returns the declared length of a body that middleware may have read from `incoming`. Pausing `incoming` instead would
 * stall middleware that reads the `Request`.
 */
function lengthToVerify(request: Request, incoming: IncomingMessage | undefined): number | undefined {
  const length = incoming?.headers?.['content-length']
  if (incoming === undefined || length === undefined || 'rawBody' in incoming) return undefined
  if (incoming.readableFlowing === null && !incoming.readableDidRead && !incoming.readableEncoding) return undefined
  // Only the server's own `Request` refers to `incoming`. One that middleware has created can have a different body.
  const isOriginal = Object.getOwnPropertySymbols(request).some((key) => Reflect.get(request, key) === incoming)
  return isOriginal ? Number(length) : undefined
}

async function* verified(body: Readable, length: number): AsyncGenerator<Buffer> {
  let size = 0
  for await (const chunk of body) {
    size += chunk.length
    yield chunk
  }
  const fix = 'read c.req.raw.clone() in middleware instead of c.env.incoming'
  if (size !== length) throw bodyLost(`the request body has ${length} bytes, but ${size} reached the gateway; ${fix}`)
}

/** Hono's server closes the connection after a failed stream, which in HTTP/1.0 looks like a complete response. */
function resetHttp10(env: NodeBindings | undefined, error: Error): void {
  // Until the headers are sent, middleware that reads the response can still answer with an error.
  if (env?.incoming?.httpVersion === '1.0' && env.outgoing?.headersSent)
    abortResponse(env.incoming, env.outgoing, error)
}

export function responseOf(reply: Reply | Response, { method }: Request, env?: NodeBindings): Response {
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
    const step = await chunks.next().catch((error: Error) => {
      resetHttp10(env, error)
      throw error
    })
    if (step.done) controller.close()
    // A server keeps the latest chunk for as long as the stream is idle.
    else controller.enqueue(typeof step.value === 'string' ? unpooled(Buffer.from(step.value)) : step.value)
  }
  const start = (controller: ReadableStreamDefaultController): void =>
    expired?.addEventListener('abort', () => {
      resetHttp10(env, expired.reason)
      controller.error(expired.reason)
      cancel?.()
    })
  const stream = new ReadableStream({ start, pull, cancel: () => cancel?.() }, { highWaterMark: 0 })
  return new Response(stream, { status, headers })
}
