/** The pings that search for seeds and restarted nodes, on nodes with an `admitMerge` hook. Runs in virtual time. */
import { expect, it, onTestFinished } from 'vitest'
import { createTestNetwork } from '../../../../src/testing/index.ts'

it.each(['seed', 'joiner'])('two nodes stay apart until the admitMerge hook of the %s accepts', async (side) => {
  const net = createTestNetwork({ seed: 1 })
  onTestFinished(() => net.close())
  let isOpen = false
  const hook = { admitMerge: (): boolean => isOpen }
  const seed = await net.node({ name: 'seed', seeds: [], ...(side === 'seed' ? hook : {}) })
  const joiner = await net.node({ seeds: ['seed'], ...(side === 'joiner' ? hook : {}) })
  await net.advance(20_000)
  expect([seed.members().length, joiner.members().length]).toEqual([1, 1])
  isOpen = true
  await net.until(() => seed.members().length === 2, { timeout: 120_000 })
})

it('a restarted seed finds its cluster although its admitMerge hook accepts only single nodes', async () => {
  const net = createTestNetwork({ seed: 1, latencyMs: 2 })
  onTestFinished(() => net.close())
  const startSeed = (): ReturnType<typeof net.node> =>
    net.node({ name: 'seed', seeds: [], admitMerge: ({ members }) => members.length === 1 })
  await startSeed()
  for (let i = 0; i < 3; i++) await net.node({ seeds: ['seed'] })
  await net.advance(90_000)
  net.partition(['seed'])
  net.crash('seed')
  await net.advance(300)
  const seed = await startSeed()
  net.heal()
  await net.advance(3_000)
  expect(seed.members()).toHaveLength(4)
})
