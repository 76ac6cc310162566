import { setImmediate as nextTurn } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, it, onTestFinished } from 'vitest'
import { createTestNetwork } from '../../../src/testing/index.ts'

setFlagsFromString('--expose-gc')
const collectGarbage: () => void = runInNewContext('gc')

it('a test network releases a node that has shut down and was replaced', async () => {
  const network = createTestNetwork({ seed: 1 })
  onTestFinished(() => network.close())
  const runNode = async (): Promise<WeakRef<object>> => {
    const node = await network.node()
    await network.run(node.shutdown())
    return new WeakRef(node)
  }
  await network.node()
  const closed = await runNode()
  await network.node()
  await network.advance(60_000)
  await nextTurn()
  collectGarbage()
  expect(closed.deref()?.constructor.name).toBeUndefined()
})
