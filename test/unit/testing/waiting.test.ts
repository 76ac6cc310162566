/** What `settled` and `until` wait for. */
import { afterEach, expect, test } from 'vitest'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const meta = { text: 'x'.repeat(1_000) }

let net: TestNetwork
afterEach(() => net.close())

test('settled() waits for a meta that is too large for gossip', async () => {
  net = createTestNetwork({ seed: 1, latencyMs: 50 })
  const [provider, caller] = [await net.node(), await net.node()]
  await net.settled()
  await provider.provide('search', {}, { meta })
  await net.settled()
  expect(caller.getInstances('search')[0]?.meta).toEqual(meta)
})

test('settled() does not wait for a meta behind a cut link', async () => {
  net = createTestNetwork({ seed: 1, latencyMs: 2 })
  const [, provider, caller] = [await net.node(), await net.node(), await net.node()]
  await net.settled()
  net.cut(provider, caller)
  await provider.provide('search', {}, { meta })
  await net.settled()
  const before = net.now()
  await net.settled()
  expect([net.now(), caller.getInstances('search')[0]?.metaPending]).toEqual([before, true])
})

test('settled() resolves at its time limit if only a meta is missing', async () => {
  net = createTestNetwork({ seed: 1, latencyMs: 50 })
  const [provider, caller] = [await net.node(), await net.node()]
  await net.settled()
  await provider.provide('search', {}, { meta })
  await net.until(() => caller.getInstances('search').length === 1)
  await net.settled({ timeout: 10 })
  expect(caller.getInstances('search')[0]?.metaPending).toBe(true)
})

test.each(['virtual', 'real'] as const)('until() accepts a truthy object in %s time', async (time) => {
  net = createTestNetwork({ time })
  await expect(net.until(() => ({}) as never, { timeout: 100 })).resolves.toBeUndefined()
})

test.each(['virtual', 'real'] as const)('until() refuses an async condition in %s time', async (time) => {
  net = createTestNetwork({ time })
  await expect(net.until((async () => false) as never, { timeout: 100 })).rejects.toMatchObject({
    code: 'INVALID_ARGUMENT',
    message: expect.stringContaining('use a synchronous function'),
  })
})

test('settled() stops waiting for a meta when the node that lacks it closes', async () => {
  net = createTestNetwork({ seed: 1, latencyMs: 50 })
  const [provider, caller] = [await net.node(), await net.node()]
  await net.settled()
  await provider.provide('search', {}, { meta })
  await net.until(() => caller.getInstances('search').length === 1)
  const before = net.now()
  await Promise.all([net.settled(), caller.clock.sleep(20).then(() => caller.close())])
  expect(net.now() - before).toBeLessThan(1_000)
})
