/**
 * The `restarts` suite. It measures how long an idle node takes to leave, for each encryption setting and cluster size.
 * It then measures how soon calls are answered after all providers restart.
 */

import { CertificateAuthority } from '../../harness/certificates.js'
import { createNode, type NodeOptions, type ShoalNode } from '../../src/index.js'
import { machineMs } from '../lib/clock.js'
import type { Bench, Suite } from '../lib/suite.js'
import { type RestartKind, type RestartParts, restart } from '../scenarios/restarts.js'

const SIZES = [1, 2, 5] as const
const REST_MS = 200
const ENDS: readonly RestartKind[] = ['leave', 'kill', 'deployment']
const COUNTS = [1, 3]
/** The expected duration of one leave, and of one restart including process startup. */
const SECONDS = { leave: 1, restart: 5 }
const REPLY_BYTES = 1_000_000

type Protection = (name: string) => NodeOptions

function protections(): readonly (readonly [row: string, protection: Protection])[] {
  const keys = [Buffer.alloc(32, 7).toString('base64')]
  const authority = new CertificateAuthority()
  return [
    ['plain', () => ({})],
    ['keys', () => ({ keys })],
    ['certificates', (name) => ({ keys, rpc: { tls: { ...authority.issue({ names: [name] }), ca: authority.ca } } })],
  ]
}

export const restartsSuite: Suite = {
  name: 'restarts',
  description: 'how long an idle node takes to leave, by encryption setting; how soon a restarted provider answers',
  plan: ({ repeats }) => {
    const [leaves, restarts] = [3 * SIZES.length * repeats, ENDS.length * COUNTS.length * repeats]
    return { steps: leaves + restarts, seconds: 5 + leaves * SECONDS.leave + restarts * SECONDS.restart }
  },
  run: async (bench) => {
    const rows = protections()
    for (let round = 0; round < bench.options.repeats && (round === 0 || !bench.isOverBudget()); round++) {
      for (const [row, protection] of rows) {
        for (const size of SIZES) {
          bench.step(`round ${round + 1}: ${row}, ${size}`)
          await bench.attempt(`${row}, ${size}`, () => measure(bench, row, protection, size))
        }
      }
    }
    await restarts(bench)
  },
}

async function restarts(bench: Bench): Promise<void> {
  const parts = { file: await bench.program('restart-worker'), owner: bench.owner }
  for (let round = 0; round < bench.options.repeats && (round === 0 || !bench.isOverBudget()); round++) {
    for (const end of ENDS) {
      for (const count of COUNTS) {
        bench.step(`round ${round + 1}: ${end} of ${count}`)
        await bench.attempt(`${end} of ${count}`, () => measureRestart(bench, parts, end, count))
      }
    }
  }
}

async function measureRestart(bench: Bench, parts: RestartParts, end: RestartKind, count: number): Promise<void> {
  const { answeredMs, calls, failed } = await restart(parts, end, count)
  const row = `${end}, ${count === 1 ? '1 provider' : `${count} providers`}`
  const add = (column: string, unit: string, value: number): void =>
    bench.record({ table: 'From when a provider can be called again', row, column, unit, better: 'lower', value })
  add('first answer', 'ms', answeredMs)
  add('failed calls', '', failed.length)
  if (failed.length > 0) bench.miss(`${row}: ${failed.length} of ${calls} calls failed: ${failed[0]}`)
}

async function measure(bench: Bench, row: string, protection: Protection, size: number): Promise<void> {
  const nodes: ShoalNode[] = []
  try {
    for (let i = 0; i < size; i++) {
      const name = `node-${i}`
      const seeds = nodes.slice(0, 1).map(({ address }) => address)
      const options = { cluster: `bench-${process.pid}`, name, bind: '127.0.0.1:0', seeds }
      nodes.push(await createNode({ ...options, ...protection(name) }))
    }
    const [provider, ...callers] = nodes as [ShoalNode, ...ShoalNode[]]
    await provider.provide('bench', { get: () => 'x'.repeat(REPLY_BYTES) })
    await Promise.all(callers.map((caller) => caller.waitForServices(['bench'])))
    await Promise.all(callers.map((caller) => caller.callCb('bench', 'get', [])))
    await new Promise((resolve) => setTimeout(resolve, REST_MS))
    const since = machineMs()
    await provider.leave()
    const value = machineMs() - since
    const column = size === 1 ? 'alone' : `of ${size}`
    bench.record({ table: 'Leave', row, column, unit: 'ms', better: 'lower', value })
  } finally {
    await Promise.all(nodes.map((node) => node.close()))
  }
}
