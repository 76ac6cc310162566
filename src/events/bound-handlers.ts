/** Binds event handlers to their object, and remembers the originals, by which `stop` recognizes its caller. */
const originals = new WeakMap<object, unknown>()

/** Returns any value that is not a function unchanged. */
export function bindHandler<Handler>(handler: Handler, owner: unknown): Handler {
  if (typeof handler !== 'function') return handler
  // `handler.bind` is not used, because a proxy may treat it as a remote method.
  const bound = (...args: unknown[]): unknown => Reflect.apply(handler, owner, args)
  originals.set(bound, handler)
  return bound as Handler
}

/** Returns the function that the application has subscribed. */
export function originalOf(handler: object | undefined): unknown {
  return handler && (originals.get(handler) ?? handler)
}
