/** The smallest form of an open defect that the rollout of the application simulation finds. */
import { expect, it } from 'vitest'
import { defineService, method } from '../../src/index.js'
import { createTestNetwork } from '../../src/testing/index.js'

function refunds(version: string) {
  return defineService('refunds', { version, versions: 'compatible' }, { refund: method<[amount?: number], number>() })
}

// Only the caller compares versions, and a request does not say which version the caller has selected.
it.fails("a 'compatible' call in flight does not run on an older version that the same node provides next", async () => {
  await using net = createTestNetwork({ seed: 1, latencyMs: 5 })
  const rollBackDuringCall = async (): Promise<unknown> => {
    const provider = await net.node()
    const stub = (await net.node()).stub(refunds('1.1.0'))
    const registration = await provider.provide(refunds('1.1.0'), { refund: (amount) => amount ?? 100 })
    await net.settled()
    const answer = stub.refund(5).catch((error: unknown) => error)
    await registration.stop()
    await provider.provide(refunds('1.0.0'), { refund: () => 100 })
    return answer
  }
  expect(await net.run(rollBackDuringCall())).not.toBe(100)
})
