/** A join on a high-latency link, where every step comes close to its timeout. Runs in virtual time. */
import { expect, it } from 'vitest'
import { createTestNetwork } from '../../../../src/testing/index.ts'

it('a join succeeds although its exchanges and admission hooks each take nearly their full timeout', async () => {
  const net = createTestNetwork({ latencyMs: 0 })
  try {
    const a = await net.node({ name: 'a', seeds: [] })
    const slowly = (): Promise<true> => net.sleep(4_900).then(() => true as const)
    const b = await net.node({ name: 'b', seeds: [], admitMerge: slowly, admitMember: slowly })
    net.setLatency(1_450) // Connecting may take up to 3 s, and a hook up to 5 s.
    await net.run(b.join([a.address]))
    expect(b.members().map(({ name }) => name)).toContain('a')
  } finally {
    await net.close()
  }
})
