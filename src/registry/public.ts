/** The public names of `shoal/registry`. */

export type { SelectionPolicy } from '../base/service-types.js'
export type { HealthCheckFunction, HealthCheckOptions } from './health-check.js'
export type { AdminStatus } from './lifecycle.js'
export { makeBootId } from './records/boot-id.js'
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
export type { ServiceWatch } from './service-watch.js'
export type { SelectionContext, SelectionWish } from './view/selection.js'
