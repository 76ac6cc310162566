/** `tsc` fails here if a contract breaks the callers of the previous release. The error names each breaking change. */
import type { BreakingChanges } from 'shoal'
import type * as current from '../src/contracts.js'
import type * as released from '../src/released-contracts.js'

export const catalog: Record<BreakingChanges<typeof released.Catalog, typeof current.Catalog>, string> = {}
export const cart: Record<BreakingChanges<typeof released.Cart, typeof current.Cart>, string> = {}
export const checkout: Record<BreakingChanges<typeof released.Checkout, typeof current.Checkout>, string> = {}
export const frontend: Record<BreakingChanges<typeof released.Frontend, typeof current.Frontend>, string> = {}
export const database: Record<BreakingChanges<typeof released.Database, typeof current.Database>, string> = {}
