/**
 * Finds the other servers of a web application that listens on several addresses. For `localhost`, Fastify starts one
 * server for 127.0.0.1 and one for ::1, but exposes only one of them as `app.server`. A sibling has the same port and
 * the same request handler, and is found when a client uses it.
 */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { Server, Socket } from 'node:net'

/**
 * The first channel reports every accepted connection. The second reports HTTP/1 requests, including those on
 * connections that were accepted earlier. Both are published before the request reaches a listener.
 */
const CHANNELS = ['net.server.socket', 'http.server.request.start']

interface ChannelMessage {
  readonly server?: Server
  readonly socket?: Socket & { readonly server?: Server }
}

/** Calls `onSibling` once for each sibling, with the connection that revealed it. Returns a function that stops. */
export function watchSiblingServers(main: Server, onSibling: (server: Server, socket: Socket) => void): () => void {
  const checked = new WeakSet<Server>([main])
  let port = portOf(main) // remembered, because a closed server has no address
  const handleListening = (): void => {
    port = portOf(main)
  }
  const handleMessage = (message: unknown): void => {
    const { socket, server = socket?.server } = message as ChannelMessage
    if (socket === undefined || server === undefined || checked.has(server)) return
    checked.add(server)
    const handlers = main.listeners('request')
    const isSibling = portOf(server) === port && server.listeners('request').some((each) => handlers.includes(each))
    if (port !== undefined && isSibling) onSibling(server, socket)
  }
  main.on('listening', handleListening)
  for (const channel of CHANNELS) subscribe(channel, handleMessage)
  return () => {
    main.off('listening', handleListening)
    for (const channel of CHANNELS) unsubscribe(channel, handleMessage)
  }
}

function portOf(server: Server): number | undefined {
  const address = server.address()
  return typeof address === 'object' ? address?.port : undefined
}
