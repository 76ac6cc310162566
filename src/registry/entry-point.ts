/** The entry point `shoal/registry`: the public names, and the internal names that releases have exported. */

import * as internal from './index.js'

// These types belong to deprecated exports.
export type { FeedListener, ResolvedHealthCheck, ServiceSource, SetTimer, WaitOptions, WatchOptions } from './index.js'
export type { LifecycleInput, LifecycleState, LifecycleStep } from './lifecycle.js'
export * from './public.js'

/** @deprecated Only shoal needs this export. */
export const firstStep: typeof internal.firstStep = internal.firstStep
/** @deprecated Only shoal needs this export. */
export const isBootId: typeof internal.isBootId = internal.isBootId
/** @deprecated Only shoal needs this export. */
export const isInTransition: typeof internal.isInTransition = internal.isInTransition
/** @deprecated Only shoal needs this export. */
export const nextStep: typeof internal.nextStep = internal.nextStep
/** @deprecated Only shoal needs this export. */
export const raisedBootId: typeof internal.raisedBootId = internal.raisedBootId
/** @deprecated Only shoal needs this export. */
export const resolveHealthCheck: typeof internal.resolveHealthCheck = internal.resolveHealthCheck
/** @deprecated Only shoal needs this export. */
export const waitForServices: typeof internal.waitForServices = internal.waitForServices
/** @deprecated Only shoal needs this export. */
export const watchService: typeof internal.watchService = internal.watchService
