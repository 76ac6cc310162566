/** Replaces the lookups of `node:dns/promises` for one test. */
import dns from 'node:dns'
import { syncBuiltinESMExports } from 'node:module'
import { type MockInstance, onTestFinished, vi } from 'vitest'

/** `recordsOf` returns the IPv4 addresses of a name. A lookup without addresses fails. */
export function fakeLookup(recordsOf: (name: string) => readonly string[]): MockInstance {
  const spy: MockInstance = vi.spyOn(dns.promises, 'lookup')
  spy.mockImplementation(async (name: string, options?: dns.LookupOptions) => {
    const records = recordsOf(name).map((address) => ({ address, family: 4 }))
    if (records.length === 0) throw Object.assign(new Error('no such name'), { code: 'ENOTFOUND' })
    return options?.all ? records : records[0]
  })
  syncBuiltinESMExports()
  onTestFinished(() => {
    spy.mockRestore()
    syncBuiltinESMExports()
  })
  return spy
}
