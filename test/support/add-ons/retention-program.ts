/**
 * Repeats one operation of an add-on with a payload of 10 kB, and prints how many bytes of each operation reach the old
 * generation, with and without the payload. The argument names the scenario. The process needs `--expose-gc`.
 */
import { createRequire } from 'node:module'
import { setImmediate } from 'node:timers/promises'
import { GCProfiler, type HeapSpaceStatistics } from 'node:v8'
import { createNode } from '../../../src/index.ts'
import { runOnce } from '../../../src/once/index.ts'
import { createAdapter } from '../../../src/socket-io/index.ts'

const COUNT = 1_500
const IN_FLIGHT = 12
const TEXT = JSON.stringify({ text: 'x'.repeat(10_000) })

type Operation = (payload: object) => Promise<unknown>

const node = await createNode({ cluster: `retention-${process.pid}`, bind: '127.0.0.1:0', seeds: [] })

const scenarios: Record<string, () => Promise<Operation>> = {
  async sleeps() {
    return async (payload) => {
      const { signal } = new AbortController()
      signal.addEventListener('abort', () => payload)
      await node.clock.sleep(1, { signal })
    }
  },
  async jobs() {
    let id = 0
    return (payload) => runOnce(node, `job:${id++}`, ({ signal }) => signal.addEventListener('abort', () => payload))
  },
  async acknowledgements() {
    // Loaded at run time: a bundle would break its `require` of Node's modules.
    const { Server } = createRequire(import.meta.url)('socket.io') as typeof import('socket.io')
    const sender = new Server({ adapter: createAdapter(node, { name: 'chat' }) })
    const receiver = new Server({ adapter: createAdapter(node, { name: 'chat' }) })
    receiver.on('echo', (payload, acknowledge) => void setImmediate(payload).then(acknowledge))
    while ((await sender.sockets.adapter.serverCount()) < 2) await setImmediate()
    return (payload) => sender.serverSideEmitWithAck('echo', payload)
  },
}

async function repeat(operation: Operation, count: number): Promise<void> {
  let left = count
  const work = async (): Promise<void> => {
    while (left-- > 0) await operation(JSON.parse(TEXT))
  }
  await Promise.all(Array.from({ length: IN_FLIGHT }, work))
}

function oldBytes(heap: { readonly heapSpaceStatistics: HeapSpaceStatistics[] }): number {
  return heap.heapSpaceStatistics.find(({ spaceName }) => spaceName === 'old_space')?.spaceUsedSize ?? Number.NaN
}

/** Returns how many bytes of each operation minor collections move to the old generation. */
async function measure(operation: Operation, collect: () => void): Promise<number> {
  await repeat(operation, COUNT / 4)
  // Two collections age the process, by moving its long-lived objects to the old generation.
  collect()
  collect()
  const profiler = new GCProfiler()
  profiler.start()
  await repeat(operation, COUNT)
  const minor = profiler.stop().statistics.filter(({ gcType }) => /Scavenge|Minor/.test(gcType))
  if (minor.length < 2) throw new Error('too few minor collections')
  return minor.reduce((sum, each) => sum + Math.max(0, oldBytes(each.afterGC) - oldBytes(each.beforeGC)), 0) / COUNT
}

const operation = await scenarios[process.argv[2] ?? '']?.()
if (operation === undefined || globalThis.gc === undefined) throw new Error('pass --expose-gc and a scenario')
const withPayload = await measure(operation, globalThis.gc)
// The control discards the payload. Even a job without a payload can promote several kilobytes.
const control = await measure(() => operation({}), globalThis.gc)
process.stdout.write(JSON.stringify({ withPayload, control }), () => process.exit())
