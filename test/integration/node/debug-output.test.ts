/** A script may exit right after its first call, so debug output must not wait for an import. */
import debug from 'debug'
import { expect, it, onTestFinished, vi } from 'vitest'
import { DebugLog } from '../../../src/base/log.ts'
import { createClient, createNode } from '../../../src/index.ts'

const cluster = 'debug-output'

it.each<[string, (seeds: string[]) => Promise<AsyncDisposable>]>([
  ['createNode', (seeds) => createNode({ cluster, seeds, bind: '127.0.0.1:0' })],
  ['createClient', (seeds) => createClient({ cluster, seeds })],
])('writes a debug line synchronously once %s has resolved', async (name, create) => {
  await using seed = await createNode({ cluster, bind: '127.0.0.1:0' })
  const output = vi.spyOn(debug, 'log').mockImplementation(() => {})
  const originalNames = debug.disable()
  onTestFinished(() => {
    debug.enable(originalNames)
    output.mockRestore()
  })
  const log = new DebugLog(`shoal:${name}`)
  debug.enable(`shoal:${name}`)
  await using _created = await create([seed.address])
  log.write('a', 'the last line')
  expect(output.mock.calls.join()).toContain('[a] the last line')
})
