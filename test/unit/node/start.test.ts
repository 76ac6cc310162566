/** Starting a node with many seeds, or in a sandbox. */
import { syncBuiltinESMExports } from 'node:module'
import os from 'node:os'
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest'
import { createNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

let net: TestNetwork
beforeEach(() => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
})
afterEach(() => net.close())

const vacant = (length: number): string[] => Array.from({ length }, (_, index) => `vacant-${index}`)

it('requireSeed finds the only running seed among 64', async () => {
  const seeds = [...vacant(63), await net.node()]
  for (let count = 0; count < 10; count++) await net.run((await net.node({ seeds, requireSeed: true })).shutdown())
})

it.each([2, 40])('requireSeed gives up early once all %i seeds have refused the connection', async (count) => {
  await expect(net.node({ seeds: vacant(count), requireSeed: true })).rejects.toThrow(/answered within \d{1,3} ms/)
})

it('requireSeed does not claim to have tried every seed if unresponsive seeds fill the first round', async () => {
  const seeds = await Promise.all(Array.from({ length: 33 }, () => net.node({ seeds: [] })))
  for (const seed of seeds) net.freeze(seed)
  await expect(net.node({ seeds, requireSeed: true })).rejects.toThrow(
    'the seeds that were contacted have not replied yet, and other seeds of a long list may not have been tried',
  )
})

it('a node with a given address starts although it may not list the network interfaces', async () => {
  const interfaces = vi.spyOn(os, 'networkInterfaces').mockImplementation(() => {
    throw new Error('uv_interface_addresses is not allowed')
  })
  syncBuiltinESMExports()
  onTestFinished(() => {
    interfaces.mockRestore()
    syncBuiltinESMExports()
  })
  const node = await createNode({
    cluster: 'sandbox',
    bind: '0.0.0.0:0',
    advertise: '127.0.0.1',
    seeds: [],
    insecure: true,
  })
  onTestFinished(() => node.close())
  expect(node.address).toMatch(/^127\.0\.0\.1:/)
})
