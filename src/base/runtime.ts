/**
 * The clock, random numbers and sockets that a node runs on: either the real ones or those of a test network
 * (`testing/`). They are not user options, because the three work only in combination.
 */
import type { Socket as UdpSocket } from 'node:dgram'
import type { Server, Socket, TcpNetConnectOpts } from 'node:net'
import { performance } from 'node:perf_hooks'
import type { HostPort } from './address.ts'
import { type Clock, systemClock } from './clock.ts'
import type { Random } from './random.ts'

/** The methods of a bound UDP socket that shoal uses. */
export type DatagramSocket = Pick<UdpSocket, 'on' | 'send' | 'address' | 'close'>

/** Replaces `node:net` and `node:dgram`. */
export interface Sockets {
  /** Like `net.connect`. */
  readonly connect: (options: TcpNetConnectOpts) => Socket
  /** Like `net.createServer`. */
  readonly createServer: (onConnection: (socket: Socket) => void) => Server
  /** Returns a bound UDP socket. Throws errors with the usual OS codes, such as EADDRINUSE. */
  readonly bindDatagrams: (at: HostPort) => DatagramSocket
}

export interface Runtime {
  readonly clock: Clock
  readonly random: Random
  /** Undefined if the node uses real sockets. */
  readonly sockets: Sockets | undefined
  /** Returns the total time for which the event loop has waited for events. Absent in a test network. */
  readonly loopIdleMs?: () => number
}

/** Returns 0 on a runtime that does not measure the idle time. */
function loopIdleMs(): number {
  try {
    return performance.eventLoopUtilization().idle
  } catch {
    return 0
  }
}

export const systemRuntime: Runtime = { clock: systemClock, random: Math.random, sockets: undefined, loopIdleMs }
