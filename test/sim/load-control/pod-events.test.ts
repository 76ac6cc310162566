/** The CPU quota of the simulator, and the events in a cluster of pods that have such a quota. */
import { describe, expect, it } from 'vitest'
import { CpuQuota } from '../../../harness/sim/cpu-quota.ts'
import { DISCOVERIES, POD_EVENTS, runPodEvent, runRollout } from '../../../harness/sim/pod-events.ts'
import { Process, Processors } from '../../../harness/sim/processors.ts'
import { EventQueue } from '../../../src/testing/event-queue.ts'

describe('a CPU quota', () => {
  it.each([
    [100, 10, 10],
    [100, 11, 101],
    [100, 35, 305],
    [500, 120, 220],
    [2_000, 250, 250],
  ])('of %d millicores makes %d ms of work take %d ms', (millicores, workMs, tookMs) => {
    expect(new CpuQuota(millicores, 0).spend(workMs, 0)).toBe(tookMs)
  })

  it('is shared by all tasks of a period', () => {
    const quota = new CpuQuota(100, 0)
    expect([quota.spend(6, 0), quota.spend(6, 50)]).toEqual([6, 52])
  })

  it('does not carry over from idle periods', () => {
    expect(new CpuQuota(100, 0).spend(15, 1_020)).toBe(85)
  })

  it('is renewed when a period ends during a task', () => {
    expect(new CpuQuota(100, 0).spend(15, 95)).toBe(15)
  })

  it('delays the next task of the throttled process, and not the tasks of other processes', () => {
    const clock = new EventQueue()
    const processors = new Processors(clock, { cores: 2, millicores: 100, messageMs: 25, kilobyteMs: 0, bootMs: 0 })
    const [busy, idle] = [new Process(), new Process()]
    const ranAt = new Map<Process, number>()
    processors.run(busy, () => processors.charge(busy, 0))
    for (const process of [busy, idle]) processors.run(process, () => ranAt.set(process, clock.now))
    clock.runUntil(1_000)
    expect([ranAt.get(busy), ranAt.get(idle), busy.usedMs]).toEqual([205, 0, 25])
  })
})

describe.each(DISCOVERIES)('12 pods with a limit of 100m and discovery by %s', (discovery) => {
  it.each(POD_EVENTS)('converge after a %s without false deaths', (event) => {
    const { settledMs, falseDeaths } = runPodEvent({ event, nodes: 12, millicores: 100, discovery, seed: 1 })
    expect(settledMs).toBeLessThan(10_000)
    expect(falseDeaths).toBe(0)
  })
})

it('a start of pods takes longer with a lower CPU limit', () => {
  const settledMsAt = (millicores: number): number =>
    runPodEvent({ event: 'start', nodes: 12, millicores, discovery: 'address', seed: 1 }).settledMs ?? Number.NaN
  expect(settledMsAt(100)).toBeGreaterThan(2 * settledMsAt(1_000))
})

it('a rolling deploy delays calls only if old pods stop as soon as their successors are ready', () => {
  const rollout = { nodes: 8, millicores: 100, replicas: 1, replaced: 7, surge: 4, seed: 1 }
  expect(runRollout({ ...rollout, minReadyMs: 0 }).delayed).toBeGreaterThan(0)
  expect(runRollout({ ...rollout, minReadyMs: 10_000 })).toMatchObject({ delayed: 0, falseDeaths: 0 })
})
