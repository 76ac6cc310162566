/**
 * Three processes schedule the same node-cron task every second. The oldest process, which is the first arbiter, is
 * killed and replaced, and the next oldest is suspended until it is declared dead. No assertion depends on how fast
 * the machine is. `test/sim/once/once-cron.test.ts` checks in virtual time which scheduled times may be missed.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { type ManagedProcess, ProcessOwner } from '../../../harness/process.ts'
import type { CronRequests } from '../../support/add-ons/cron-program.ts'
import { until } from '../../support/until.ts'

const SIZE = 3
const PATIENCE = { within: 120_000, every: 100 }

const owner = new ProcessOwner()
let program: string
let file: string
/** Oldest first. */
const running: { child: ManagedProcess<CronRequests>; address: string; bootId: string }[] = []
let started = 0

beforeEach(async () => {
  program = await owner.bundle('test/support/add-ons/cron-program.ts')
  file = join(owner.createFolder(), 'runs.txt')
  writeFileSync(file, '')
})
afterEach(() => owner.stop())

async function start(): Promise<void> {
  const name = `p${started++}`
  const seeds = running.map(({ address }) => address)
  const child = owner.fork<CronRequests>(program, { name, args: [file, name, `once-${process.pid}`, ...seeds] })
  running.push({ child, ...(await child.requestWithin(PATIENCE.within, 'identity')) })
  running.sort((a, b) => (a.bootId < b.bootId ? -1 : 1))
}

/** Returns the names of the processes that competed for the task or ran it, by the ID of the scheduled time. */
function recorded(type: 'due' | 'run'): Map<string, string[]> {
  const found = new Map<string, string[]>()
  for (const [, id = '', name = ''] of readFileSync(file, 'utf8').matchAll(new RegExp(`^${type} (\\S+) (\\S+)$`, 'gm')))
    found.set(id, [...(found.get(id) ?? []), name])
  return found
}

/** Waits until the task has run for this many scheduled times that are not due yet. Returns the earliest of their IDs. */
function untilRuns(count: number): Promise<string> {
  const earlier = recorded('due')
  const poll = (): string | undefined => {
    const ids = [...recorded('run').keys()].filter((id) => !earlier.has(id))
    return ids.length >= count ? ids.sort()[0] : undefined
  }
  return until(`${count} more scheduled times have run`, poll, PATIENCE)
}

async function untilConverged(): Promise<void> {
  const names = running.map(({ child }) => child.name).sort()
  for (const { child } of running) {
    const knowsAll = async (): Promise<boolean> => (await child.request('participants')).sort().join() === names.join()
    await until(`${child.name} sees exactly the running processes`, knowsAll, PATIENCE)
  }
}

async function suspendOldestUntilDead(): Promise<void> {
  const [oldest, observer] = [running[0]!.child, running[1]!.child]
  oldest.signal('SIGSTOP')
  const isDead = async (): Promise<boolean> => (await observer.request('stateOf', oldest.name)) === 'dead'
  await until(`${oldest.name} is dead`, isDead, PATIENCE)
  await untilRuns(2)
  oldest.signal('SIGCONT')
}

it('runs each scheduled time once or reports it, while processes are killed or suspended', async () => {
  await start()
  await Promise.all(Array.from({ length: SIZE - 1 }, start))
  await untilConverged()
  const firstId = await untilRuns(1)

  const killed = running.shift()!.child
  await killed.kill()
  await start()
  await untilConverged()
  await untilRuns(1)

  await suspendOldestUntilDead()
  await untilConverged()
  await untilRuns(2)
  await Promise.all(running.map(({ child }) => child.request('finish')))

  // On a busy machine, node-cron can skip a scheduled time in every process that survives.
  const due = [...recorded('due')].filter(([id, names]) => id >= firstId && names.some((name) => name !== killed.name))
  const runs = recorded('run')
  expect([...runs].filter(([id, names]) => id >= firstId && names.length > 1)).toEqual([])
  for (const [id] of due.filter(([id]) => !runs.has(id))) {
    const isReported = (): boolean => new RegExp(`^fault NOT_RUN \\S+ '${id}'`, 'm').test(readFileSync(file, 'utf8'))
    await until(`${id}, which did not run, is reported`, isReported, PATIENCE)
  }
})
