/** The signal of a `keepOne` worker that fails. Virtual time. */
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { keepOne, type WorkContext } from '../../../src/once/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

let net: TestNetwork
let node: ShoalNode
let faults: string[]
let signals: AbortSignal[]
beforeEach(async () => {
  net = createTestNetwork()
  node = await net.node()
  faults = []
  signals = []
  node.on('fault', ({ message }) => faults.push(message))
})
afterEach(() => net.close())

/** Throws, returns early, throws again, and then runs until its signal is aborted. */
async function work({ signal }: WorkContext): Promise<void> {
  const attempt = signals.push(signal)
  if (attempt === 1 || attempt === 3) throw new Error('the database is down')
  if (attempt > 3) await node.clock.sleep(1_000_000, { signal })
}

it.each([
  [{}, true],
  [{ abortOnFailure: true }, true],
  [{ abortOnFailure: false }, false],
])('with the options %j, a failure aborts the signal of its attempt: %s', async (options, isAborted) => {
  const worker = await keepOne(node, 'relay', work, options)
  await net.until(() => signals.length === 4)
  expect(signals.map(({ aborted }) => aborted)).toEqual([isAborted, isAborted, isAborted, false])
  expect(faults).toHaveLength(3)
  await net.run(worker.stop())
  expect(signals[3]?.reason.message).toContain('the worker was stopped')
})

it('a failure is reported even if an abort listener stops the worker', async () => {
  const stopOnAbort = ({ signal }: WorkContext): void => signal.addEventListener('abort', () => void worker.stop())
  const worker = await keepOne(node, 'relay', stopOnAbort)
  await net.advance(5_000)
  expect(faults).toEqual([expect.stringContaining("'relay' returned")])
})

it("an attempt's signal shows an expired lease before any timer has fired", async () => {
  await keepOne(node, 'relay', work, { lease: 2_000 })
  await net.until(() => signals.length === 4)
  const afterStall = node.clock.now() + 2_000
  const now = vi.spyOn(node.clock, 'now').mockReturnValue(afterStall)
  expect(() => signals[3]?.throwIfAborted()).toThrow()
  now.mockRestore()
})
