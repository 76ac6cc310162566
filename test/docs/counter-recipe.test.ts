/** Runs the counter of the guide "Extending shoal" under load. Virtual time. */
import { expect, it, onTestFinished } from 'vitest'
import { defineService, method } from '../../src/index.ts'
import { createTestNetwork } from '../../src/testing/index.ts'
import { recipeText, runCode } from '../support/docs/recipe.ts'

it('the counter keeps the visits that arrive while its node shuts down', async () => {
  const [recipe = ''] = recipeText('extending', 'const Visits').split('const net')
  const countVisits = runCode(recipe, 'countVisits', { defineService, method })
  const net = createTestNetwork({ seed: 1, latencyMs: 2 })
  onTestFinished(() => net.close())
  const [leaving, staying, web] = [await net.node(), await net.node(), await net.node()]
  await countVisits(leaving)
  const counter = await countVisits(staying)
  await net.settled()
  const pending: Promise<unknown>[] = []
  for (let visit = 0; visit < 100; visit++) {
    pending.push(web.callCb('visits', 'add', [1]))
    if (visit === 50) pending.push(leaving.shutdown())
    await net.advance(1)
  }
  await net.run(Promise.all(pending))
  expect(counter.total()).toBe(100)
})
