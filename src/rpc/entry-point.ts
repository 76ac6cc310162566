/** The entry point `shoal/rpc`: the public names, and the internal names that releases have exported. */

import * as internal from './index.js'

/** @internal Releases have exported this function, but never declared it. */
export { outsideRequest } from './index.js'
export * from './public.js'

/** @deprecated Only shoal needs this export. */
export const checkEventData: typeof internal.checkEventData = internal.checkEventData
/** @deprecated Only shoal needs this export. */
export const contractAnnounced: typeof internal.contractAnnounced = internal.contractAnnounced
/** @deprecated Only shoal needs this export. */
export const contractSchemas: typeof internal.contractSchemas = internal.contractSchemas
/** @deprecated Only shoal needs this export. */
export const contractStreams: typeof internal.contractStreams = internal.contractStreams
/** @deprecated Only shoal needs this export. */
export const mergeHeaders: typeof internal.mergeHeaders = internal.mergeHeaders
/** @deprecated Only shoal needs this export. */
export const methodNames: typeof internal.methodNames = internal.methodNames
/** @deprecated Only shoal needs this export. */
export const noticeOf: typeof internal.noticeOf = internal.noticeOf
/** @deprecated Only shoal needs this export. */
export const sumOf: typeof internal.sumOf = internal.sumOf
/** @deprecated Only shoal needs this export. */
export const tryAddHeader: typeof internal.tryAddHeader = internal.tryAddHeader
