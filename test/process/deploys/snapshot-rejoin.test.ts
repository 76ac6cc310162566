/**
 * Tests that restarted processes rejoin through their snapshots alone. They keep their ports, but their seeds are
 * unreachable.
 */
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type NodeProcess, NodeProcesses } from '../../support/nodes/node-process.ts'
import { until } from '../../support/until.ts'

const NAMES = ['a', 'b', 'c'] as const
type Name = (typeof NAMES)[number]
const TUNING = { probeIntervalMs: 400, probeTimeoutMs: 200 } as const

let processes: NodeProcesses
let folder: string
const running = new Map<Name, NodeProcess>()
const addresses = new Map<Name, string>()

beforeAll(async () => {
  processes = await NodeProcesses.prepare()
  folder = await mkdtemp(join(tmpdir(), 'shoal-rejoin-'))
  for (const name of NAMES) await start(name, name === 'a' ? [] : [addresses.get('a') ?? ''])
  await untilConverged()
  await untilSnapshotsWritten()
})

afterAll(async () => {
  await processes?.stop()
  await rm(folder, { recursive: true, force: true })
})

async function start(name: Name, seeds: readonly string[]): Promise<void> {
  const bind = addresses.get(name) ?? '127.0.0.1:0'
  const options = { profile: 'local', tuning: TUNING, bind, seeds, snapshot: join(folder, name) } as const
  const { process, address } = await processes.start(name, options)
  running.set(name, process)
  addresses.set(name, address)
}

/** The seed is unreachable, so the node can rejoin only through its snapshot. */
async function restart(name: Name): Promise<void> {
  await start(name, ['127.0.0.1:1'])
  expect(addresses.get(name)).toMatch(/^127/)
}

async function untilConverged(): Promise<void> {
  await processes.untilAll('each sees all alive', [...running.values()], ({ members }) => {
    return NAMES.every((name) => members[name] === 'alive')
  })
}

async function untilSnapshotsWritten(): Promise<void> {
  await until(
    'each file names both others',
    async () => {
      for (const name of NAMES) {
        const text = await readFile(join(folder, name), 'utf8').catch(() => '')
        if (!NAMES.every((other) => other === name || text.includes(addresses.get(other) ?? 'unknown'))) return false
      }
      return true
    },
    { within: 25_000 },
  )
}

it('nodes that restart one by one rejoin the cluster', async () => {
  for (const name of NAMES) {
    await running.get(name)?.kill()
    await restart(name)
    await untilConverged()
  }
})

it('nodes that are all killed and then started in reverse order form a cluster again', async () => {
  await untilSnapshotsWritten()
  for (const name of NAMES) await running.get(name)?.kill()
  for (const name of [...NAMES].reverse()) await restart(name)
  await untilConverged()
})

it('nodes that all leave on SIGTERM at once form a cluster again after a restart', async () => {
  await untilSnapshotsWritten()
  const signals = await Promise.all([...running.values()].map((process) => process.terminate()))
  expect(signals).toEqual(NAMES.map(() => 'SIGTERM'))
  await Promise.all(NAMES.map(restart))
  await untilConverged()
})
