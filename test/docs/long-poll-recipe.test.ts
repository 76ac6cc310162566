/** The relayed long poll of the guide to the HTTP gateway, whose client disconnects before a job arrives. */
import { expect, it } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../src/http/index.ts'
import { currentCall, defineService, method } from '../../src/index.ts'
import { createTestNetwork } from '../../src/testing/index.ts'
import { recipeText, runCode } from '../support/docs/recipe.ts'

const RECIPE = recipeText('http', 'const Queue').replace('await node.provide', 'const provided = node.provide')

it.each([
  ['leaves the job in the queue', currentCall, ['job']],
  ['takes the job if its signal is not passed on', () => undefined, []],
])('a relayed long poll whose client has left %s', async (_name, callOfRecipe, expected) => {
  await using net = createTestNetwork({ latencyMs: 1 })
  const [node, backend] = [await net.node(), await net.node()]
  const [jobs, client] = [['job'], new AbortController()]
  const scope = { node, currentCall: callOfRecipe, defineService, method, z }
  const { Jobs, Queue, provided } = runCode(RECIPE, '{ Jobs, Queue, provided }', scope)
  await backend.provide(Queue, {
    async take() {
      const signal = currentCall()?.signal
      client.abort()
      await backend.clock.sleep(100)
      signal?.throwIfAborted()
      return jobs.pop()
    },
  })
  await net.run(provided)
  await net.settled()
  const request = new Request('http://shop.test/jobs/next', { method: 'POST', signal: client.signal })
  await net.run(createGateway(node, [Jobs]).fetch(request))
  await net.advance(1_000)
  expect(client.signal.aborted).toBe(true)
  expect(jobs).toEqual(expected)
})
