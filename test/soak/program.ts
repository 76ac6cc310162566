/** One process of the soak. It is a provider, a subscriber and an HTTP gateway, and it sends every kind of traffic. */
import { createServer } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { getHeapCodeStatistics } from 'node:v8'
import { newOrders } from '../../harness/orders.mjs'
import { serveRequests } from '../../harness/serve-requests.ts'
import { seededRandom } from '../../src/base/random.ts'
import type { RpcNodeOptions, Subscription } from '../../src/index.ts'
import { privateBytes } from '../../src/node/diagnostics/process-usage.ts'
import type { Sample } from './checker.ts'
import { Database } from './database.ts'
import { type Answer, type Kind, openJournal } from './journal.ts'
import type * as Library from './library.ts'
import { FEED_PORT } from './viewer.ts'
import { HTTP_PORT, startWorkload } from './workload.ts'

export interface Settings {
  /** Unique to this process, and the prefix of the IDs of its operations. */
  readonly id: string
  /** The name of the node. A process that is restarted after a kill has the name of its predecessor. */
  readonly name: string
  /** The path of the bundle of shoal that this process runs. */
  readonly library: string
  readonly journal: string
  readonly databaseFolder: string
  readonly host: string
  readonly hosts: readonly string[]
  /** The addresses of the hosts that serve shared feeds. */
  readonly feedHosts: readonly string[]
  readonly key: string
  /** The certificate of the short-lived clients of this process. */
  readonly clientTls: RpcNodeOptions['tls']
  readonly seed: number
  readonly isLongLived: boolean
  /** Whether the process uses `updateOnce` and `emit`, which the previous release lacks. */
  readonly providesWallets: boolean
}

export interface Requests {
  /** Returns the state of each member, by name. */
  members(): Record<string, string>
  setOverload(isOn: boolean): void
  /** Subscribes to this topic instead of the topic of the previous request. */
  subscribe(topic: string): Promise<void>
  /** Returns the number of subscribers that accepted the event. */
  publish(topic: string): Promise<number>
  certificateExpiry(): string | undefined
  /** Measures the memory after garbage collection. The heap includes buffers, but no compiled code. */
  memory(): Omit<Sample, 'callCost'>
  /** Calls this node, and returns the CPU time of those calls as a multiple of a fixed workload's. */
  callCost(node: string): Promise<number>
  /** Shuts the node down in the middle of its traffic, and waits for all answers. */
  leave(): Promise<void>
  /** Stops the traffic, and waits for all answers and for the delivery of all held events. */
  finish(): Promise<void>
}

const TICK_MS = 400
/** The average number of operations that start in each tick. Each login also causes a logout and two user events. */
const TRAFFIC: Record<Exclude<Kind, 'logout' | 'user event'>, number> = {
  call: 1.5,
  'nested call': 0.3,
  'pooled call': 0.5,
  'idempotent call': 0.5,
  'client call': 0.03,
  'server stream': 0.2,
  'client stream': 0.2,
  event: 0.7,
  'retried event': 0.7,
  login: 0.08,
  job: 0.15,
  'keyed update': 0.3,
  'keyed read': 0.1,
  'keyed feed': 0.06,
  'shared feed': 0.04,
  alarm: 0.04,
  deletion: 0.03,
  transfer: 0.1,
  'HTTP request': 0.7,
}
/** Under overload, this many slow operations are added in each tick. That is about twice the capacity of the services. */
const OVERLOAD: Partial<Record<Kind, number>> = { call: 8, 'pooled call': 8, 'HTTP request': 2 }
const OVERLOAD_WAIT_MS = 2_000
/** The time to wait for answers. It is counted in ticks of a timer, so it stretches when the process gets no CPU. */
const PATIENCE_TICKS = 180_000 / TICK_MS

const settings: Settings = JSON.parse(process.argv[2]!)
const { name, host, hosts, feedHosts, databaseFolder, isLongLived, providesWallets } = settings
const write = openJournal(settings.journal)
const random = seededRandom(settings.seed)
const shoal: typeof Library = await import(pathToFileURL(settings.library).href)
// The orders also pass through the HTTP gateway, so they use only the types of JSON.
const orders: object[] = newOrders('json')
let started = 0
let unanswered = 0
let lost = 0
let isOverloaded = false
let isLeaving = false
let probe: Subscription | undefined

const shared = { cluster: 'soak', seeds: hosts, keys: [settings.key] }
const node = await shoal.createNode({ ...shared, name, bind: `${host}:7946` })
write({ type: 'joined', node: name })
node.on('fault', (fault: Error & { code?: string }) => {
  write({ type: 'warning', code: fault.code ?? fault.name, message: fault.message })
})
node.metrics()
const rpc = settings.clientTls === undefined ? {} : { tls: settings.clientTls }
const client = { ...shared, name: `${settings.id}-client`, rpc }
const processId = settings.id
const database = new Database(databaseFolder)
const workload = startWorkload({
  shoal,
  node,
  client,
  processId,
  write,
  database,
  databaseFolder,
  random,
  hosts,
  feedHosts,
  perform,
  isLongLived,
  providesWallets,
  isLeaving: () => isLeaving,
})
const { gateway, feedGateway } = await workload
createServer(gateway).listen(HTTP_PORT, host)
if (feedGateway !== undefined) createServer(feedGateway).listen(FEED_PORT, host)

const traffic = setInterval(() => {
  // One handler in ten is slow, so that every fault interrupts some calls.
  startOperations(TRAFFIC, () => Math.floor(random() * (random() < 0.1 ? 2_000 : 50)))
  if (isOverloaded) startOperations(OVERLOAD, () => OVERLOAD_WAIT_MS)
}, TICK_MS)

// Faults are summarized, so only the counter has every loss.
setInterval(recordLosses, TICK_MS).unref()

function recordLosses(): void {
  const count = node.inspect().events.lost - lost
  lost += count
  if (count > 0) write({ type: 'lost', count })
}

function startOperations(rates: Partial<Record<Kind, number>>, waitMs: () => number): void {
  for (const [kind, rate] of Object.entries(rates)) {
    for (let count = Math.floor(rate + random()); count > 0; count--) void perform(kind as Kind, waitMs())
  }
}

async function perform(kind: Kind, waitMs: number, topic?: string, cause?: string): Promise<Answer> {
  const id = `${settings.id}:${++started}`
  write({ type: 'started', id, kind, cause })
  const order = orders[started % orders.length]!
  unanswered++
  const { operations } = await workload
  const answer = await operations[kind]({ id, waitMs, order, topic }).catch((error) => answerOf(kind, error))
  write({ type: 'answered', id, ...answer })
  unanswered--
  return answer
}

function answerOf(kind: Kind, error: unknown): Answer {
  if (shoal.isRpcError(error)) return { outcome: error.executed, code: error.code }
  // `subscribe` is not a call, so its errors have no field `executed`.
  const isClosed = isLeaving && (error as { code?: string }).code === 'CLOSED'
  if (kind === 'login' && isClosed) return { outcome: 'no', code: 'CLOSED' }
  return { outcome: 'wrong', code: String(error) }
}

/** The fixed workload converts the same documents to JSON and back, which shows how fast the machine is at the moment. */
async function callCost(callee: string): Promise<number> {
  let [callUs, fixedUs] = [0, 0]
  const cpuUs = (): number => process.cpuUsage().user + process.cpuUsage().system
  const batch = Array.from({ length: 50 }, (_, index) => orders[index % orders.length])
  for (let round = 0; round < 20; round++) {
    const startedUs = cpuUs()
    await Promise.allSettled(batch.map((order) => node.callCb('echo', 'echo', [order], { nodes: [callee] })))
    const calledUs = cpuUs()
    for (const order of batch) JSON.parse(JSON.stringify(order))
    callUs += calledUs - startedUs
    fixedUs += cpuUs() - calledUs
  }
  return callUs / fixedUs
}

async function finish(): Promise<void> {
  clearInterval(traffic)
  const isIdle = (): boolean => unanswered === 0 && (!isLongLived || node.inspect().events.held === 0)
  for (let tick = 0; tick < PATIENCE_TICKS && !isIdle(); tick++) await sleep(TICK_MS)
  recordLosses()
  write({ type: 'finished' })
}

serveRequests({
  members: () => Object.fromEntries(node.members().map((member) => [member.name, member.state])),
  setOverload(isOn) {
    isOverloaded = isOn
  },
  async subscribe(topic) {
    await probe?.stop()
    probe = await node.subscribe(topic, () => {})
  },
  publish: (topic) => node.publish(topic),
  certificateExpiry: () => node.inspect().rpc.expires?.cert,
  callCost,
  memory() {
    // The second collection frees what the weak callbacks of the first one have released.
    gc!()
    gc!()
    const { heapUsed, arrayBuffers } = process.memoryUsage()
    // V8 keeps compiling for a long time, at a pace that depends on the machine.
    const code = getHeapCodeStatistics()
    const heap = heapUsed + arrayBuffers - code.code_and_metadata_size - code.bytecode_and_metadata_size
    return { heap, buffers: arrayBuffers, private: privateBytes() }
  },
  async leave() {
    isLeaving = true
    write({ type: 'leaving' })
    await node.leave()
    await node.close()
    await finish()
  },
  finish,
} satisfies Requests)
