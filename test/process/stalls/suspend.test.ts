/** Two callers use a service on three processes, while one of those processes is suspended and then resumed. */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type NodeProcess, NodeProcesses } from '../../support/nodes/node-process.ts'
import type { AttemptResult } from '../../support/nodes/node-protocol.ts'

const PROVIDERS = ['p1', 'p2', 'p3'] as const
const CALLERS = ['c1', 'c2'] as const
const SERVICE = 'jobs'
/** For calls that must succeed. It only guards against a hang. */
const GENEROUS_MS = 25_000
/** For calls to the suspended process, which cannot succeed however long they wait. */
const SHORT_MS = 200
const TUNING = { probeIntervalMs: 400, probeTimeoutMs: 200 } as const

let processes: NodeProcesses
const byName = new Map<string, NodeProcess>()
const callers = (): NodeProcess[] => CALLERS.map((name) => byName.get(name)!)

beforeAll(async () => {
  processes = await NodeProcesses.prepare()
  let seeds: string[] = []
  for (const name of [...PROVIDERS, ...CALLERS]) {
    const { process, address } = await processes.start(name, { seeds, profile: 'local', tuning: TUNING })
    byName.set(name, process)
    seeds = seeds.length === 0 ? [address] : seeds
  }
  for (const name of PROVIDERS) await byName.get(name)!.request('provide', SERVICE)
  await processes.untilAll('both callers know three instances', callers(), ({ services }) => {
    return services[SERVICE]?.length === 3
  })
})

afterAll(() => processes?.stop())

it('a suspended process is suspected but stays listed, calls to it exceed their deadline, and it serves again once resumed', async () => {
  const p3 = byName.get('p3')!
  await expectAnswers('p3')

  p3.pause()
  for (const result of await callFromEach('p3', SHORT_MS)) {
    expect(result).toMatchObject({ ok: false, code: 'DEADLINE_EXCEEDED' })
  }
  for (const name of ['p1', 'p2']) await expectAnswers(name)
  await processes.untilAll('both callers suspect p3 and still list it', callers(), ({ members, services }) => {
    return members['p3'] === 'suspect' && services[SERVICE]?.length === 3
  })

  p3.resume()
  await processes.untilAll('all see p3 alive and serving', processes.running, ({ members, services }) => {
    return members['p3'] === 'alive' && services[SERVICE]?.includes('p3') === true
  })
  await expectAnswers('p3')
  expect(processes.running.map(({ stderr }) => stderr).join('')).toBe('')
})

function callFromEach(node: string, timeout: number): Promise<AttemptResult[]> {
  return Promise.all(
    callers().map((caller) => caller.request('attempt', SERVICE, 'work', [0], { nodes: [node], timeout })),
  )
}

async function expectAnswers(node: string): Promise<void> {
  for (const result of await callFromEach(node, GENEROUS_MS)) expect(result).toMatchObject({ ok: true, value: node })
}
