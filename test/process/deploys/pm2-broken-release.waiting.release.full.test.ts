/** Runs the guide's deploy script for PM2 under load, with a release that cannot start and then with a healthy release. */
import { expect, it } from 'vitest'
import { keepCalling, pm2Advice } from '../../support/docs/pm2.ts'
import { createPm2App, type Release } from '../../support/docs/pm2-app.ts'
import { until } from '../../support/until.ts'

const FAILURE = `throw new Error('This release is broken.')`
/** PM2 waits `listen_timeout` for each broken worker in turn. */
const WORKERS = 2

it.for<[string, Release]>([
  ['start hook', { start: FAILURE }],
  ['program', { setUp: FAILURE }],
])('the deploy keeps the old workers if the new %s throws, and replaces them after a fix', async ([, broken]) => {
  const app = await createPm2App(WORKERS)
  app.install({})
  await app.pm2(pm2Advice(/`pm2 (start .*?)`/).split(' '))
  const caller = await app.join()
  await caller.waitForServices(['users'], { min: WORKERS, timeout: 60_000 })
  const { pids, failures, stop } = keepCalling(caller.stub<{ pid(): number }>('users', { timeout: 60_000 }).pid)

  /** Checks that only the workers of this app run, and that all of them answer. Returns their pids. */
  async function expectOnly(name: string): Promise<number[]> {
    const listed = await app.listed()
    expect(listed.map((worker) => worker.name)).toEqual(Array(WORKERS).fill(name))
    const workers = listed.map(({ pid }) => pid)
    expect(new Set(app.started().filter(isAlive)), 'PM2 lists every running worker').toEqual(new Set(workers))
    pids.clear()
    await until('the workers answer', () => workers.every((pid) => pids.has(pid)), {
      show: () => ({ workers, answered: [...pids], failures: failures.slice(0, 3) }),
    })
    return workers
  }
  const old = await expectOnly('users')

  app.install(broken)
  expect(await app.deploy()).toEqual({ code: 1, stderr: expect.stringContaining(`has ${WORKERS} of ${2 * WORKERS}`) })
  expect(await expectOnly('users')).toEqual(old)
  expect(app.started(), 'PM2 does not restart a broken worker').toHaveLength(2 * WORKERS)

  app.install({})
  expect(await app.deploy()).toMatchObject({ code: 0 })
  await expectOnly('users-2')
  await stop()
  expect(failures).toEqual([])
})

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}
