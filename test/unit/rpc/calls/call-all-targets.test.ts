/** Which nodes `callCbAll` calls when `nodes` is combined with a filter. */
import { expect, it, onTestFinished } from 'vitest'
import { type CallOptions, defineService, method } from '../../../../src/index.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

it('callCbAll reports every node in nodes, but only the matching instances if it also has a filter', async () => {
  const net = createTestNetwork()
  onTestFinished(() => net.close())
  for (const [name, version] of Object.entries({ east: '1.0.0', west: '2.0.0' })) {
    const node = await net.node({ name, zone: name })
    await node.provide(defineService('cache', { version }, { clear: method<[], void>() }), { clear: () => {} })
  }
  const caller = await net.node({ name: 'caller', zone: 'east' })
  await net.settled()
  const outcomes = async (filter: Pick<CallOptions, 'version' | 'where' | 'zone'>): Promise<object> => {
    const results = await net.run(
      caller.callCbAll('cache', 'clear', [], { nodes: ['east', 'west', 'absent'], ...filter }),
    )
    return Object.fromEntries(results.map(({ node, ok }) => [node, ok]))
  }
  expect(await outcomes({})).toEqual({ east: true, west: true, absent: false })
  expect(await outcomes({ version: '^2' })).toEqual({ west: true })
  expect(await outcomes({ where: ({ node }) => node === 'west' })).toEqual({ west: true })
  expect(await outcomes({ zone: 'only' })).toEqual({ east: true })
})
