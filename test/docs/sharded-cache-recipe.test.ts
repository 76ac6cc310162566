/** Runs the sharded cache of the guide "Load balancing". Virtual time. */
import { EventEmitter, once } from 'node:events'
import { readFileSync } from 'node:fs'
import { transformSync } from 'esbuild'
import { expect, it, onTestFinished, vi } from 'vitest'
import { currentCall, defineService, isRpcError, method, stream } from '../../src/index.js'
import { createTestNetwork } from '../support/nodes/test-network.js'

const guide = readFileSync(new URL('../../docs/guide/load-balancing.md', import.meta.url), 'utf8')
const start = guide.indexOf('const Cache')
const { code } = transformSync(guide.slice(start, guide.indexOf('```', start)), { loader: 'ts' })
const KEYS = ['error', ...Array.from({ length: 15 }, (_, index) => `room-${index}`)]

it('the sharded cache drops the keys that have moved, and its readers follow them', async () => {
  const net = createTestNetwork({ defaults: '1.5', seed: 1, latencyMs: 2 })
  onTestFinished(() => net.close())
  const [web, first, second, third] = [await net.node(), await net.node(), await net.node(), await net.node()]
  const sleep = (ms: number): Promise<boolean> => web.clock.sleep(ms)
  const console = { warn: vi.fn() }
  const scope = { EventEmitter, once, sleep, console, currentCall, defineService, isRpcError, method, stream }
  const load = new Function(...Object.keys(scope), `${code}; return { Cache, provideCache, follow }`)
  const { Cache, provideCache, follow } = load(...Object.values(scope))
  const readers = KEYS.map((key) => follow(web, key))
  const expectReadersToReceive = async (value: string): Promise<void> => {
    await net.settled()
    for (const key of KEYS) await net.run(web.callCb(Cache, 'set', [key, value]))
    const items = await net.run(Promise.all(readers.map((reader) => reader.next())))
    expect(items).toEqual(KEYS.map(() => ({ done: false, value })))
  }

  await provideCache(first)
  await expectReadersToReceive('at the start')
  const registration = await provideCache(second)
  await expectReadersToReceive('after a join')
  const moved = KEYS.filter((key) => web.getNodes(Cache, { key })[0] === second.name)
  expect(moved).not.toEqual([])

  registration.setWeight(0)
  await net.settled()
  for (const key of KEYS)
    expect(await net.run(web.callCb(Cache, 'get', [key]))).toBe(moved.includes(key) ? undefined : 'after a join')
  await expectReadersToReceive('after a change of weight')

  registration.setWeight(1)
  await provideCache(third)
  await net.run(first.shutdown())
  await expectReadersToReceive('after a shutdown')
  expect(console.warn).not.toHaveBeenCalled()
  net.crash(second)
  await expectReadersToReceive('after a crash')
})
