/**
 * Replaces a sixth of the processes of a cluster, under steady calls. The called services have two replicas, which
 * are replaced one after the other. A caller must therefore learn of the first successor while the second one starts.
 */
import { afterEach, expect, it } from 'vitest'
import { type ManagedProcess, ProcessOwner } from '../../../harness/process.ts'
import type { RoleRequests } from '../../support/registry/role-worker.ts'
import { longerForRelease } from '../../support/suite-size.ts'
import { until } from '../../support/until.ts'

const PROCESSES = longerForRelease(12, 60)
const REPLACED = PROCESSES / 6
const REPLICAS = ['a', 'b']
/** The calls per second of all processes together. */
const CALL_RATE = 100

type Worker = ManagedProcess<RoleRequests>

const owner = new ProcessOwner()
afterEach(() => owner.stop())

it(`${REPLACED} of ${PROCESSES} processes are replaced: no call fails and no node is declared dead`, async () => {
  const file = await owner.bundle('test/support/registry/role-worker.ts')
  const seeds: string[] = []
  const start = async (name: string, role: number): Promise<Worker> => {
    const worker = owner.fork<RoleRequests>(file, { name })
    const options = { cluster: `replace-${process.pid}`, name, bind: '127.0.0.1:0', seeds }
    const address = await worker.request('start', options, role)
    if (seeds.length === 0) seeds.push(address)
    return worker
  }
  const roles = Array.from({ length: REPLACED / REPLICAS.length }, (_, role) => role)
  const callers: Worker[] = []
  const old = new Map<string, Worker>()
  for (let role = REPLACED; role < PROCESSES; role++) callers.push(await start(`caller-${role}`, role))
  for (const role of roles)
    for (const replica of REPLICAS) old.set(`${role}${replica}`, await start(`old-${role}${replica}`, role))
  await Promise.all(callers.map((caller) => caller.request('startCalls', roles, (1_000 * callers.length) / CALL_RATE)))
  const untilAllCalled = async (prefix: string): Promise<void> => {
    for (const caller of callers) {
      const hasCalledAll = async (): Promise<boolean> => {
        const names = await caller.request('answeredBy')
        return roles.every((role) => REPLICAS.some((replica) => names.includes(`${prefix}-${role}${replica}`)))
      }
      await until(`${caller.name} has called ${prefix} processes of every role`, hasCalledAll, { every: 200 })
    }
  }
  await untilAllCalled('old')

  const deaths: string[] = []
  const successors: Worker[] = []
  const replace = async (role: number, replica: string): Promise<void> => {
    successors.push(await start(`new-${role}${replica}`, role))
    const replaced = old.get(`${role}${replica}`)!
    deaths.push(...(await replaced.request('deaths')))
    await replaced.kill('SIGTERM')
  }
  for (const replica of REPLICAS) await Promise.all(roles.map((role) => replace(role, replica)))
  await untilAllCalled('new')

  const failures = (await Promise.all(callers.map((caller) => caller.request('stopCalls')))).flat()
  for (const worker of [...callers, ...successors]) deaths.push(...(await worker.request('deaths')))
  expect({ failures: failures.slice(0, 10), deaths }).toEqual({ failures: [], deaths: [] })
})
