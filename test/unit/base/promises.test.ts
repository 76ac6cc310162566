/** Waiting with a timeout. */
import { expect, it, vi } from 'vitest'
import { systemClock } from '../../../src/base/clock.ts'
import { within } from '../../../src/base/promises.ts'

it.each([2 ** 31, Infinity])('within sets a timer that Node.js supports for a timeout of %d ms', async (ms) => {
  const setTimeout = vi.fn(systemClock.setTimeout)
  await within(Promise.resolve(), ms, { ...systemClock, setTimeout })
  expect(setTimeout).toHaveBeenCalledWith(expect.any(Function), 2 ** 31 - 1)
})
