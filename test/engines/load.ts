/** Runs in the guest. It calls the guide's server 20 times a second, and prints a JSON report every two seconds. */
import { closeOnSignal, createNode, defineService, method, type RpcError } from '../../src/index.ts'

export interface LoadReport {
  /** The number of reports before this one. */
  sequence: number
  /** The `sequence` at which the oldest unanswered call began. */
  oldestPending: number
  answered: number
  /** The nodes that answered since the previous report. */
  servers: string[]
  readonly failures: Pick<RpcError, 'code' | 'executed'>[]
  /** The members that left gracefully. */
  readonly left: string[]
}

// The method is not declared idempotent here, so that no retry hides a lost call.
const Greeter = defineService('greeter', { version: '1.0.0' }, { greet: method<[name: string], string>() })
const report: LoadReport = { sequence: 0, oldestPending: 0, answered: 0, servers: [], failures: [], left: [] }
const node = await createNode()
closeOnSignal(node)
node.on('member', ({ type, member }) => type === 'leave' && report.left.push(member.name))
await node.waitForServices([Greeter], { timeout: 300_000 })
const greeter = node.stub(Greeter)
const pending = new Set<{ sequence: number }>()

setInterval(async () => {
  const call = { sequence: report.sequence }
  pending.add(call)
  try {
    const server = (await greeter.greet('Ada')).replace('Hello Ada, this is ', '')
    if (!report.servers.includes(server)) report.servers.push(server)
    report.answered++
  } catch (error) {
    const { code, executed } = error as RpcError
    report.failures.push({ code, executed })
  }
  pending.delete(call)
}, 50)

setInterval(() => {
  const [oldest = report] = pending
  report.oldestPending = oldest.sequence
  console.log(JSON.stringify(report))
  report.sequence++
  report.servers = []
}, 2_000)
