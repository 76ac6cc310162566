/** Nodes with real sockets keep working in a user's test that fakes the global timers. */
import { afterEach, expect, it, vi } from 'vitest'
import { TestNodes } from '../../support/nodes/test-nodes.ts'

const nodes = new TestNodes()
afterEach(() => nodes.close())

it('a real node publishes, calls and streams while timers are faked, and afterwards', async () => {
  const [a, b] = await nodes.startAll('a', 'b')
  const received: unknown[] = []
  await a.subscribe('order', (data) => void received.push(data))
  async function* blocks(): AsyncGenerator<Uint8Array> {
    for (let i = 0; i < 50; i++) yield new Uint8Array(65_536)
  }
  await b.provide('echo', { echo: (text: string) => text, blocks })
  await a.waitForServices(['echo'])
  vi.useFakeTimers()
  try {
    expect(await a.publish('order', 1)).toBe(1)
    expect(await Promise.all([1, 2, 3].map((n) => a.callCb('echo', 'echo', [n])))).toEqual([1, 2, 3])
    let read = 0
    for await (const _ of a.streamCb('echo', 'blocks', [])) read++
    expect(read).toBe(50)
  } finally {
    vi.useRealTimers()
  }
  expect(await a.publish('order', 2)).toBe(1)
  expect(await Promise.all([1, 2, 3].map((n) => a.callCb('echo', 'echo', [n])))).toEqual([1, 2, 3])
  expect(received).toEqual([1, 2])
})
