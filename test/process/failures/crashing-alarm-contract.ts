/** What `crashing-alarm.waiting.full.test.ts` and its server program share. */
import { type Contract, defineService, type Method, method } from '../../../src/index.ts'

export const CRASHING_KEY = 'huge-shop'

/** `sell` counts a sale, and sets the shop's alarm `report`. It is not idempotent, so no retry hides a failure. */
export const Shops: Contract<{ sell: Method<[id: string], void> }> = defineService(
  'shops',
  { version: '1.0.0', versions: 'major' },
  { sell: method<[id: string], void>({ key: (id) => id, timeout: 60_000 }) },
)

export type ServerEvent =
  | { readonly type: 'crash'; readonly at: number }
  | { readonly type: 'alarm-failed'; readonly message: string; readonly cause: string }
