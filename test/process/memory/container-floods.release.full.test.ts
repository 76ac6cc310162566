/**
 * Floods a provider that has the real memory limit of a container, with twice the data that fits into it. Some
 * handlers finish meanwhile, so that there is garbage too. The kernel kills a process that exceeds its limit, and a
 * request to that process then rejects.
 */
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { Cgroups, hasCgroups } from '../../../harness/cgroup.ts'
import { type ManagedProcess, ProcessOwner } from '../../../harness/process.ts'
import type { ContainerFloodRequests } from '../../support/observability/container-flood-program.ts'
import { until } from '../../support/until.ts'

const LIMIT_MS = 1_200_000
/** Remote callers can make one method hold no more than 1 GiB. */
const REMOTE_FILES_MAX = 1_024
const ROUNDS = 8

const CELLS = [256, 512, 2_048].flatMap((mib) =>
  ['the default heap', 'a heap of 75%'].flatMap((heap) =>
    ['local', 'remote'].flatMap((where) => (['text', 'binary'] as const).map((type) => ({ mib, heap, where, type }))),
  ),
)

describe.skipIf(!hasCgroups())('a flood in a container', () => {
  const owner = new ProcessOwner()
  let program: string
  beforeAll(async () => {
    program = await owner.bundle('test/support/observability/container-flood-program.ts')
  })
  afterAll(() => owner.stop())

  it.for(CELLS)(
    'of $mib MiB with $heap: $where calls with $type data succeed or are refused, and the provider survives',
    { timeout: LIMIT_MS },
    async ({ mib, heap, where, type }) => {
      const cgroups = new Cgroups()
      const processes: ManagedProcess<ContainerFloodRequests>[] = []
      onTestFinished(async () => {
        await Promise.all(processes.map((each) => each.kill()))
        console.log(`${mib} MiB, ${heap}, ${where}, ${type}: a peak of ${cgroups.peaksMib()} MiB`)
        cgroups.remove()
      })
      const fork = (options: Parameters<ProcessOwner['fork']>[1]): ManagedProcess<ContainerFloodRequests> => {
        const started = owner.fork<ContainerFloodRequests>(program, options)
        processes.push(started)
        return started
      }
      const execArgv = heap === 'the default heap' ? [] : [`--max-old-space-size=${0.75 * mib}`]
      const provider = fork({ name: 'provider', execArgv, wrapper: cgroups.withMemory(mib) })
      const address = await provider.request('start', [])
      await provider.request('serve')
      const source = where === 'local' ? provider : fork({ name: 'source' })
      if (source !== provider) await source.request('start', [address])
      await source.request('callOtherMethod')

      /** Returns the state of the provider, and the number of calls that have ended. */
      const progress = async () => {
        const { ok = 0, OVERLOADED: refused = 0, ...others } = (await source.request('report')).endings
        expect(others).toEqual({})
        return { ...(await provider.request('report')), ended: ok + refused }
      }
      const polling = { within: LIMIT_MS, every: 100 }
      for (let round = 1; round <= ROUNDS; round++) {
        await provider.request('finish', mib / 16)
        await source.requestWithin(LIMIT_MS, 'flood', type, mib / 4)
        const hasArrived = async (): Promise<boolean> => {
          const { running, ended, budgetUsed } = await progress()
          return running + ended >= (round * mib) / 4 || budgetUsed >= 1 || running >= REMOTE_FILES_MAX
        }
        await until('the provider has all calls that it can take', hasArrived, polling)
      }
      expect(await source.request('callOtherMethod')).toBe(2_000)
      await provider.request('recover')

      await until('every call has ended', async () => (await progress()).ended === (ROUNDS * mib) / 4, polling)
      const { endings } = await source.request('report')
      expect(endings['ok']).toBeGreaterThan(mib / 3)
      // A remote caller has the memory of the whole machine, in which all its calls can wait.
      if (where === 'local') expect(endings['OVERLOADED']).toBeGreaterThan(0)
      else expect(endings).toEqual({ ok: (ROUNDS * mib) / 4 })
      for (const each of processes) expect((await each.request('report')).budgetUsed).toBe(0)
    },
  )
})
