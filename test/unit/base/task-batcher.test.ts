import { expect, it } from 'vitest'
import { TaskBatcher } from '../../../src/base/task-batcher.ts'

/** Returns a batcher, and a function that starts the next turn of the event loop. */
function setup() {
  const due: (() => void)[] = []
  const batcher = new TaskBatcher({
    setImmediate: (callback) => {
      due.push(callback)
      return () => {}
    },
  })
  const turn = (): void => {
    for (const callback of due.splice(0)) callback()
  }
  return { batcher, turn, due }
}

it.each([40, 400])('runs every task within 20 turns when %i new tasks arrive per turn', (each) => {
  const { batcher, turn } = setup()
  let slowest = 0
  let now = 0
  for (; now < 1_000; now++) {
    const at = now
    const arrive = (): void => {
      slowest = Math.max(slowest, now - at)
    }
    for (let i = 0; i < each; i++) batcher.run(arrive)
    turn()
  }
  expect(slowest).toBeLessThan(20)
})
