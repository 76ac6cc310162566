/**
 * Applies the user's rule for `shoal.events.deliver` to the other methods that lead to a delivery. Hooks that were
 * written before these methods existed know only `deliver`, and often allow every method that they do not know.
 *
 * A hook sees `deliver` once for each event and node, `canAdopt` and `adopt` from leaving nodes, and `awaitTurn` and
 * `releaseTurn` from publishers that wait for a busy group. It runs several times for `awaitTurn` and `adopt`. A node
 * delivers adopted events under its own name, so it adopts a batch only if its hook allows `deliver`, with the headers
 * of each event, both to the leaving node and to the node itself.
 */
import { EVENTS_SERVICE } from '../base/names.ts'
import {
  type Authorize,
  type AuthorizeVerdict,
  type CallContext,
  type MiddlewareContext,
  tryHeadersBytes,
} from '../rpc/index.ts'

type Caller = CallContext['caller']
type Headers = CallContext['headers']

/**
 * Wraps the hook. A caller may use `awaitTurn` only if it may deliver. It may use `adopt` only if both the caller and
 * this node may deliver each event, because this node will deliver the events under its own name.
 */
export function authorizeEvents(authorize: Authorize, ownIdentity: () => Caller): Authorize {
  const checkWithDeliveries = async (call: CallContext): Promise<AuthorizeVerdict> => {
    const verdict = await authorize(call)
    if (verdict !== true) return verdict
    const deliveries =
      call.method === 'awaitTurn'
        ? [asDelivery(call, call.caller, call.headers)]
        : distinctHeadersOf(call).flatMap((headers) =>
            [call.caller, ownIdentity()].map((caller) => asDelivery(call, caller, headers)),
          )
    const verdicts = await Promise.all(deliveries.map(async (delivery) => authorize(delivery)))
    return verdicts.reduce((result, next) => (result === true ? next : result), true)
  }
  return (call) =>
    call.service === EVENTS_SERVICE && (call.method === 'adopt' || call.method === 'awaitTurn')
      ? checkWithDeliveries(call)
      : authorize(call)
}

function asDelivery(call: CallContext, caller: Caller, headers: Headers): CallContext {
  const { service, signal, drainSignal, traceparent } = call
  const remaining = (): number => call.remaining()
  return { service, method: 'deliver', caller, headers, signal, drainSignal, traceparent, remaining }
}

/** Returns the headers of the events in a call of `adopt`. The hook receives no invalid headers. */
function distinctHeadersOf(call: CallContext): Headers[] {
  const [records] = (call as MiddlewareContext).args
  if (!Array.isArray(records)) return [] // `adopt` rejects such a call.
  const allHeaders = records.map((record): Headers => {
    const headers = record?.headers
    return typeof headers === 'object' && headers !== null && tryHeadersBytes(headers) !== undefined ? headers : {}
  })
  return [...new Map(allHeaders.map((headers) => [JSON.stringify(headers), headers])).values()]
}
