/**
 * The behaviours that each value of the option `defaults` turns on. Other code asks for a behaviour by its name, and
 * never reads the option. A released set never changes: a later release adds a set that spreads the previous one.
 * `docs/defaults.md` describes each behaviour and its price.
 */

const SET_1_5 = {
  /** A handler or subscriber inherits neither the async context of a local caller nor that of shoal's import. */
  isolatesLocalCalls: true,
  /** A second loop over an upload throws, and a stream that one call has begun to read fails a second call. */
  readsUploadsOnce: true,
  /** Middleware cannot drop a result or an error by returning `undefined`. */
  keepsOutcomeOfNext: true,
  /** Middleware cannot change the replies of shoal's own services, and runs once for each event handler. */
  protectsOwnCalls: true,
  /** `$with({ headers })` adds to the headers of its stub. */
  mergesStubHeaders: true,
  /** A stub refuses `timeout: 0`, which would make a one-way call. */
  refusesZeroTimeout: true,
  /** The option `versions` defaults to `'compatible'`. */
  routesByVersion: true,
  /** A job or an event handler that has read its signal, and returns after the abort, has not succeeded. */
  distrustsAbortedWork: true,
  /** An event that every member of a group denies holds back no other event. */
  setsDeniedEventsAside: true,
  /** `publish` rejects on a closed node if no subscriber has accepted the event. */
  rejectsPublishAfterClose: true,
  /** The option `abortOnFailure` of `keepOne` defaults to true. */
  abortsFailedWorkers: true,
  /** A shutdown waits for the event streams that no `EventSource` can repeat. */
  drainsPostedStreams: true,
  /** A node that has lost its name to another node fails its liveness probe. */
  diesWithoutName: true,
  /** A node without `keys` listens only on loopback, unless it sets `insecure`. */
  requiresKeys: true,
  /** The option `operators` defaults to `{}`, so that no caller is an operator. */
  requiresOperators: true,
  /** A typed error carries only the fields of its schema. */
  filtersErrorData: true,
  /** `setTls` keeps a `crl` that it is not given. */
  keepsRevocations: true,
  /** A changed file in `SHOAL_TLS_CA_FILE` is loaded. */
  reloadsCas: true,
  /** If gossip is bound to one address and RPC to a wildcard, calls go to the address of gossip. */
  advertisesGossipHost: true,
  /** Inherited options, getters and properties that are not enumerable apply. */
  readsAllOptions: true,
  /** The gateway does not convert a parameter or form field that a `z.preprocess` function receives. */
  passesTextToPreprocess: true,
  /** A `DELETE` route refuses a query parameter that its input schema does not list. */
  refusesUnknownDeleteQuery: true,
  /** A Nest server refuses handlers with the same pattern and group whose options differ. */
  refusesConflictingNestHandlers: true,
}

/** A behaviour that is absent is off. */
export type Behaviors = { readonly [Name in keyof typeof SET_1_5]?: boolean }

/** The values of the option `defaults`. */
export type Defaults = '1.5'

/** The sets, oldest first. Not every release adds a set. */
export const DEFAULTS: Readonly<Record<Defaults, Behaviors>> = { '1.5': Object.freeze(SET_1_5) }

export function behaviorsOf(defaults: Defaults | undefined): Behaviors {
  return defaults === undefined ? {} : DEFAULTS[defaults]
}
