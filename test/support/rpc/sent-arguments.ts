/** Gives hand-made requests the serialized arguments that `planCall` would add. */
import type { CallRequest, SentArguments } from '../../../src/rpc/api/call-request.ts'
import { type PayloadCodec, PlainCodec } from '../../../src/rpc/codec/codec.ts'
import { SerializedArguments } from '../../../src/rpc/codec/serialized-arguments.ts'

const CODEC = new PlainCodec()

export function serialize(args: readonly unknown[], codec: PayloadCodec = CODEC): SentArguments {
  return new SerializedArguments(codec, args, true)
}

export function withSent(request: Omit<CallRequest, 'sent'>): CallRequest {
  return { sent: serialize(request.args), ...request }
}
