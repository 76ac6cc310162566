/**
 * The arguments of a finished call must be freed by a minor garbage collection. If they reach the old generation
 * instead, garbage collection takes a quarter of a busy provider's time.
 *
 * The test covers the references that shoal holds. It does not cover V8's pretenuring, which `vitest.config.ts` disables:
 * `test/process/memory/pretenuring.test.ts` covers that.
 */
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, it, onTestFinished } from 'vitest'
import { createTestNetwork } from '../../../../src/testing/index.ts'

setFlagsFromString('--expose-gc')
const gc = runInNewContext('gc') as (options?: { type: 'minor' }) => void

const CALLS = 600
const IN_FLIGHT = 12
const NUMBERS = Array.from({ length: 3_000 }, () => 1)
/** A decoded array takes 8 bytes for each item. */
const ARGUMENT_BYTES = 8 * NUMBERS.length

function oldGenerationBytes(): number {
  // An object moves to the old generation when it survives its second minor collection.
  gc({ type: 'minor' })
  gc({ type: 'minor' })
  return getHeapSpaceStatistics().find((space) => space.space_name === 'old_space')?.space_used_size ?? Number.NaN
}

it.each([
  { condition: 'metrics are enabled', hasMetrics: true, method: 'store' },
  { condition: 'the handler is async', hasMetrics: false, method: 'storeLater' },
  { condition: 'the result is a short stream', hasMetrics: false, method: 'stream' },
])('the arguments of finished calls stay out of the old generation if $condition', async ({ hasMetrics, method }) => {
  const net = createTestNetwork({ seed: 1 })
  onTestFinished(() => net.close())
  const provider = await net.node()
  const caller = await net.node()
  if (hasMetrics) provider.metrics()
  const waiting: (() => void)[] = []
  const untilAllArrived = (): Promise<void> =>
    new Promise((resolve) => {
      if (waiting.push(resolve) === IN_FLIGHT) for (const release of waiting.splice(0)) release()
    })
  await provider.provide('lists', {
    store: () => {},
    storeLater: untilAllArrived,
    async *stream() {
      yield await untilAllArrived()
    },
  })
  await net.settled()
  const callOnce = async (): Promise<void> => {
    if (method !== 'stream') await caller.callCb('lists', method, [NUMBERS])
    else for await (const _ of caller.streamCb('lists', method, [[...NUMBERS]]));
  }
  const callMany = async (calls: number): Promise<void> => {
    for (let made = 0; made < calls; made += IN_FLIGHT) await Promise.all(Array.from({ length: IN_FLIGHT }, callOnce))
  }
  await callMany(IN_FLIGHT)
  gc()
  const before = oldGenerationBytes()
  await callMany(CALLS)
  expect((oldGenerationBytes() - before) / (CALLS * ARGUMENT_BYTES)).toBeLessThan(0.2)
})
