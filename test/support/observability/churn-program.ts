/**
 * Two long-lived nodes meet short-lived members in virtual time. After each phase, the program prints what the heap holds
 * as one line of JSON. It runs in its own process, so that no other test appears in the snapshots.
 */
import type { ShoalNode } from '../../../src/index.ts'
import { ServerSide } from '../../../src/rpc/channel/callee/server-side.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { type BytesByHolder, measureHolders } from './heap-holders.ts'

const PHASES = ['warm-up', 'clean', 'leaking'] as const

export interface PhaseResult {
  readonly rounds: number
  readonly holders: BytesByHolder
}

const ROUNDS = 48
/** Ended subscriptions of consumer groups are kept longest, for 65 minutes. */
const RETENTION_MS = 66 * 60_000

/** Add a name only if a constant limits its size, and the warm-up is too short to reach that limit. */
const BOUNDED = [
  'BoundedMap',
  'ByteCache',
  'sharedTexts',
  'UnreachableNodes.#nodes',
  'CallSeries.#ofEvents',
  'CallSeries.#methods',
]
/** The test network keeps old nodes and timers, and the capacity of a WeakMap depends on when garbage was collected. */
const UNRELATED = ['TestNetwork', 'MemoryNetwork', 'MemoryHost', 'MemorySocket', 'EventQueue', 'WeakMap']

class InjectedLeak {
  isEnabled = false
  #members: unknown
  #connections: unknown
  #calls: unknown

  handle(cause: 'member' | 'connection' | 'call'): void {
    if (!this.isEnabled) return
    // Each link takes 96 bytes: 32 for the array, 16 for the header of its elements, and 8 for each element.
    const link = (previous: unknown): unknown[] => [previous, 0, 0, 0, 0, 0]
    if (cause === 'member') this.#members = link(this.#members)
    else if (cause === 'connection') this.#connections = link(this.#connections)
    else this.#calls = link(this.#calls)
  }
}

const leak = new InjectedLeak()
const net = createTestNetwork({ seed: 1 })
const ignore = (): void => {}
const echo = (value: unknown): unknown => value

async function start(name: string): Promise<ShoalNode> {
  const started = await net.node({ name, tuning: { reapAfterMs: 60_000 } })
  return started.on('fault', ignore)
}

const server = await start('server')
/** This node never calls or publishes, so it must release its memory without that help. */
const bystander = await start('bystander')

class MeasuredNodes {
  readonly nodes = [server, bystander]
}
const root = new MeasuredNodes()
for (const node of root.nodes) node.metrics()

await server.provide('accounts', {
  echo(value: unknown) {
    leak.handle('call')
    return value
  },
  fail() {
    throw Object.assign(new Error('The account is closed.'), { code: 'CLOSED_ACCOUNT' })
  },
  async *list() {
    yield* [1, 2, 3]
  },
})
await server.subscribe('placed', ignore, { group: 'billing', retries: 3 })
server.on('service', ({ type, instance }) => {
  if (type === 'up' && instance.service === 'worker') leak.handle('member')
})
const { handleClose } = ServerSide.prototype
ServerSide.prototype.handleClose = function (...args) {
  leak.handle('connection')
  handleClose.apply(this, args)
}

async function exchangeTraffic(visitor: ShoalNode, id: number): Promise<void> {
  await visitor.callCb('accounts', 'echo', [{ id }], { headers: { 'x-request-id': `${id}` } })
  await visitor.callCb('accounts', 'fail', []).catch(ignore)
  await visitor.publish('placed', { id })
  await visitor.publish(`session.${id}`, {})
  await server.callCb('worker', 'echo', [{ id }])
  await server.callCb('worker', 'missing', []).catch(ignore)
  await server.publish(`user.${id}`, {})
  const abandonsStreams = id % 2 === 0
  for await (const _ of visitor.streamCb('accounts', 'list', [])) if (abandonsStreams) break
  for await (const _ of server.streamCb('worker', 'list', [])) if (abandonsStreams) break
}

/** One member joins under a new name, exchanges traffic, and then leaves or crashes. */
async function runRound(id: number): Promise<void> {
  const visitor = await start(`visitor-${id}`)
  async function* list(): AsyncGenerator<number> {
    yield* [1, 2, 3]
  }
  await visitor.provide('worker', { echo, list }, { meta: { id } })
  await visitor.subscribe(`user.${id}`, ignore)
  await visitor.subscribe(`job.${id}`, ignore, { group: `group-${id}`, retries: id % 2 })
  const session = await net.run(server.subscribe(`session.${id}`, ignore))
  await net.settled()
  await net.run(exchangeTraffic(visitor, id))
  await net.run(session.stop())
  if (id % 3 > 0) await net.run(visitor.leave())
  net.crash(visitor)
  await net.settled()
}

// All IDs have five digits, so that names do not grow.
let nextId = 10_000
for (const phase of PHASES) {
  leak.isEnabled = phase === 'leaking'
  for (let round = 1; round < ROUNDS; round++) await runRound(nextId++)
  await net.advance(RETENTION_MS)
  // Expired entries are released at the next change in the cluster.
  await runRound(nextId++)
  await net.advance(360_000)
  for (const node of root.nodes) node.metrics()
  const holders = await measureHolders(root.constructor.name, new Set([...BOUNDED, ...UNRELATED]))
  process.stdout.write(`${JSON.stringify({ rounds: ROUNDS, holders } satisfies PhaseResult)}\n`)
}
await net.close()
