/** The test network must work if fake timers were installed before it was imported, as a setup file does. */
import { afterEach, expect, it, vi } from 'vitest'

afterEach(() => {
  vi.useRealTimers()
})

it('a test network that is imported under fake timers still advances its time', async () => {
  vi.useFakeTimers()
  const { createTestNetwork } = await import('../../../src/testing/index.ts')
  await using net = createTestNetwork()
  const a = await net.node({ name: 'a' })
  const b = await net.node({ name: 'b' })
  await b.provide('echo', { echo: (text: string) => text })
  await net.settled()
  expect(await net.run(a.callCb('echo', 'echo', ['hi']))).toBe('hi')
})
