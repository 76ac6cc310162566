/** The queues, concurrency slots and backoffs of one alarm name, on a clock that the test sets. */
import { setImmediate } from 'node:timers/promises'
import { beforeEach, expect, it } from 'vitest'
import { Lane, type Outcome } from '../../../../src/keyed/alarms/lane.ts'
import { hang } from '../../../support/add-ons/keyed-store-scene.ts'

let now: number
let started: string[]
beforeEach(() => {
  now = 0
  started = []
})

function createLane(concurrency: number, run: () => Outcome | Promise<Outcome>): Lane {
  return new Lane({
    clock: { now: () => now, wallTime: () => now, sleep: hang },
    concurrency,
    isOwner: () => true,
    isLate: () => false,
    onTimeout() {},
    async attempt({ key }) {
      started.push(key)
      return run()
    },
  })
}

/** Lists keys as due at a time, and returns the keys that have started as a result. */
async function poll(lane: Lane, time: number, keys: readonly string[]): Promise<string[]> {
  now = time
  for (const key of keys) lane.handleDue(key)
  lane.handleScanEnd(time)
  await setImmediate()
  return started.splice(0)
}

it.each<[Outcome, number[]]>([
  ['failed', [1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]],
  ['again', [100, 100]],
])('after the outcome %s, a key waits for %j ms, even if it is saved in between', async (outcome, delays) => {
  const lane = createLane(1, () => outcome)
  await poll(lane, 0, ['k'])
  for (const delay of delays) {
    lane.handleSave('k', true)
    expect(await poll(lane, now + delay - 1, ['k'])).toEqual([])
    expect(await poll(lane, now + 1, ['k'])).toEqual(['k'])
  }
})

it('forgets a backoff once a save or a poll shows that the alarm is not due', async () => {
  const lane = createLane(1, () => 'failed')
  await poll(lane, 0, ['saved', 'unlisted', 'due'])
  await poll(lane, 1, ['saved', 'due'])
  lane.handleSave('saved', false)
  expect(await poll(lane, 2, ['saved', 'unlisted', 'due'])).toEqual(['saved', 'unlisted'])
})

it('lets saved, polled and failed keys take turns', async () => {
  const lane = createLane(1, () => 'failed')
  await poll(lane, 0, ['failed1', 'failed2'])
  for (const key of ['saved1', 'saved2']) lane.handleSave(key, true)
  const order = await poll(lane, 1_000, ['failed1', 'failed2', 'polled1', 'polled2'])
  expect(order).toEqual(['saved1', 'failed1', 'polled1', 'saved2', 'failed2', 'polled2'])
})

it('gives failed keys at most half of the slots', async () => {
  const lane = createLane(4, () => (now === 0 ? 'failed' : hang()))
  const failed = await poll(lane, 0, ['a', 'b', 'c', 'd'])
  expect(await poll(lane, 1_000, [...failed, 'x', 'y', 'z'])).toEqual(['a', 'b', 'x', 'y'])
})

it('queues at most 5,000 keys behind the running key, and accepts the others from a later poll', async () => {
  const lane = createLane(1, () => 'done')
  const keys = Array.from({ length: 5_002 }, (_, index) => String(index))
  expect(await poll(lane, 0, keys)).toHaveLength(5_001)
  expect(await poll(lane, 1_000, ['5001'])).toEqual(['5001'])
})

it('accepts a new key while 5,000 keys that stay due are queued', async () => {
  const lane = createLane(1, () => 'again')
  const busy = Array.from({ length: 5_001 }, (_, index) => String(index))
  await poll(lane, 0, busy)
  expect(await poll(lane, 1_000, [...busy, 'new'])).toEqual([...busy, 'new'])
})

it('limits its queue again once the keys that stayed due have run', async () => {
  const lane = createLane(1, () => (now === 0 ? 'again' : 'done'))
  await poll(lane, 0, ['a', 'b'])
  await poll(lane, 1_000, ['a', 'b'])
  const keys = Array.from({ length: 5_002 }, (_, index) => String(index))
  expect(await poll(lane, 2_000, keys)).toHaveLength(5_001)
})
