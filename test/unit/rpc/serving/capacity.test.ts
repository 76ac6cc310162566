import { expect, it } from 'vitest'
import { CallerSlots, capacityProblem, exceedsLimit, Load } from '../../../../src/rpc/serving/capacity.js'

it('a connection that has called thousands of services stays registered as a caller of only a few', () => {
  const caller = new CallerSlots()
  const busy = new Load()
  busy.add(caller)
  const services = Array.from({ length: 5_000 }, () => new Load())
  for (const service of services) {
    service.add(caller)
    service.remove(caller)
  }
  const counted = (): number => services.reduce((sum, { callers }) => sum + callers, 0)
  expect(counted()).toBeLessThan(100)
  expect(counted()).toBeGreaterThan(0)
  expect([busy.callers, caller.at(busy).count]).toEqual([1, 1])
  busy.remove(caller)
  expect(caller.at(busy).count).toBe(0)
  caller.close()
  expect([counted(), busy.callers]).toEqual([0, 0])
})

it('a new call with low priority leaves an eighth of the slots to other calls', () => {
  const capacity = { load: new Load(), maxInFlight: 16 }
  capacity.load.count = 13
  expect(capacityProblem(capacity, undefined, false, true)).toBeUndefined()
  capacity.load.add()
  expect(capacityProblem(capacity, undefined, false, true)).toContain('concurrency limit')
  expect(capacityProblem(capacity, undefined, false, false)).toBeUndefined()
})

it('only a caller with few calls may exceed an adaptive limit, and only by an eighth', () => {
  const [service, busy, quiet] = [new Load(), new CallerSlots(), new CallerSlots()]
  for (let count = 0; count < 16; count++) service.add(busy)
  quiet.at(service)
  expect([15, 16].map((count) => exceedsLimit(count, 16, service, busy))).toEqual([false, true])
  expect([17, 18].map((count) => exceedsLimit(count, 16, service, quiet))).toEqual([false, true])
})
