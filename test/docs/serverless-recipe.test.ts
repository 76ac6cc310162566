/** The serverless function of the guide, on a test network. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { defineService, method } from '../../src/index.ts'
import { createTestNetwork, type TestClientOptions } from '../../src/testing/index.ts'
import { runRecipe } from '../support/docs/recipe.ts'

it('the serverless function survives a start while the cluster is down, and then keeps one client', async () => {
  const net = createTestNetwork({ cluster: 'shop', latencyMs: 1 })
  onTestFinished(() => net.close())
  const createClient = vi.fn((options: TestClientOptions) => net.client({ ...options, seeds: ['reports'] }))
  const handler = runRecipe('clients', '// handler.ts', 'handler', { createClient, defineService, method })
  await expect(handler({ day: 'Monday' })).rejects.toMatchObject({ code: 'JOIN_FAILED' })

  const provider = await net.node({ name: 'reports' })
  await provider.provide('reports', { build: (day: string) => day.length }, { version: '1.0.0' })
  expect(await net.run(Promise.all([handler({ day: 'Monday' }), handler({ day: 'Tuesday' })]))).toEqual([6, 7])
  await net.advance(600_000)
  expect(await net.run(handler({ day: 'Wednesday' }))).toBe(9)
  expect(createClient).toHaveBeenCalledTimes(2)
})
