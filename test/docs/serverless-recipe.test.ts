/** The serverless function of the guide, on a test network. */
import { readFileSync } from 'node:fs'
import { compileFunction } from 'node:vm'
import { expect, it, onTestFinished, vi } from 'vitest'
import { defineService, method } from '../../src/index.js'
import { codeBlocks } from '../support/docs/code-blocks.js'
import { createTestNetwork, type TestClientOptions } from '../support/nodes/test-network.js'

const PAGE = readFileSync(new URL('../../docs/guide/clients.md', import.meta.url), 'utf8')
const RECIPE = codeBlocks('', PAGE).find(({ code }) => code.startsWith('// handler.ts'))!.code

it('the serverless function survives a start while the cluster is down, and then keeps one client', async () => {
  const net = createTestNetwork({ cluster: 'shop', latencyMs: 1 })
  onTestFinished(() => net.close())
  const createClient = vi.fn((options: TestClientOptions) => net.client({ ...options, seeds: ['reports'] }))
  const script = RECIPE.replace(/^import .*|^export |<\[.*>|: Promise<\w+>( \| undefined)?|: \{ day: string \}/gm, '')
  const scope = { createClient, defineService, method }
  const handler = compileFunction(`${script}; return handler`, Object.keys(scope))(...Object.values(scope))
  await expect(handler({ day: 'Monday' })).rejects.toMatchObject({ code: 'JOIN_FAILED' })

  const provider = await net.node({ name: 'reports' })
  await provider.provide('reports', { build: (day: string) => day.length }, { version: '1.0.0' })
  expect(await net.run(Promise.all([handler({ day: 'Monday' }), handler({ day: 'Tuesday' })]))).toEqual([6, 7])
  await net.advance(600_000)
  expect(await net.run(handler({ day: 'Wednesday' }))).toBe(9)
  expect(createClient).toHaveBeenCalledTimes(2)
})
