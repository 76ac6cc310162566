/** Runs the limit for each key of the guide on overload, in the situations that load shedding cannot help. Virtual time. */
import { expect, it } from 'vitest'
import { z } from 'zod'
import { defineService, method } from '../../src/index.ts'
import { createTestNetwork } from '../../src/testing/index.ts'
import { Pool } from '../sim/workloads/workload-run.ts'
import { recipeText, runCode } from '../support/docs/recipe.ts'

const RECIPE = `async function provideRooms() { ${recipeText('overload', 'const Rooms')} }`

it.each([
  ['its waiting calls hold connections', 20, 1],
  ['idle keys make most of the calls', Number.POSITIVE_INFINITY, 4],
])('only the excess calls of a hot key fail if %s', async (_situation, connections, idlePerTick) => {
  await using net = createTestNetwork({ latencyMs: 1 })
  const [node, web] = [await net.node(), await net.node()]
  const [pool, lock] = [new Pool(connections), new Pool(1)]
  const query = (): Promise<void> => net.sleep(50)
  const applyEdit = (room: string): Promise<void> => pool.use(() => (room === 'hot' ? lock.use(query) : query()))
  await net.run(runCode(RECIPE, 'provideRooms()', { defineService, method, z, node, applyEdit }))
  await net.settled()
  const edit = (key: string): Promise<string> =>
    web.callCb('rooms', 'edit', [key, 'text'], { key, timeout: 1_000 }).then(
      () => 'ok',
      (error) => error.remote?.code ?? error.code,
    )
  const hot: Promise<string>[] = []
  const idle: Promise<string>[] = []
  for (let tick = 0; tick < 200; tick++) {
    hot.push(edit('hot'))
    for (let count = 0; count < idlePerTick; count++) idle.push(edit(`room-${idle.length}`))
    await net.advance(25)
  }
  expect(new Set(await net.run(Promise.all(idle)))).toEqual(new Set(['ok']))
  const results = await net.run(Promise.all(hot))
  expect(new Set(results)).toEqual(new Set(['ok', 'ROOM_BUSY']))
  expect(results.filter((result) => result === 'ok').length).toBeGreaterThanOrEqual(100)
})
