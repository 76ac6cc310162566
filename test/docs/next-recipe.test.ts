/** The Next.js route module of the guide, loaded as Next.js loads it: during the build, and again after each edit. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../src/http/index.ts'
import { defineService, method } from '../../src/index.ts'
import { createTestNetwork } from '../../src/testing/index.ts'
import { recipeText, runCode } from '../support/docs/recipe.ts'

const RECIPE = recipeText('http', '// app/api/')

/** Returns a function that loads the module again. All its copies share one `globalThis`, as in one server process. */
async function setUp() {
  const net = createTestNetwork({ latencyMs: 1 })
  onTestFinished(() => net.close())
  const node = await net.node({ name: 'web' })
  const Orders = defineService('orders', { version: '1.0.0' }, { get: method<[{ id: number }], string>() })
  await node.provide(Orders, { get: ({ id }) => `order ${id}` })
  const createNode = vi.fn(async () => node)
  const scope = { createNode, createGateway, defineService, method, z, globalThis: {} }
  const load = (source = RECIPE): ((path: string) => Promise<unknown>) => {
    const handle = runCode(source, 'handle', scope)
    return async (path) => (await handle(new Request(`http://shop.test${path}`))).json()
  }
  return { createNode, load }
}

it('the Next.js recipe starts no node when it is loaded, and one node for all requests and edits', async () => {
  const { createNode, load } = await setUp()
  const get = load()
  expect(createNode).not.toHaveBeenCalled()
  expect(await Promise.all([get('/api/orders/1'), get('/api/orders/2')])).toEqual(['order 1', 'order 2'])
  const getEdited = load(RECIPE.replace('GET /orders/:id', 'GET /edited/:id'))
  expect(await getEdited('/api/edited/3')).toBe('order 3')
  expect(createNode).toHaveBeenCalledOnce()
})

it('the Next.js recipe starts the node again on the request after a failed start', async () => {
  const { createNode, load } = await setUp()
  createNode.mockRejectedValueOnce(new Error('the port is in use'))
  const get = load()
  await expect(get('/api/orders/1')).rejects.toThrow('the port is in use')
  expect(await get('/api/orders/1')).toBe('order 1')
})
