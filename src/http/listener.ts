/** Adapts the gateway to the request listener of `node:http`, which is also the signature of Express middleware. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { type FastifyReply, replyThroughFastify } from './fastify.js'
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
  return (request, response, next) => {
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
    if ('hijack' in response) return replyThroughFastify(response as unknown as FastifyReply, replied, inbound)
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
