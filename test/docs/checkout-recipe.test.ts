/** The checkout of the guide to the HTTP gateway, whose client disconnects during the charge. */
import { expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../src/http/index.js'
import { defineService, detached, method } from '../../src/index.js'
import { createTestNetwork } from '../../src/testing/index.js'
import { recipeText, runCode } from '../support/docs/recipe.js'

const RECIPE = recipeText('http', 'const Checkout').replace('await node.provide', 'const provided = node.provide')

it.each([
  ['ships a paid order', detached, ['charged 7', 'shipped 7']],
  ['stops after the charge without detached', (work: () => unknown) => work(), ['charged 7']],
])('a checkout whose client has left %s', async (_name, detached, expected) => {
  await using net = createTestNetwork({ latencyMs: 1 })
  const [node, backend] = [await net.node(), await net.node()]
  const [steps, client] = [[] as string[], new AbortController()]
  await backend.provide('steps', {
    async run(step: string) {
      steps.push(step)
      client.abort()
      await backend.clock.sleep(100)
    },
  })
  const payments = { charge: (id: string) => node.callCb('steps', 'run', [`charged ${id}`]) }
  const shipping = { send: (id: string) => node.callCb('steps', 'run', [`shipped ${id}`]) }
  const scope = { node, defineService, detached, method, z, payments, shipping }
  const { Checkout, provided } = runCode(RECIPE, '{ Checkout, provided }', scope)
  await net.run(provided)
  await net.settled()
  const request = new Request('http://shop.test/orders/7/payment', { method: 'POST', signal: client.signal })
  await net.run(createGateway(node, [Checkout]).fetch(request))
  await net.advance(1_000)
  expect(steps).toEqual(expected)
})
