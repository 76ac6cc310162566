import { afterEach, expect, it } from 'vitest'
import { TestNodes } from '../../support/nodes/test-nodes.ts'
import { callWithSignal, listenersOf, METHODS, SERVICE } from '../../support/rpc/signal-calls.ts'
import { until } from '../../support/until.ts'

const nodes = new TestNodes()
afterEach(() => nodes.close())

it('calls of every kind that share an AbortSignal add only a few listeners, and remove them all', async () => {
  const [a, b] = await nodes.startAll('a', 'b')
  await Promise.all([a, b].map((node) => node.provide(SERVICE, METHODS)))
  await until('a sees both', () => a.getNodes(SERVICE).length === 2)
  const controller = new AbortController()
  const warnings: Error[] = []
  const onWarning = (warning: Error): unknown => warnings.push(warning)
  process.on('warning', onWarning)
  const use = await callWithSignal(a, controller.signal, 4_000)
  process.off('warning', onWarning)
  expect(use).toMatchObject({ made: 4_000, listenersLeft: 0 })
  expect(use.failed).toBeGreaterThan(400)
  expect(use.failed).toBeLessThan(1_000)
  expect(use.listenersMax).toBeGreaterThan(0)
  expect(use.listenersMax).toBeLessThan(10)
  expect(warnings.map(({ name }) => name)).not.toContain('MaxListenersExceededWarning')

  const held = a.callCb(SERVICE, 'never', [], { signal: controller.signal, nodes: ['b'] })
  controller.abort()
  await expect(held).rejects.toMatchObject({ code: 'CANCELLED' })
  expect(listenersOf(controller.signal)).toBe(0)
})
