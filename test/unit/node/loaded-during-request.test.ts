/** A framework can import shoal for the first time during a request. No hook may run in that request's context. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { afterAll, expect, it, vi } from 'vitest'

const tenant = new AsyncLocalStorage<string>()
vi.resetModules()
const { createTestNetwork } = await tenant.run('importer', () => import('../../../src/testing/index.ts'))

afterAll(() => {
  tenant.disable()
  vi.resetModules()
})

it('a dead-letter hook runs in an empty context', async () => {
  await using net = createTestNetwork()
  const node = await net.node()
  const seen: unknown[] = []
  node.on('fault', () => {})
  node.onDeadLetter(() => void seen.push(tenant.getStore()))
  await node.subscribe('order.placed', () => Promise.reject(new Error('down')), { group: 'mailer', retries: 1 })
  await net.run(tenant.run('publisher', () => node.publish('order.placed', 1)))
  await net.until(() => seen.length === 1)
  expect(seen).toEqual([undefined])
})

it('a start hook that a handler triggers runs in an empty context', async () => {
  await using net = createTestNetwork()
  const node = await net.node()
  const seen: unknown[] = []
  const start = (): void => void seen.push(tenant.getStore())
  await node.provide('admin', { install: async () => void (await node.provide('reports', {}, { start })) })
  await net.run(tenant.run('caller', () => node.callCb('admin', 'install', [])))
  expect(seen).toEqual([undefined])
})
