/**
 * Measures the CPU time of the two steps of a start in a fresh process. `{ do: import }` loads shoal, and
 * `{ do: join, addresses }` joins a node of `shoal.mjs` and waits for its service. Both report `{ event: cpu, us }`.
 */
import { cpuUs, serveCommands } from '../program.mjs'
import { loadShoal } from './load.mjs'

let shoal

serveCommands({
  import: async () => {
    const before = cpuUs()
    shoal = await loadShoal()
    return { event: 'cpu', us: cpuUs() - before }
  },
  join: async ({ addresses }) => {
    const before = cpuUs()
    const cluster = process.env.BENCH_SHOAL_CLUSTER
    const node = await shoal.createNode({ cluster, bind: '127.0.0.1:0', seeds: addresses.split(',') })
    await node.waitForServices(['echo'], { timeout: 30_000 })
    const us = cpuUs() - before
    // Without a leave, the next node that joins would spend time on detecting the failure of this node.
    await node.leave()
    return { event: 'cpu', us }
  },
})
