/** `GROUP_BEHIND` distinguishes a backlog that keeps growing from one that fluctuates. Virtual time. */
import { expect, it } from 'vitest'
import { seededRandom } from '../../../src/base/random.ts'
import { isShoalError } from '../../../src/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'

/** Publishes to a group that handles two events a second, and returns the minutes in which faults were emitted. */
async function faultMinutes(
  minutes: number,
  countAt: (second: number) => number,
  { hasMember = true, handleMs = 4_000 } = {},
): Promise<number[]> {
  await using net = createTestNetwork({ seed: 1 })
  const [orders, mailer] = [await net.node(), await net.node()]
  const options = { group: 'mail', retries: 3, maxInFlight: 8 }
  const subscription = await net.run(mailer.subscribe('placed', () => net.sleep(handleMs), options))
  await net.settled()
  if (!hasMember) await net.run(subscription.stop())
  const faults: number[] = []
  let second = 0
  orders.on('fault', (fault) => isShoalError(fault, 'GROUP_BEHIND') && faults.push(Math.round(second / 60)))
  for (; second < 60 * minutes; second++) {
    for (let left = countAt(second); left > 0; left--) void orders.publish('placed', null)
    await net.advance(1_000)
  }
  return [...faults]
}

it.each([1, 2, 3])('a group that is 90 percent busy with random arrivals causes no fault (seed %i)', async (seed) => {
  const random = seededRandom(seed)
  expect(await faultMinutes(60, () => (random() < 0.45 ? 4 : 0))).toEqual([])
})

it('a group that works off each batch beside steady traffic causes no fault', async () => {
  expect(await faultMinutes(20, (second) => (second % 200 === 100 ? 180 : 1))).toEqual([])
})

it('a backlog that grows steadily causes a fault after three minutes', async () => {
  expect(await faultMinutes(4, () => 3)).toEqual([3])
})

it('a backlog that grows in batches causes a fault, although it shrinks between them', async () => {
  expect(await faultMinutes(11, (second) => (second % 180 === 0 ? 450 : 0))).toEqual([9])
})

it('a growing backlog of a group without members causes a fault after one minute', async () => {
  expect(await faultMinutes(2, () => 1, { hasMember: false })).toEqual([1])
})

it('a group that gets twice what it handles causes a fault after one minute', async () => {
  expect(await faultMinutes(2, () => 4)).toEqual([1])
})

it('a group whose handlers hang causes a fault after one minute', async () => {
  expect(await faultMinutes(2, () => 1, { handleMs: 3_600_000 })).toEqual([1])
})

it('a group that works off a batch that took five seconds to publish causes no fault', async () => {
  expect(await faultMinutes(5, (second) => (second < 5 ? 100 : 0))).toEqual([])
})
