/** `leave` lets the outgoing calls of a node finish, for example those of an HTTP gateway. */
import { setTimeout as pause } from 'node:timers/promises'
import { afterEach, expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { TestNodes } from '../../support/nodes/test-nodes.ts'

const RUN_MS = 300
const nodes = new TestNodes()
afterEach(() => nodes.close())

async function gateway(): Promise<{ readonly web: ShoalNode; readonly orders: ShoalNode }> {
  const [orders, web] = await nodes.startAll('orders', 'web')
  await orders.provide('orders', {
    place: () => pause(RUN_MS, 'placed'),
    async *list() {
      yield 'first'
      await pause(RUN_MS)
      yield 'last'
    },
    never: () => new Promise(() => {}),
    async *changes() {
      await new Promise(() => {})
    },
  })
  await web.waitForServices(['orders'])
  return { web, orders }
}

async function lastOf(items: AsyncIterable<unknown>): Promise<unknown> {
  let last: unknown
  for await (const item of items) last = item
  return last
}

it.each<[string, (web: ShoalNode, orders: ShoalNode) => Promise<unknown>, unknown]>([
  ['a call', (web) => web.callCb('orders', 'place', []), 'placed'],
  ['a stream', (web) => lastOf(web.streamCb('orders', 'list', [])), 'last'],
  [
    'a call that waits for its service',
    (web, orders) => {
      void pause(RUN_MS).then(() => orders.provide('late', { get: () => 'late' }))
      return web.remote('late', 'get', [])
    },
    'late',
  ],
])('%s is answered before the node has left', async (_, call, answer) => {
  const { web, orders } = await gateway()
  const answered = call(web, orders).catch((error: unknown) => error)
  await pause(50)
  await web.leave()
  await web.close()
  expect(await answered).toBe(answer)
})

/** Longer than the test timeout, so that a `leave` which waits for this time fails the test. */
const LONG_MS = 600_000

it.each<[string, (web: ShoalNode) => Promise<unknown>, number]>([
  ['a stream without an end', (web) => lastOf(web.streamCb('orders', 'changes', [], { timeout: Infinity })), LONG_MS],
  ['a call that takes longer than `drain`', (web) => web.callCb('orders', 'never', [], { timeout: LONG_MS }), 100],
])('%s does not delay the leave', async (_, call, drain) => {
  const { web } = await gateway()
  const ended = call(web).catch(() => {})
  await pause(50)
  await web.leave({ drain })
  await web.close()
  await ended
})
