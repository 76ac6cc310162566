/** The real node of the sizing measurement. It must run with `--expose-gc`. */
import { setTimeout as sleep } from 'node:timers/promises'
import { serveRequests } from '../../harness/serve-requests.ts'
import { createNode, type ShoalNode } from '../../src/index.ts'

export interface SizingRequests {
  /** Joins, and returns the CPU time and the UDP payload until this many instances are listed. */
  join(cluster: string, seed: string, instances: number): Promise<{ cpuMs: number; packetBytes: number }>
  /** Returns the CPU time in this period. */
  idle(ms: number): Promise<number>
  /** Collects garbage, and returns the memory in use and the number of other members that are alive. */
  memory(): Promise<{ heapBytes: number; rssBytes: number; alive: number }>
}

let node: ShoalNode | undefined

function cpuMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1e3
}

serveRequests({
  async join(cluster, seed, instances) {
    const before = cpuMs()
    const joined = await createNode({ cluster, bind: '127.0.0.1:0', seeds: [seed] })
    node = joined
    let listed = [...joined.getServices().running.values()].flat().length
    await new Promise<void>((resolve) => {
      if (listed >= instances) resolve()
      joined.on('service', ({ type }) => type === 'up' && ++listed >= instances && resolve())
    })
    const spentMs = cpuMs() - before
    const { packetBytesSent, packetBytesReceived } = joined.inspect().membership
    return { cpuMs: spentMs, packetBytes: packetBytesSent + packetBytesReceived }
  },
  async idle(ms) {
    const before = cpuMs()
    await sleep(ms)
    return cpuMs() - before
  },
  async memory() {
    for (let i = 0; i < 4; i++) globalThis.gc?.()
    const { heapUsed, rss } = process.memoryUsage()
    const alive = node?.members().filter(({ name, state }) => name !== node?.name && state === 'alive').length ?? 0
    return { heapBytes: heapUsed, rssBytes: rss, alive }
  },
} satisfies SizingRequests)
