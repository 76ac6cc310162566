/** The entry point `shoal/membership`: the public names, and the internal names that releases have exported. */

import * as internal from './index.js'

// These types belong to deprecated exports.
export type { MaybeFound, ResolvedAddress as ToldAddress } from './index.js'
export * from './public.js'

/** @deprecated Only shoal needs this export. */
export const broadcastRoom: typeof internal.broadcastRoom = internal.broadcastRoom
/** @deprecated Only shoal needs this export. */
export const explainResults: typeof internal.explainResults = internal.explainResults
/** @deprecated Only shoal needs this export. */
export const faultOf: typeof internal.faultOf = internal.faultOf
/** @deprecated Only shoal needs this export. */
export const hostsOfSeeds: typeof internal.hostsOfSeeds = internal.hostsOfSeeds
/** @deprecated Only shoal needs this export. */
export const isLocalAddress: typeof internal.isLocalAddress = internal.isLocalAddress
/** @deprecated Only shoal needs this export. */
export const isLoopback: typeof internal.isLoopback = internal.isLoopback
/** @deprecated Only shoal needs this export. */
export const isWildcard: typeof internal.isWildcard = internal.isWildcard
/** @deprecated Only shoal needs this export. */
export const missingAddress: typeof internal.missingAddress = internal.missingAddress
/** @deprecated Only shoal needs this export. */
export const NO_OTHER_NODE: typeof internal.NO_OTHER_NODE = internal.NO_OTHER_NODE
/** @deprecated Only shoal needs this export. */
export const resolveAdvertise: typeof internal.resolveAdvertise = internal.resolveAdvertise
/** @deprecated Only shoal needs this export. */
export const resolveBind: typeof internal.resolveBind = internal.resolveBind
/** @deprecated Only shoal needs this export. */
export const splitSeeds: typeof internal.splitSeeds = internal.splitSeeds
/** @deprecated Only shoal needs this export. */
export const untilBindable: typeof internal.untilBindable = internal.untilBindable
/** @deprecated Only shoal needs this export. */
export const untilFound: typeof internal.untilFound = internal.untilFound
