/**
 * Once many objects of one literal have lived long, V8 allocates all later ones in the old generation, where they keep
 * the values of finished calls alive. The test runner disables this, so the test needs a process with default flags.
 */
import { execFile } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'
import { bundle } from '../../../harness/bundle.ts'

/** Runs `scenario`, which must define `runQuick(count)`. Returns how many bytes of each quick call V8 promotes. */
async function promotedBytesPerCall(scenario: string, flags: readonly string[] = []): Promise<number> {
  const program = await bundle('src/index.ts')
  onTestFinished(() => rm(program.folder, { recursive: true, force: true }))
  const body = `
    import { GCProfiler } from 'node:v8'
    import { createNode } from ${JSON.stringify(pathToFileURL(program.file).href)}
    const options = { cluster: 'pretenuring-' + process.pid, bind: '127.0.0.1:0' }
    const provider = await createNode({ ...options, seeds: [] })
    const caller = await createNode({ ...options, seeds: [provider.address] })
    ${scenario}
    const CALLS = 6_000
    await runQuick(CALLS)
    const profiler = new GCProfiler()
    profiler.start()
    await runQuick(CALLS)
    const minor = profiler.stop().statistics.filter(({ gcType }) => /Scavenge|Minor/.test(gcType))
    const old = (heap) => heap.heapSpaceStatistics.find(({ spaceName }) => spaceName === 'old_space').spaceUsedSize
    const promoted = minor.reduce((sum, gc) => sum + Math.max(0, old(gc.afterGC) - old(gc.beforeGC)), 0)
    process.stdout.write(JSON.stringify([minor.length, promoted / CALLS]), () => process.exit())`
  const args = [...flags, '--input-type=module', '--eval', body]
  const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 110_000 })
  const [collections, bytes] = JSON.parse(stdout) as [number, number]
  expect(collections).toBeGreaterThan(0)
  return bytes
}

it('the values of quick calls stay out of the old generation after bursts of slow calls', async () => {
  const scenario = `
    const BURST = 1_000
    const waiting = []
    const hold = (order) => new Promise((resolve) => {
      if (waiting.push(() => resolve(order)) < BURST) return
      // The garbage causes minor collections, which all waiting calls survive.
      for (let i = 0; i < 100_000; i++) globalThis.garbage = new Array(100)
      for (const release of waiting.splice(0)) release()
    })
    await provider.provide('orders', { hold, echo: async (order) => order }, { loadShedding: false })
    await caller.waitForServices(['orders'])
    const items = Array.from({ length: 20 }, (_, i) => ({ sku: 'SKU-1000000-' + i, title: 'Paper filters', tags: ['a'] }))
    const text = JSON.stringify({ id: 1, items })
    const callMany = (method, count, inFlight) => Promise.all(Array.from({ length: inFlight }, async () => {
      while (count-- > 0) await caller.callCb('orders', method, Array.of(JSON.parse(text)), { timeout: 100_000 })
    }))
    for (let round = 0; round < 4; round++) await callMany('hold', BURST, BURST)
    const runQuick = (count) => callMany('echo', count, 16)`
  expect(await promotedBytesPerCall(scenario)).toBeLessThan(1_000)
})

it('short streams stay out of the old generation after bursts of slow streams', async () => {
  const scenario = `
    const BURST = 2_000
    const waiting = []
    let isSlow = true
    const hold = () => isSlow && new Promise((resolve) => {
      if (waiting.push(resolve) < BURST) return
      for (let i = 0; i < 60_000; i++) globalThis.garbage = new Array(100).fill(i)
      for (const release of waiting.splice(0)) release()
    })
    await provider.provide('feed', { async *read(query) { await hold(); yield query; await hold() } })
    await caller.waitForServices(['feed'])
    const readMany = (count, inFlight) => Promise.all(Array.from({ length: inFlight }, async () => {
      while (count-- > 0)
        for await (const item of caller.streamCb('feed', 'read', Array.of('ada'))) globalThis.item = item
    }))
    for (let round = 0; round < 3; round++) await readMany(BURST, BURST)
    isSlow = false
    const runQuick = (count) => readMany(count, 16)`
  // V8 pretenures only while the young generation has its full size, so a small size makes the result repeatable.
  expect(await promotedBytesPerCall(scenario, ['--max-semi-space-size=8'])).toBeLessThan(400)
})
