/** Minor garbage collections must free finished calls, even in a process whose collections are in the old generation. */
import { execFile } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'
import { bundle } from '../../../harness/bundle.ts'

const SCENARIO = `
  const CALLS = 1_000
  const cluster = 'finished-calls-' + process.pid
  const provider = await createNode({ cluster, bind: '127.0.0.1:0', seeds: [] })
  const caller = await createNode({ cluster, bind: '127.0.0.1:0', seeds: [provider.address] })
  const payload = () => Buffer.alloc(10_000, 'a').toString()
  const call = (name, ...args) => caller.callCb('files', name, args, { timeout: 100_000 })
  const echo = () => call('echo', payload())
  async function* chunks() { yield 'chunk' }
  await provider.provide('files', {
    echo: async (text) => text,
    compute() { for (const until = performance.now() + 0.2; performance.now() < until; ); },
    poll: async () => currentCall().drainSignal.aborted,
    async upload(name, chunks) { for await (const chunk of chunks); },
  }, { version: '1.0.0' })
  await caller.provide('batch', { run: () => measure(echo) })
  await caller.waitForServices(['files'], { timeout: 100_000 })

  async function measure(run, inFlight = 8) {
    const load = (left) => Promise.all(Array.from({ length: inFlight }, async () => { while (left-- > 0) await run() }))
    await load(300)
    // Two full collections age the process.
    gc()
    gc()
    const profiler = new GCProfiler()
    profiler.start()
    await load(CALLS)
    const minor = profiler.stop().statistics.filter(({ gcType }) => /Scavenge|Minor/.test(gcType))
    if (minor.length < 3) throw new Error('too few minor collections')
    const old = (heap) => heap.heapSpaceStatistics.find(({ spaceName }) => spaceName === 'old_space').spaceUsedSize
    return minor.reduce((sum, each) => sum + Math.max(0, old(each.afterGC) - old(each.beforeGC)), 0) / CALLS
  }

  const client = await createClient({ cluster, seeds: [provider.address] })
  const stub = client.stub(defineService('files', { version: '1.0.0' }, { echo: method({ timeout: 100_000 }) }))
  const bytes = {
    queued: await measure(() => call('compute', payload()), 32),
    client: await measure(() => stub.echo(payload())),
    nested: await caller.callCb('batch', 'run', [], { timeout: 500_000 }),
    drainSignal: await measure(() => call('poll', payload())),
    upload: await measure(() => call('upload', payload(), chunks())),
  }
  globalThis.watches = [provider, caller].map(({ name }) =>
    caller.streamCb('shoal.node', 'figures', [500, { traffic: true }], { nodes: [name], timeout: 500_000 }))
  await Promise.all(watches.map((watch) => watch.next()))
  bytes.watched = await measure(echo)
  process.stdout.write(JSON.stringify(bytes), () => process.exit())`

it('the payloads of finished calls stay out of the old generation of an aged process with default options', async () => {
  const program = await bundle('src/index.ts')
  onTestFinished(() => rm(program.folder, { recursive: true, force: true }))
  const entry = JSON.stringify(pathToFileURL(program.file).href)
  const body = `
    import { GCProfiler } from 'node:v8'
    import { createClient, createNode, currentCall, defineService, method } from ${entry}
    ${SCENARIO}`
  const flags = ['--expose-gc', '--min-semi-space-size=4', '--max-semi-space-size=4', '--input-type=module']
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, '--eval', body], { timeout: 500_000 })
  // The limit leaves room for what the compiler allocates during such a short run.
  for (const [path, bytes] of Object.entries(JSON.parse(stdout))) expect.soft(bytes, path).toBeLessThan(2_000)
})
