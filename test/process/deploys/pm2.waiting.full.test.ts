/** Runs `pm2 reload` in cluster mode under load, with a PM2 daemon of its own. */
import { randomBytes } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { createNode } from '../../../src/index.ts'
import { keepCalling, pm2In, reloadArguments } from '../../support/docs/pm2.ts'
import { freePortRange } from '../../support/network/free-ports.ts'
import { BuiltPackage } from '../../support/package/built-package.ts'
import { until } from '../../support/until.ts'

const WORKERS = 2

const SERVER = `
import { setTimeout as sleep } from 'node:timers/promises'
import { closeOnSignal, createNode } from 'shoal'
const node = await createNode({ rpc: { bind: process.env.RPC_RANGE } })
closeOnSignal(node, { drain: 60_000 })
await node.provide('users', { pid: () => sleep(50, process.pid), keys: () => node.keyring.list() })
process.send?.('ready')
`

it('pm2 reload replaces all workers without losing a call, and drops a retired key', { timeout: 180_000 }, async () => {
  const built = await BuiltPackage.make()
  onTestFinished(() => built.remove())
  const { folder } = built
  // PM2 starts two new workers before it stops the old ones.
  const [gossip, rpc] = [await freePortRange(WORKERS + 2), await freePortRange(WORKERS + 2)]
  const app = {
    name: 'users',
    script: 'server.mjs',
    exec_mode: 'cluster',
    instances: WORKERS,
    wait_ready: true,
    listen_timeout: 60_000,
    kill_timeout: 60_000,
    env: { SHOAL_CLUSTER: 'pm2', SHOAL_BIND: gossip.text, SHOAL_SEEDS: gossip.text, RPC_RANGE: rpc.text },
  }
  await writeFile(join(folder, 'server.mjs'), SERVER)
  await writeFile(join(folder, 'ecosystem.config.cjs'), `module.exports = ${JSON.stringify({ apps: [app] })}`)
  const pm2 = pm2In(folder)
  const [key, retiredKey] = [randomBytes(32).toString('base64'), randomBytes(32).toString('base64')]
  await pm2(['start', 'ecosystem.config.cjs'], [key, retiredKey])

  const caller = await createNode({ cluster: 'pm2', bind: '127.0.0.1:0', seeds: [gossip.text], keys: [key] })
  onTestFinished(() => caller.close())
  await caller.waitForServices(['users'], { min: WORKERS, timeout: 60_000 })
  const users = caller.stub<{ pid(): number; keys(): string[] }>('users', { timeout: 60_000 })
  const { pids, failures, stop } = keepCalling(() => users.pid())
  const allAnswered = (count: number): Promise<unknown> =>
    until(`${count} workers have answered`, () => pids.size >= count, { show: () => ({ pids: [...pids], failures }) })

  await allAnswered(WORKERS)
  // The first reload vacates the lowest ports, and the second uses them again.
  await pm2(['reload', 'users'], [key])
  await allAnswered(2 * WORKERS)
  expect(await users.keys(), 'a plain reload keeps the environment of the start').toEqual([key, retiredKey])
  await pm2(reloadArguments(), [key])
  await allAnswered(3 * WORKERS)
  expect(await users.keys()).toEqual([key])
  await stop()
  expect(failures).toEqual([])
  expect(pids.size).toBe(3 * WORKERS)
  const states = (): string[] => caller.members().map(({ state }) => state)
  await until('the old workers have left', () => states().filter((state) => state !== 'left').length === WORKERS + 1, {
    show: states,
  })
})
