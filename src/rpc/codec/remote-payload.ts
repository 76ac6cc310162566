/**
 * The payloads of error frames: a handler's error, the issues of a failed schema validation, or the details of a
 * refusal. Encoding never fails, because data that cannot be sent is left out. Decoding never fails, because an invalid
 * payload is ignored.
 */
import { EMPTY_BYTES } from '../../base/bytes.ts'
import { failedCallOf } from '../../base/error-codes.ts'
import type { CallErrorCode, OverloadLimit, RefusalData, RemoteFailure } from '../../base/errors.ts'
import { schemaFaults } from '../../base/schemas/schema-faults.ts'
import { RevivalError } from './application-types.ts'
import type { PayloadCodec } from './codec.ts'

/** The bytes are valid until the codec is used again. */
export function remoteFailureToPayload(codec: PayloadCodec, failure: RemoteFailure, bytesMax: number): Uint8Array {
  const { name, message, code, data, stack, service, method, executed } = failure
  const call = executed === undefined ? [] : [service, method, executed]
  const whole = tryEncode(codec, [name, message, code ?? null, data, stack ?? null, ...call], bytesMax)
  return whole ?? tryEncode(codec, [name, message, code ?? null, undefined, null, ...call], bytesMax) ?? EMPTY_BYTES
}

/** Returns `undefined` for an empty or malformed payload. Data that a `from` function rejects gives a ValueError. */
export function remoteFailureFromPayload(codec: PayloadCodec, payload: Uint8Array): RemoteFailure | undefined {
  const parts = tryDecode(codec, payload)
  if (parts instanceof RevivalError)
    return { name: 'ValueError', message: `the data of the error could not be read: ${parts.message}` }
  if (!Array.isArray(parts)) return undefined
  const [name, message, code, data, stack, service, method, executed] = parts as readonly unknown[]
  if (typeof name !== 'string' || typeof message !== 'string') return undefined
  return {
    name,
    message,
    ...(typeof code === 'string' || typeof code === 'number' ? { code } : undefined),
    ...(data === undefined ? undefined : { data }),
    ...(typeof stack === 'string' ? { stack } : undefined),
    ...failedCallOf({ service, method, executed }),
  }
}

/** Uses the layout of a remote failure with `null` as its name, so that it is not read as a handler's error. */
export function refusalToPayload(codec: PayloadCodec, data: RefusalData | undefined, bytesMax: number): Uint8Array {
  if (data === undefined) return EMPTY_BYTES
  return tryEncode(codec, [null, null, null, data], bytesMax) ?? EMPTY_BYTES
}

export function refusalFromPayload(codec: PayloadCodec, payload: Uint8Array): RefusalData | undefined {
  const parts = tryDecode(codec, payload)
  if (!Array.isArray(parts) || parts[0] !== null) return undefined
  const data = parts[3] as { readonly issues?: unknown } | null | undefined
  return { issues: schemaFaults(data?.issues) }
}

/** The machine-readable fields of an error that is not a handler's failure. */
interface ErrorDetails {
  readonly limit?: OverloadLimit | undefined
  readonly reason?: string | undefined
  /** The callee's name, in the refusal of a hello that asks for it. */
  readonly statedName?: string | undefined
}

/** The payload is an object, which distinguishes it from the other error payloads. Those are arrays. */
export function detailsToPayload(codec: PayloadCodec, details: ErrorDetails, bytesMax: number): Uint8Array {
  return tryEncode(codec, details, bytesMax) ?? EMPTY_BYTES
}

/** Leaves out the fields that are invalid. `RpcError` truncates a reason that is too long. */
export function detailsFromPayload(codec: PayloadCodec, code: CallErrorCode, payload: Uint8Array): ErrorDetails {
  const { limit, reason, statedName } = Object(tryDecode(codec, payload)) as Readonly<Record<string, unknown>>
  return {
    limit: code === 'OVERLOADED' && (limit === 'method' || limit === 'adaptive') ? limit : undefined,
    reason: typeof reason === 'string' ? reason : undefined,
    ...(typeof statedName === 'string' && { statedName }),
  }
}

function tryEncode(codec: PayloadCodec, value: unknown, bytesMax: number): Uint8Array | undefined {
  try {
    const bytes = codec.encode(value, 'error', bytesMax)
    return bytes.length <= bytesMax ? bytes : undefined
  } catch {
    return undefined // the error is then sent without this data
  }
}

function tryDecode(codec: PayloadCodec, payload: Uint8Array): unknown {
  if (payload.length === 0) return undefined
  try {
    return codec.decode(payload)
  } catch (error) {
    return error instanceof RevivalError ? error : undefined // the error frame still has its code and message
  }
}
