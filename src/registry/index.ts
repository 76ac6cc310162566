/** The entry point of the service registry, which tracks which node provides which service. */

export type { SelectionPolicy } from '../base/service-types.js'
export { type FeedListener, ServiceFeed, type ServiceSource } from './feed.js'
export {
  type HealthCheckFunction,
  type HealthCheckOptions,
  HealthTracker,
  type ResolvedHealthCheck,
  resolveHealthCheck,
} from './health-check.js'
export {
  type AdminStatus,
  firstStep,
  isInTransition,
  type LifecycleInput,
  type LifecycleState,
  type LifecycleStep,
  nextStep,
} from './lifecycle.js'
export { isBootId, makeBootId, raisedBootId } from './records/boot-id.js'
export type { ServiceDeclaration } from './records/declaration.js'
export type { MemberView, RegistryEffect, RegistryEvent, ServiceEndpoint } from './records/effects.js'
export type { Sha256 } from './records/meta-fetcher.js'
export type { StatusChange } from './records/own-records.js'
export type { PlainData } from './records/plain-data.js'
export {
  type Instance,
  RECORD_LIMITS,
  SERVICE_STATUSES,
  type ServiceMeta,
  type ServiceStatus,
} from './records/record.js'
export { Registry } from './registry.js'
export type { DropCounts, RegistryInspection, RegistryOptions } from './registry-options.js'
export { type ServiceWatch, type WatchOptions, watchService } from './service-watch.js'
export type { SelectionContext, SelectionWish } from './view/selection.js'
/** @internal */
export { isFiltered, matches } from './view/selection.js'
export { type SetTimer, WaitList, type WaitOptions, waitForServices } from './wait.js'
