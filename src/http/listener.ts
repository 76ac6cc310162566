/** Adapts the gateway to the request listener of `node:http`, which is also the signature of Express middleware. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { type FastifyReply, ignoreEmptyRepliesUntil, replyThroughFastify } from './fastify.js'
import type { RequestHandler } from './inbound.js'
import { discardBodyAfter, inboundOf } from './node-request.js'
import { abortResponse, replyOfResponse, send } from './node-response.js'
import type { Reply } from './replies.js'

export type Listener = (
  request: IncomingMessage | { readonly raw: IncomingMessage },
  response: ServerResponse | { readonly raw: ServerResponse; hijack(): unknown; getHeaders(): object },
  next?: () => void,
) => void

export function listenerOf(handle: RequestHandler): Listener {
  return (request, given, next) => {
    const incoming = 'raw' in request ? request.raw : request
    const { baseUrl = '' } = request as { baseUrl?: string }
    const inbound = inboundOf(incoming, request, baseUrl, incoming.url ?? '/')
    // Middleware with a `data` listener has started the body stream. Its chunks would be lost while `headers` runs.
    const isFlowing = incoming.readableFlowing === true && !incoming.readableDidRead
    if (isFlowing) incoming.pause()
    const replied = handle(inbound, next !== undefined)
    if (replied === undefined) {
      if (isFlowing) incoming.resume()
      return next?.()
    }
    const fastifyReply = 'hijack' in given ? (given as unknown as FastifyReply) : undefined
    if (fastifyReply !== undefined && !fastifyReply.sent)
      return replyThroughFastify(fastifyReply, ignoreEmptyRepliesUntil(fastifyReply, replied), inbound)
    const response = 'hijack' in given ? responseOfHijacked(given) : given
    const abort = (error: unknown): void => abortResponse(incoming, response, error as Error)
    const write = (reply: Reply | Response): void => {
      try {
        if ('arrayBuffer' in reply) return void replyOfResponse(reply).then(write, abort)
        discardBodyAfter(response, incoming)
        send(response, reply, inbound)?.catch(abort)
      } catch (error) {
        abort(error)
      }
    }
    replied.then(write, abort)
  }
}

/** Fastify sends nothing after `reply.hijack()`, so the headers that its hooks have set are copied to the response. */
function responseOfHijacked(reply: { readonly raw: ServerResponse; getHeaders(): object }): ServerResponse {
  if (!reply.raw.headersSent)
    for (const [name, value] of Object.entries(reply.getHeaders())) reply.raw.setHeader(name, value)
  return reply.raw
}
