/**
 * Rebuilds `Error` objects that arrive as arguments or results of calls. On the wire, an error is its name, message,
 * code, data and one level of cause, in that order. Stack traces are not sent, so the `stack` of a received error holds
 * only its name and message.
 */

const NATIVE_ERRORS: ReadonlyMap<string, ErrorConstructor> = new Map(
  [Error, TypeError, RangeError, SyntaxError, ReferenceError, EvalError, URIError].map((Kind) => [Kind.name, Kind]),
)

/** Creates an error without a stack trace, which is slow to capture and would show only frames of this library. */
export function withoutStack<T>(make: () => T): T {
  const limit = Error.stackTraceLimit
  Reflect.set(Error, 'stackTraceLimit', 0) // An assignment would throw under `--frozen-intrinsics`.
  try {
    return make()
  } finally {
    Reflect.set(Error, 'stackTraceLimit', limit)
  }
}

/** Throws if the name or the message is not a string. */
export function errorFromParts([name, message, code, data, cause]: readonly unknown[]): Error {
  if (typeof name !== 'string' || typeof message !== 'string') throw new Error('malformed error')
  const Kind = NATIVE_ERRORS.get(name) ?? Error
  const error = withoutStack(() => new Kind(message))
  if (error.name !== name) defineHidden(error, 'name', name)
  if (code !== undefined) Object.assign(error, { code })
  if (data !== undefined) Object.assign(error, { data })
  if (cause !== undefined) defineHidden(error, 'cause', cause)
  defineHidden(error, 'stack', message === '' ? name : `${name}: ${message}`)
  return error
}

function defineHidden(error: Error, key: string, value: unknown): void {
  Object.defineProperty(error, key, { value, enumerable: false, configurable: true, writable: true })
}
