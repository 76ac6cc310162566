/**
 * Limits the bandwidth of a test network, which has no option for that. Each direction of a TCP connection carries one
 * segment after another. Datagrams are not limited. The limit applies to all simulated sockets until it is disposed of.
 */
import { inIsolatedContext } from '../../../src/base/async-context.ts'
import type { TestNetwork } from '../../../src/testing/index.ts'
import { MemorySocket } from '../../../src/testing/memory-socket.ts'

export interface LimitedBandwidth extends Disposable {
  readonly bytesPerMs: number
  /** The bytes that all connections have carried so far. */
  readonly carriedBytes: () => number
}

export function limitBandwidth(net: TestNetwork, bytesPerMs: number): LimitedBandwidth {
  const { receive } = MemorySocket.prototype
  const lastArrivals = new WeakMap<MemorySocket, Promise<void>>()
  let carriedBytes = 0
  MemorySocket.prototype.receive = function (segment) {
    const bytes = segment.kind === 'data' ? segment.bytes.length : 0
    const carry = async (): Promise<void> => {
      await lastArrivals.get(this)
      // Timers have a resolution of 1 ms, which would make small segments too expensive.
      if (bytes >= bytesPerMs) await net.sleep(Math.round(bytes / bytesPerMs))
      carriedBytes += bytes
      receive.call(this, segment)
    }
    // In the context of a handler, `sleep` would use the clock of a node, which can freeze.
    lastArrivals.set(this, inIsolatedContext(carry))
  }
  return {
    bytesPerMs,
    carriedBytes: () => carriedBytes,
    [Symbol.dispose]: () => {
      MemorySocket.prototype.receive = receive
    },
  }
}
