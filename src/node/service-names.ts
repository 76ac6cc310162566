/** Validates and resolves references to services, which users pass as a name or as a contract. */
import { mustBe, type Rule } from '../base/options.ts'
import { isContract, type ServiceRef } from '../rpc/index.ts'

export function nameOf(service: ServiceRef): string {
  return isContract(service) ? service.name : service
}

export const serviceList: Rule = mustBe(
  "a list of names or contracts such as ['users']",
  (value) =>
    Array.isArray(value) &&
    value.every((service) => isContract(service) || (typeof service === 'string' && service !== '')),
)
