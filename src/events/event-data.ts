/** Encodes the data of an event, and checks that every node could receive it. */
import { invalidArgument, RpcError } from '../base/errors.ts'
import { messageOf } from '../base/names.ts'
import type { PayloadCodec } from '../rpc/index.ts'

/**
 * The limit for a message is 16 MiB plus 64 KiB. This limit leaves half of that extra room for the event's name, ID,
 * groups and headers.
 */
export const DATA_BYTES_MAX: number = 16 * 1024 * 1024 + 32 * 1024

/**
 * Throws the same errors as a call with unserializable or oversized arguments. The data is encoded inside a list, so
 * that it is nested as deeply as in the arguments of a call. The next use of the codec overwrites the returned bytes.
 */
export function encodeData(codec: PayloadCodec, { event, data }: { event: string; data: unknown }): Uint8Array {
  let bytes: Uint8Array
  try {
    bytes = codec.encode([data], 'data', DATA_BYTES_MAX)
  } catch (error) {
    const problem = messageOf(error, 'its data cannot be sent').replace(/^data\[0]/, 'data')
    const isTooLarge = error instanceof Error && 'tooLarge' in error && error.tooLarge === true
    throw isTooLarge ? tooLarge(event, problem) : invalidArgument(`'${event}' was not published: ${problem}`)
  }
  if (bytes.length <= DATA_BYTES_MAX) return bytes
  throw tooLarge(
    event,
    `its data takes ${bytes.length} bytes, but the limit is 16 MiB; publish a reference to the data`,
  )
}

export function decodeData(codec: PayloadCodec, bytes: Uint8Array): unknown {
  return (codec.decode(bytes) as readonly unknown[])[0]
}

/** Falls back to the `toJSON()` values if the `from` function of an application type rejects the data. */
export function decodeDataLeniently(codec: PayloadCodec, bytes: Uint8Array): unknown {
  try {
    return decodeData(codec, bytes)
  } catch {
    return decodeData(codec, codec.withoutTypes?.(bytes) ?? bytes)
  }
}

function tooLarge(event: string, problem: string): RpcError {
  return new RpcError('TOO_LARGE', `'${event}' was not published: ${problem}`, { executed: 'no' })
}
