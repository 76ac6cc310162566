/**
 * Releases the clients of a Socket.IO server: all of them when its node shuts down, or one whose connection is of no
 * more use. It closes their transports and sends no Socket.IO disconnect packet, because a client that receives such a
 * packet does not reconnect.
 */
import { asError } from '../base/errors.ts'
import type { ShoalNode } from '../index.ts'

type Listener = (...args: unknown[]) => unknown

/** An Engine.IO connection. Unless `discard` is true, `close` first sends the buffered packets. */
interface Connection {
  close(discard?: boolean): void
}

interface Socket {
  readonly conn: Connection
  listeners(event: string): Listener[]
  removeAllListeners(event: string): unknown
  on(event: string, listener: Listener): unknown
  _onclose(reason: string): void
}

/** The members of a Socket.IO server that are used here. `io.close()` uses the same members. */
interface SocketIoServer {
  readonly _nsps: ReadonlyMap<string, { readonly sockets: ReadonlyMap<string, Socket> }>
  /** Undefined if the server was never attached to an HTTP server. */
  readonly engine?: {
    readonly clients: Readonly<Record<string, Connection>>
    on(event: 'connection', listener: (connection: Connection) => void): unknown
  }
}

/** How long a client has to fetch its buffered packets. Engine.IO would wait 30 s for a long-polling client. */
const CLOSE_TIMEOUT_MS = 1_000
/** How long a recovery waits for the `async` disconnect handlers of the socket that it replaces. */
const HANDLERS_TIMEOUT_MS = 1_000

const releasing = new WeakSet<SocketIoServer>()
const released = new WeakSet<SocketIoServer>()

/**
 * Whether the `disconnect` handlers of this server are being called. Their broadcasts skip the local clients, which are
 * all about to be released. Otherwise 1,000 handlers that each broadcast once would write half a million packets.
 */
export function isReleasing(server: SocketIoServer): boolean {
  return releasing.has(server)
}

/** Whether the server's node has begun to shut down. From then on, the server misses broadcasts. */
export function isReleased(server: SocketIoServer): boolean {
  return released.has(server)
}

/**
 * Disconnects one socket at once, as if its connection had broken. Resolves when its `disconnect` handlers have
 * finished, so that they do not undo the work of the `connection` handlers of its successor.
 */
export async function releaseSocket(socket: Socket, node: ShoalNode): Promise<void> {
  const report = (error: unknown): void => node.report(asError(error))
  const handlers = disconnect(socket, 'transport close', report)
  try {
    socket.conn.close(true)
  } catch (error) {
    report(error) // a handler in another namespace of this connection has thrown
  }
  const finished = new AbortController()
  void Promise.all(handlers).then(() => finished.abort('finished'))
  await node.clock.sleep(HANDLERS_TIMEOUT_MS, { signal: finished.signal })
}

/** Disconnects all clients. The node's `leave` then waits for their `disconnect` handlers. */
export function releaseClients(server: SocketIoServer, node: ShoalNode): void {
  const report = (error: unknown): void => node.report(asError(error))
  const sockets = [...server._nsps.values()].flatMap((nsp) => [...nsp.sockets.values()])
  released.add(server)
  releasing.add(server)
  const handlers = sockets.flatMap((socket) => disconnect(socket, 'server shutting down', report))
  releasing.delete(server)
  node.onLeave(({ waitUntil }) => waitUntil(Promise.all(handlers)))
  for (const connection of Object.values(server.engine?.clients ?? {})) close(connection)
  // The HTTP server may still be listening. A client that reconnects to it must try again, until it reaches another
  // server.
  server.engine?.on('connection', (connection) => {
    if (node.health().live) close(connection)
  })
}

/** Runs the socket's handlers. Returns a promise for each handler, which resolves when the handler has finished. */
function disconnect(socket: Socket, reason: string, report: (error: unknown) => void): Promise<unknown>[] {
  const handlers: Promise<unknown>[] = []
  // An event emitter discards the promises that its listeners return, so each listener is wrapped.
  for (const event of ['disconnecting', 'disconnect']) {
    const listeners = socket.listeners(event)
    socket.removeAllListeners(event)
    for (const listener of listeners) {
      const run = async (args: unknown[]): Promise<unknown> => listener.apply(socket, args)
      socket.on(event, (...args) => handlers.push(run(args).catch(report)))
    }
  }
  try {
    socket._onclose(reason)
  } catch (error) {
    report(error) // a listener for an adapter event such as `leave-room` has thrown
  }
  return handlers
}

function close(connection: Connection): void {
  connection.close()
  setTimeout(() => connection.close(true), CLOSE_TIMEOUT_MS).unref()
}
