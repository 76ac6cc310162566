/**
 * Simulates a rolling deploy of small pods with calls running, and prints one line for each seed.
 * `npm run sim -- pods 1 3 --surge 40` bundles this file and runs it.
 *
 * The calls are modelled without the RPC layer. They use half of the CPU limit, and wait until the caller's real
 * registry lists a pod that still serves.
 */
import { parseArgs } from 'node:util'
import { runRollout } from '../../../harness/sim/pod-events.ts'

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    nodes: { type: 'string', default: '160' },
    millicores: { type: 'string', default: '100' },
    replicas: { type: 'string', default: '1' },
    replaced: { type: 'string', default: '40' },
    surge: { type: 'string', default: '40' },
    'min-ready-seconds': { type: 'string', default: '0' },
  },
})
const [from = 1, to = from] = positionals.map(Number)
for (let seed = from; seed <= to; seed++) {
  const rollout = {
    seed,
    nodes: Number(values.nodes),
    millicores: Number(values.millicores),
    replicas: Number(values.replicas),
    replaced: Number(values.replaced),
    surge: Number(values.surge),
    minReadyMs: 1_000 * Number(values['min-ready-seconds']),
  }
  console.log(JSON.stringify({ ...rollout, ...runRollout(rollout) }))
}
