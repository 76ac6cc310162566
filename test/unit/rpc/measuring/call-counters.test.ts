/** The table of call counters stays bounded without hiding new services. */
import { expect, it } from 'vitest'
import { CallCounters, sumOf } from '../../../../src/rpc/measuring/call-counters.ts'

it('names a new service after many others have come and gone, and keeps busy services and the totals', () => {
  const counters = new CallCounters(
    () => 0,
    (service) => service === 'provided',
  )
  const kept = ['provided', 'shoal.node', 'busy'].map((service) => counters.of(service))
  for (let n = 0; n < 1_000; n++) for (const service of [`old-${n}`, 'busy']) counters.of(service).calls++
  expect(counters.of('new').service).toBe('new')
  for (const counter of kept) expect(counters.all()).toContain(counter)
  expect(counters.all().length).toBeLessThanOrEqual(501)
  expect(sumOf(counters.all()).calls).toBe(2_000)
})
