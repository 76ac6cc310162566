/** Runs `pm2 reload` in cluster mode under load, with a PM2 daemon of its own. */
import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { readFile, writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'
import { createNode } from '../../../src/index.js'
import { freePortRange } from '../../support/network/free-ports.js'
import { BuiltPackage } from '../../support/package/built-package.js'
import { until } from '../../support/until.js'

const WORKERS = 2

/** The arguments of the recipe's reload command. */
const guide = await readFile(new URL('../../../docs/guide/deployment.md', import.meta.url), 'utf8')
const RELOAD = /^pm2 (reload .*)$/m.exec(guide)?.[1]?.split(' ') ?? []

const SERVER = `
import { setTimeout as sleep } from 'node:timers/promises'
import { closeOnSignal, createNode } from 'shoal'
const node = await createNode({ defaults: '1.5', rpc: { bind: process.env.RPC_RANGE } })
closeOnSignal(node, { drain: 60_000 })
await node.provide('users', { pid: () => sleep(50, process.pid), keys: () => node.keyring.list() })
process.send?.('ready')
`

/** Returns a function that runs PM2 commands. The first command starts a daemon, which is stopped after the test. */
function pm2In(folder: string): (args: readonly string[], keys: readonly string[]) => Promise<unknown> {
  const home = join(folder, 'pm2')
  const env = {
    PATH: process.env['PATH'],
    PM2_HOME: home,
    // These variables switch off PM2's update checks and its monitoring agent, which would contact its servers.
    PM2_DISCRETE_MODE: 'true',
    PM2_DISABLE_VERSION_CHECK: 'true',
    PM2_NO_INTERACTION: 'true',
  }
  onTestFinished(async () => {
    // The daemon leads a process group, which includes the workers.
    const pid = Number(await readFile(join(home, 'pm2.pid'), 'utf8').catch(() => ''))
    if (pid > 1) process.kill(-pid, 'SIGKILL')
  })
  const pm2 = createRequire(import.meta.url).resolve('pm2/bin/pm2')
  return (args, keys) => {
    const options = { cwd: folder, env: { ...env, SHOAL_KEYS: keys.join() }, timeout: 90_000 }
    return promisify(execFile)(process.execPath, [pm2, ...args], options)
  }
}

it('pm2 reload replaces all workers without losing a call, and drops a retired key', { timeout: 180_000 }, async () => {
  const built = await BuiltPackage.make()
  onTestFinished(() => built.remove())
  const folder = join(built.home, '../..')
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
  const pids = new Set<number>()
  const failures: string[] = []
  let isCalling = true
  onTestFinished(() => {
    isCalling = false
  })
  const callers = Array.from({ length: 8 }, async () => {
    while (isCalling)
      await users.pid().then(
        (pid) => pids.add(pid),
        (error) => failures.push(String(error)),
      )
  })
  const allAnswered = (count: number): Promise<unknown> =>
    until(`${count} workers have answered`, () => pids.size >= count, { show: () => ({ pids: [...pids], failures }) })

  await allAnswered(WORKERS)
  // The first reload vacates the lowest ports, and the second uses them again.
  await pm2(['reload', 'users'], [key])
  await allAnswered(2 * WORKERS)
  expect(await users.keys(), 'a plain reload keeps the environment of the start').toEqual([key, retiredKey])
  await pm2(RELOAD, [key])
  await allAnswered(3 * WORKERS)
  expect(await users.keys()).toEqual([key])
  isCalling = false
  await Promise.all(callers)
  expect(failures).toEqual([])
  expect(pids.size).toBe(3 * WORKERS)
  const states = (): string[] => caller.members().map(({ state }) => state)
  await until('the old workers have left', () => states().filter((state) => state !== 'left').length === WORKERS + 1, {
    show: states,
  })
})
