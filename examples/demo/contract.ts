/** The contract of the demo's service, shared by providers and callers. */
import { type Contract, defineService, type Method, method, type ServiceClient } from '../../src/index.ts'

export interface Quote {
  readonly item: string
  readonly cents: number
  /** The node that answered. */
  readonly servedBy: string
}

export const Prices: Contract<{ quote: Method<[item: string], Quote> }> = defineService(
  'prices',
  { version: '1.0.0' },
  {
    // The method is idempotent, so shoal retries a call on another instance if the first instance dies.
    quote: method<[item: string], Quote>({ idempotent: true, timeout: 2_000 }),
  },
)
export type PricesClient = ServiceClient<typeof Prices>
