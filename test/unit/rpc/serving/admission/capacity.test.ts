import { expect, it } from 'vitest'
import {
  CallerSlots,
  capacityProblem,
  exceedsLimit,
  Load,
  MethodSlotsTable,
} from '../../../../../src/rpc/serving/admission/capacity.ts'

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

/** Returns a service whose callers run the given numbers of calls, and the first of these callers. */
function running(...counts: number[]): [Load, CallerSlots] {
  const load = new Load()
  const callers = counts.map((count) => {
    const caller = new CallerSlots()
    caller.at(load)
    for (let i = 0; i < count; i++) load.add(caller)
    return caller
  })
  return [load, callers[0]!]
}

it('the reserve of an adaptive limit needs two callers, and ends at half of a fair share', () => {
  const exceeds = (...counts: number[]) => exceedsLimit(16, 16, ...running(...counts))
  expect([exceeds(3, 13), exceeds(4, 12)]).toEqual([false, true])
  expect(exceedsLimit(16, 16, running(16)[0], undefined)).toBe(true)
})

it('the last eighth of a fixed limit is reserved for callers below their fair share', () => {
  const admits = (...counts: number[]) => {
    const [load, caller] = running(...counts)
    return capacityProblem({ load, maxInFlight: 16 }, caller, false) === undefined
  }
  expect([admits(13, 0), admits(7, 7), admits(15)]).toEqual([true, true, true])
  expect([admits(14, 0), admits(8, 6), admits(0, 16)]).toEqual([false, false, false])
})

it('only a call that has waited may take a promised slot, even with low priority', () => {
  const capacity = { load: running(15)[0], maxInFlight: 16 }
  capacity.load.promised = 1
  expect(capacityProblem(capacity, undefined, false)).toContain('concurrency limit')
  expect(capacityProblem(capacity, undefined, true, true)).toBeUndefined()
})

it('a closed connection does not count as a caller, even if its calls start later', () => {
  const [load, caller] = running(0, 0)
  caller.close()
  caller.close()
  const later = Array.from({ length: 100 }, () => caller.at(new Load()).load)
  expect([load.callers, later.some(({ callers }) => callers !== 0)]).toEqual([1, false])
})

it('a service tracks at most 1,024 methods, and keeps their fixed limits', () => {
  const table = new MethodSlotsTable(new Map([['export', 5]]))
  expect(table.of('export')?.capacity?.maxInFlight).toBe(5)
  expect(table.of('get')?.capacity).toBeUndefined()
  for (let i = 0; i < 1_100; i++) table.of(`method${i}`)
  expect(table.byName.size).toBe(1_024)
})

it('a service reports each free slot, and is idle only once no call is running or queued', async () => {
  const load = new Load()
  const seen: string[] = []
  load.onFree = () => seen.push('free')
  for (const steps of [
    ['remove', 'letGo'],
    ['letGo', 'remove'],
  ] as const) {
    await load.idle()
    load.add()
    load.hold()
    void load.idle().then(() => seen.push('idle'))
    for (const step of steps) {
      seen.push(step)
      load[step]()
      await Promise.resolve()
    }
  }
  expect(seen.join(' ')).toBe('remove free letGo idle letGo remove free idle')
})

it('a connection that calls a few services keeps its fair share of each between calls', () => {
  const [load, caller] = running(0)
  caller.at(new Load())
  expect(load.callers).toBe(1)
})
