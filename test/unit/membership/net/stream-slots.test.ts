import { expect, it } from 'vitest'
import { StreamSlots } from '../../../../src/membership/net/stream-slots.ts'

function slotsOf(streams: number, perAddress: number, bytes = 100): StreamSlots {
  return new StreamSlots({ streams, perAddress, bytes })
}

it('limits the number of open streams, in total and per address', () => {
  const slots = slotsOf(3, 2)
  expect([slots.open(1, 'a'), slots.open(2, 'a'), slots.open(3, 'a')]).toEqual([true, true, false])
  expect([slots.open(4, 'b'), slots.open(5, 'c')]).toEqual([true, false])
  slots.release(1)
  expect([slots.open(6, 'a'), slots.open(7, 'b')]).toEqual([true, false])
})

it('limits the bytes that all streams buffer together, and frees the bytes of a released stream', () => {
  const slots = slotsOf(10, 10)
  slots.open(1, 'a')
  slots.open(2, 'b')
  expect(slots.receive(1, 80)).toBe(true)
  expect(slots.receive(2, 21)).toBe(false)
  expect(slots.receive(2, 20)).toBe(true)
  slots.release(1)
  slots.release(1)
  expect(slots.receive(2, 80)).toBe(true)
  expect(slots.receive(2, 1)).toBe(false)
  expect(slots.receive(99, 1)).toBe(false)
})
