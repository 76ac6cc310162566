import { expect, it } from 'vitest'
import { randomInt, seededRandom } from '../../../../src/base/random.ts'
import { BroadcastQueue } from '../../../../src/membership/gossip/broadcast-queue.ts'
import { TEST_SEED } from '../../../support/suite-size.ts'

const bytes = (length: number, fill = 1): Uint8Array => new Uint8Array(length).fill(fill)
const relayed = (key: string, payload: Uint8Array) => ({ key, bytes: payload, own: false })
const fills = (taken: readonly Uint8Array[]): number[] => taken.map((part) => part[0]!)

it('a newer broadcast replaces an older one with the same key and resets the transmit count', () => {
  const queue = new BroadcastQueue(10)
  queue.add(relayed('a', bytes(10, 1)))
  expect(fills(queue.take(100, 2, 3))).toEqual([1])
  queue.add(relayed('a', bytes(10, 2)))
  expect(queue.size).toBe(1)
  for (let i = 0; i < 3; i++) expect(fills(queue.take(100, 2, 3))).toEqual([2])
  expect(queue.take(100, 2, 3)).toEqual([])
})

it('the broadcast with the fewest transmissions is sent first', () => {
  const queue = new BroadcastQueue(10)
  queue.add(relayed('old', bytes(10, 1)))
  queue.take(12, 2, 5)
  queue.add(relayed('new', bytes(10, 2)))
  expect(fills(queue.take(12, 2, 5))).toEqual([2])
  expect(fills(queue.take(24, 2, 5)).sort()).toEqual([1, 2])
})

it('at equal transmit counts, local broadcasts are sent before relayed ones, each in arrival order', () => {
  const queue = new BroadcastQueue(10)
  for (const fill of [1, 2]) queue.add(relayed(`r${fill}`, bytes(10, fill)))
  for (const fill of [3, 4]) queue.add({ key: `o${fill}`, bytes: bytes(10, fill), own: true })
  expect(fills(queue.take(48, 2, 5))).toEqual([3, 4, 1, 2])
  expect(fills(queue.take(48, 2, 5))).toEqual([3, 4, 1, 2])
})

it('a broadcast is removed when it reaches the retransmit limit', () => {
  const queue = new BroadcastQueue(10)
  queue.add(relayed('a', bytes(10)))
  for (let i = 0; i < 4; i++) expect(queue.take(100, 2, 4)).toHaveLength(1)
  expect(queue.size).toBe(0)
  expect(queue.take(100, 2, 4)).toEqual([])
})

it('a full queue drops the broadcast that was sent most often', () => {
  const queue = new BroadcastQueue(2)
  queue.add(relayed('often', bytes(10, 1)))
  queue.take(12, 2, 9)
  queue.add(relayed('once', bytes(10, 2)))
  queue.add(relayed('never', bytes(10, 3)))
  expect(fills(queue.take(100, 2, 9))).toEqual([2, 3])
  expect(queue.size).toBe(2)
  expect(queue.dropped).toBe(1)
})

it('a broadcast that does not fit into the packet is skipped in favour of a smaller one', () => {
  const queue = new BroadcastQueue(10)
  queue.add(relayed('large', bytes(60, 1)))
  queue.add(relayed('huge', bytes(90, 2)))
  queue.add(relayed('small', bytes(20, 3)))
  expect(fills(queue.take(90, 2, 4))).toEqual([1, 3])
  expect(fills(queue.take(91, 2, 4))).not.toContain(2)
  expect(fills(queue.take(92, 2, 4))).toEqual([2])
})

it('with random sizes, every packet stays within its budget and every broadcast reaches exactly the retransmit limit', () => {
  const seed = TEST_SEED
  const random = seededRandom(seed)
  const queue = new BroadcastQueue(500)
  const sent = new Map<number, number>()
  for (let id = 0; id < 200; id++) {
    const payload = bytes(2 + randomInt(random, 80), id & 255)
    queue.add(relayed(`r${id}`, payload))
    sent.set(id, 0)
  }
  for (let round = 0; queue.size > 0; round++) {
    expect(round, `seed ${seed}`).toBeLessThan(2_000)
    const budget = 90 + randomInt(random, 400)
    const taken = queue.take(budget, 2, 3)
    const used = taken.reduce((sum, part) => sum + part.length + 2, 0)
    expect(used, `seed ${seed}`).toBeLessThanOrEqual(budget)
    for (const part of taken) sent.set(part[0]!, sent.get(part[0]!)! + 1)
  }
  expect([...sent.values()], `seed ${seed}`).toEqual(new Array(200).fill(3))
})

it('the completion callback runs once when a broadcast is finished or evicted, but not when it is replaced', () => {
  const finished: string[] = []
  const queue = new BroadcastQueue(2)
  queue.add(relayed('replaced', bytes(5)), () => finished.push('replaced, first'))
  queue.add(relayed('replaced', bytes(5)), () => finished.push('replaced, second'))
  queue.take(100, 2, 9)
  queue.add(relayed('b', bytes(5)), () => finished.push('b'))
  queue.add(relayed('c', bytes(5)), () => finished.push('c'))
  for (let i = 0; i < 5; i++) queue.take(100, 2, 2)
  expect(finished.sort()).toEqual(['b', 'c', 'replaced, second'])
})

it.each<[string, (queue: BroadcastQueue) => unknown]>([
  ['sent for the last time', (queue) => queue.take(12, 2, 1)],
  ['replaced by a broadcast that can wait', (queue) => queue.add({ ...relayed('a', bytes(10)), canDelay: true })],
  ['cleared', (queue) => queue.clear()],
])('the queue reports an urgent broadcast until that broadcast is %s', (_how, remove) => {
  const queue = new BroadcastQueue(10)
  queue.add({ ...relayed('b', bytes(50)), canDelay: true })
  expect(queue.hasUrgent).toBe(false)
  queue.add(relayed('a', bytes(10)))
  expect(queue.hasUrgent).toBe(true)
  remove(queue)
  expect(queue.hasUrgent).toBe(false)
})
