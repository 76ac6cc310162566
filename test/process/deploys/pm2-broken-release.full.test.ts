/** Follows the guide's recipe for PM2 through a release that cannot start, and through the rollback. */
import { expect, it } from 'vitest'
import { keepCalling, pm2Advice, reloadArguments } from '../../support/docs/pm2.js'
import { createPm2App, type Release } from '../../support/docs/pm2-app.js'
import { until } from '../../support/until.js'

const FAILURE = `throw new Error('This release is broken.')`

it.for<[string, Release]>([
  ['start hook', { start: FAILURE }],
  ['program', { setUp: FAILURE }],
])(
  'shoal wait detects a PM2 worker whose %s throws, and a rollback leaves only serving workers',
  async ([, broken]) => {
    const app = await createPm2App()
    const listedPids = async () => new Set((await app.listed()).map(({ pid }) => pid))
    app.install({})
    await app.pm2(pm2Advice(/`pm2 (start .*?)`/).split(' '))
    expect(await app.wait()).toMatchObject({ code: 0 })
    const caller = await app.join()
    const { pids, failures, stop } = keepCalling(caller.stub<{ pid(): number }>('users', { timeout: 60_000 }).pid)
    async function expectAnswersFrom(workers: ReadonlySet<number>): Promise<void> {
      pids.clear()
      await until('the workers answer', () => [...workers].every((pid) => pids.has(pid)), {
        show: () => ({ workers: [...workers], answered: [...pids], failures: failures.slice(0, 3) }),
      })
      expect(failures).toEqual([])
    }
    const [first, ...others] = await app.listed()
    await expectAnswersFrom(await listedPids())

    app.install(broken)
    // PM2 reports success, or this call would reject.
    await app.pm2(reloadArguments().map((word) => (word === 'users' ? String(first!.pm_id) : word)))
    expect(await app.wait()).toMatchObject({ code: 1 })
    await expectAnswersFrom(new Set(others.map(({ pid }) => pid)))
    const workers = await app.listed()
    expect(workers.map(({ pm2_env }) => pm2_env.status)).toEqual(workers.map(() => 'online'))
    expect(app.started(), 'PM2 does not restart the broken worker').toHaveLength(workers.length + 1)

    app.install({})
    await app.pm2(reloadArguments())
    expect(await app.wait()).toMatchObject({ code: 0 })
    const restored = await listedPids()
    expect(restored.size).toBe(workers.length)
    await expectAnswersFrom(restored)
    await stop()
    expect(failures).toEqual([])
    expect(new Set(app.started().filter(isAlive)), 'PM2 lists every running worker').toEqual(restored)
  },
)

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}
