/** Lets a test decide what DNS, or a seeds function, returns in a node process. */
import dns, { type LookupAddress } from 'node:dns'
import { syncBuiltinESMExports } from 'node:module'
import { isIP } from 'node:net'
import type { NodeOptions } from '../../../src/index.ts'
import { pause } from '../until.ts'

export interface SeedScript {
  readonly source: 'dns' | 'function'
  /** The first answer. A DNS lookup fails while there are no addresses. */
  readonly addresses: readonly string[]
  /** The number of the one DNS lookup that is slow, counted from 1. */
  readonly slowLookup?: number
}

/** The time after which a resolver repeats a lost query. A starting node does not wait that long. */
const SLOW_LOOKUP_MS = 5_000

export class ScriptedSeeds {
  addresses: readonly string[] = []

  /** Returns the `seeds` option. A DNS script replaces the lookups of the whole process. */
  install({ source, addresses, slowLookup }: SeedScript): Pick<NodeOptions, 'seeds'> {
    this.addresses = addresses
    if (source === 'function') return { seeds: async () => this.addresses }
    let lookups = 0
    const lookup = async (): Promise<LookupAddress[]> => {
      if (++lookups === slowLookup) await pause(SLOW_LOOKUP_MS)
      if (this.addresses.length === 0) throw Object.assign(new Error('no such name'), { code: 'ENOTFOUND' })
      return this.addresses.map((address) => ({ address, family: isIP(address) }))
    }
    Object.assign(dns.promises, { lookup })
    syncBuiltinESMExports()
    return { seeds: ['dns://seeds.test:7946'] }
  }
}
