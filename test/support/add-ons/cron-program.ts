/**
 * A process that schedules a distributed node-cron task every second. It appends each scheduled time, each run and each
 * fault to a file, so that SIGKILL cannot lose a record.
 */
import { appendFileSync } from 'node:fs'
import cron from 'node-cron'
import { serveRequests } from '../../../harness/serve-requests.ts'
import { createNode } from '../../../src/index.ts'
import { cronCoordinator } from '../../../src/once/index.ts'
import { ONCE_SERVICE } from '../../../src/once/lease.ts'
import { until } from '../until.ts'

export interface CronRequests {
  identity(): { address: string; bootId: string }
  stateOf(member: string): string | undefined
  /** Returns the names of the alive or suspected members that use `shoal/once`. */
  participants(): string[]
  /** Competes for no further scheduled time, and waits for the decisions and runs that have begun. */
  finish(): Promise<void>
}

const [file = '', name = '', cluster = '', ...seeds] = process.argv.slice(2)
const record = (line: string): void => appendFileSync(file, `${line}\n`)
// By default, a suspended process is declared dead only after 30 s.
const tuning = { busyMs: 10_000 }
const node = await createNode({ cluster, name, bind: '127.0.0.1:0', seeds, profile: 'local', tuning })
node.on('fault', ({ code, message }: Error & { code?: string }) => record(`fault ${code} ${name} ${message}`))

const coordinator = cronCoordinator(node)
const pending = new Set<string>()
let isFinishing = false
cron.setRunCoordinator({
  async shouldRun(key, ttlMs) {
    if (isFinishing) return false
    record(`due ${key} ${name}`)
    pending.add(key)
    const shouldRun = await coordinator.shouldRun(key, ttlMs)
    if (!shouldRun) pending.delete(key)
    return shouldRun
  },
  async onComplete(key) {
    await coordinator.onComplete(key)
    pending.delete(key)
  },
})
const tick = ({ date }: { readonly date: Date }): void => record(`run tick:${date.toISOString()} ${name}`)
cron.schedule('* * * * * *', tick, { name: 'tick', distributed: true })

const stateOf = (member: string): string | undefined => node.members().find((each) => each.name === member)?.state
const isLive = (member: string): boolean => ['alive', 'suspect'].includes(stateOf(member) ?? '')
serveRequests({
  identity: () => ({
    address: node.address,
    bootId: node.bootIdOf(node.members().find((each) => each.name === name)!)!,
  }),
  stateOf,
  participants: () => node.getInstances(ONCE_SERVICE).flatMap((each) => (isLive(each.node) ? each.node : [])),
  async finish() {
    isFinishing = true
    await until('every decision and run has finished', () => pending.size === 0)
  },
} satisfies CronRequests)
