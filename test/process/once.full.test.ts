/**
 * Twenty processes schedule the same node-cron task every second. The oldest process, which is the first arbiter, is
 * killed and replaced several times. Then the oldest process is suspended until it is suspected, and again until it is
 * declared dead.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { type ManagedProcess, ProcessOwner } from '../../harness/process.js'
import type { CronRequests } from '../support/cron-program.js'
import { until } from '../support/until.js'

const SIZE = 20
const KILLS = 5
const PATIENCE = { within: 120_000, every: 100 }

const owner = new ProcessOwner()
let program: string
let file: string
/** Oldest first. */
const running: { child: ManagedProcess<CronRequests>; address: string; bootId: string }[] = []
let started = 0

beforeEach(async () => {
  program = await owner.bundle('test/support/cron-program.ts')
  file = join(owner.createFolder(), 'runs.txt')
  writeFileSync(file, '')
})
afterEach(() => owner.stop())

async function start(): Promise<void> {
  const name = `p${started++}`
  const seeds = running.slice(-5).map(({ address }) => address)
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

async function suspendOldestUntil(...states: readonly string[]): Promise<void> {
  const [oldest, observer] = [running[0]!.child, running[1]!.child]
  oldest.signal('SIGSTOP')
  const isNoticed = async (): Promise<boolean> =>
    states.includes((await observer.request('stateOf', oldest.name)) ?? '')
  await until(`${oldest.name} is ${states.join(' or ')}`, isNoticed, PATIENCE)
  await untilRuns(2)
  oldest.signal('SIGCONT')
  await untilConverged()
  await untilRuns(2)
}

it('runs each scheduled time once while processes are killed or suspended', async () => {
  await start()
  await Promise.all(Array.from({ length: SIZE - 1 }, start))
  await untilConverged()
  const firstId = await untilRuns(1)

  for (let kill = 0; kill < KILLS; kill++) {
    await running.shift()!.child.kill()
    await start()
    await untilConverged()
    await untilRuns(1)
  }
  await suspendOldestUntil('suspect', 'dead')
  await suspendOldestUntil('dead')
  await Promise.all(running.map(({ child }) => child.request('finish')))

  // On a busy machine, node-cron can skip a scheduled time in every process. Such a time never reaches shoal.
  const ids = [...recorded('due').keys()].filter((id) => id >= firstId)
  const runs = recorded('run')
  const text = readFileSync(file, 'utf8')
  const reported = (what: string): string[] => ids.filter((id) => !runs.has(id) && text.includes(`'${id}' ${what}`))
  // SIGKILL can arrive after the lease was granted and before the work started.
  const lost = reported('may not have finished')
  // A decision has a deadline. It may be missed only if the machine also stalled a process that was never suspended.
  const stalls = [...text.slice(text.indexOf(firstId)).matchAll(/^fault STALLED (\S+)/gm)]
  const isMachineBusy = stalls.some(([, name]) => name !== running[0]!.child.name)
  const late = isMachineBusy ? reported('was not run here: the other nodes took too long') : []
  const wrong = ids
    .filter((id) => runs.get(id)?.length !== 1 && !lost.includes(id) && !late.includes(id))
    .map((id) => `${id} ran on ${runs.get(id)?.join(', ') ?? 'no process'}`)
  console.log(`${ids.length} scheduled times, ${lost.length} reported as lost, ${late.length} reported as too late`)
  expect(wrong).toEqual([])
  expect(lost.length).toBeLessThanOrEqual(1)
  expect(late.length).toBeLessThanOrEqual(ids.length / 10)
})
