/** Keeps the data of an event as it was published, for a delivery that begins after the publisher has regained control. */
import { tryOrUndefined } from '../base/errors.js'
import { builtinModule } from '../base/platform.js'
import type { PayloadCodec } from '../rpc/index.js'
import { decodeData, encodeData } from './event-data.js'

/** Returns the original data if it is unchanged, and otherwise a copy of its former state. */
export type DataSnapshot = () => unknown

interface SnapshotParts {
  readonly rpc: { readonly codec: PayloadCodec }
  readonly hasOutgoingMiddleware: boolean
}

/**
 * Returns `undefined` if no copy can stand in for the original. Outgoing middleware may depend on what a copy loses, such
 * as a class by which it redacts the data. `encoded` is the result of `encodeData`, if that is at hand.
 */
export function trySnapshot(
  { rpc: { codec }, hasOutgoingMiddleware }: SnapshotParts,
  { event, data }: { readonly event: string; readonly data: unknown },
  encoded?: Uint8Array,
): DataSnapshot | undefined {
  return tryOrUndefined(() => {
    const bytes = new Uint8Array(encoded ?? encodeData(codec, { event, data }))
    if (hasOutgoingMiddleware && !survivesCopy(codec, data)) return undefined
    return () => {
      try {
        const copy = decodeData(codec, bytes)
        return builtinModule('node:util').isDeepStrictEqual(copy, data) ? data : copy
      } catch {
        return data // The `from` function of an application type has thrown, and will also fail the delivery.
      }
    }
  })
}

/** Whether a decoded copy has the same classes and values. Plain objects and arrays are not copied to find out. */
function survivesCopy(codec: PayloadCodec, data: unknown): boolean {
  if (typeof data !== 'object' || data === null) return true
  const prototype: unknown = Object.getPrototypeOf(data)
  if (prototype === Array.prototype || (prototype === Object.prototype && !('toJSON' in data)))
    return Object.values(data).every((value) => survivesCopy(codec, value))
  return builtinModule('node:util').isDeepStrictEqual(codec.decode(codec.encode(data, 'data')), data)
}
