/** Settings and types that the three applications share. In your own project, import from 'shoal' and 'shoal/nestjs'. */
import { ShoalClient } from '../../src/nestjs/index.ts'

/**
 * Node options, completed by `SHOAL_SEEDS` and `SHOAL_BIND`. An address other than loopback also needs `SHOAL_KEYS`.
 * A server and clients that use this object share one node.
 */
export const node = { cluster: 'nest-shop' } as const

export const SHOP = 'SHOP'
export const shopClient = { name: SHOP, customClass: ShoalClient, options: { node } }

export interface Order {
  readonly id: string
  readonly item: string
  readonly left: number
}
