/** Open-loop load: calls begin at seeded Poisson arrival times, however many earlier calls are still unanswered. */
import { setTimeout as sleep } from 'node:timers/promises'
import { type Random, randomInt, seededRandom } from '../../src/base/random.ts'
import { machineMs } from '../lib/clock.ts'
import type { Load } from './protocol.ts'
import type { CallRecord } from './score.ts'
import type { Caller } from './systems.ts'

/** Returns the arrival times in milliseconds from the start. */
export function poissonArrivals(phases: Load['phases'], random: Random): number[] {
  const arrivals: number[] = []
  let fromMs = 0
  for (const { rate, untilMs } of phases) {
    const gapMs = (): number => (-Math.log(1 - random()) * 1_000) / rate
    for (let at = fromMs + gapMs(); at < untilMs; at += gapMs()) arrivals.push(at)
    fromMs = untilMs
  }
  return arrivals
}

/** Gives each arrival to a random caller, and resolves when every call has ended. */
export async function runLoad(callers: readonly Caller[], load: Load): Promise<CallRecord[]> {
  const random = seededRandom(load.seed)
  const elapsedMs = (): number => machineMs() - load.startAt
  const calls: Promise<CallRecord>[] = []
  let wokeAt = elapsedMs()
  for (const dueAt of poissonArrivals(load.phases, random)) {
    // The clock is read once for each wake-up, so that a process that falls behind still yields to read its answers.
    while (wokeAt < dueAt) {
      await sleep(Math.max(1, Math.ceil(dueAt - elapsedMs())))
      wokeAt = elapsedMs()
    }
    const caller = callers[randomInt(random, callers.length)] as Caller
    const sentAt = elapsedMs()
    calls.push(
      caller
        .call(load.target, load.timeoutMs)
        .then((failure) => ({ dueAt, sentAt, endedAt: elapsedMs(), ...(failure === undefined ? {} : { failure }) })),
    )
  }
  return Promise.all(calls)
}
