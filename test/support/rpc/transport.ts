/** Creates the shared dependencies of an RPC client or server, with the limits that a test specifies. */

import { type Clock, systemClock } from '../../../src/base/clock.ts'
import { Deadlines } from '../../../src/base/deadlines.ts'
import type { MemoryBudget } from '../../../src/base/memory-budget.ts'
import { RpcServer, type RpcServerOptions } from '../../../src/rpc/channel/callee/server.ts'
import type { Transport } from '../../../src/rpc/channel/channel.ts'
import { Flusher } from '../../../src/rpc/channel/flusher.ts'
import { PlainCodec } from '../../../src/rpc/codec/codec.ts'
import { type RpcLimits, resolveRpcLimits } from '../../../src/rpc/wire/limits.ts'
import { Memory } from '../../../src/rpc/wire/memory.ts'
import { newBudget } from '../budgets.ts'

export function transportOf(
  identity: Transport['identity'],
  wanted?: Partial<RpcLimits>,
  clock: Clock = systemClock,
  budget: MemoryBudget = newBudget(),
): Transport {
  const limits = resolveRpcLimits(wanted)
  const codec = new PlainCodec({ payloadBytesMax: limits.frameBytesMax })
  return { identity, limits, codec, memory: new Memory(limits, budget), flusher: new Flusher(clock), clock }
}

export function newServer(
  transport: Transport,
  rest: Omit<RpcServerOptions, keyof Transport | 'deadlines'>,
): RpcServer {
  const { clock } = transport
  return new RpcServer({ ...transport, ...rest, deadlines: new Deadlines(clock.monotonicMs, clock) })
}
