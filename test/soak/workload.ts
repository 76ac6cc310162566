/** The handlers that every process provides, and one operation for each kind of traffic. Handlers wait instead of computing. */

import { type IncomingMessage, type RequestListener, request } from 'node:http'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { z } from 'zod'
import { realisticServices } from '../../harness/realistic-services.ts'
import type { Random } from '../../src/base/random.ts'
import type { ClientOptions, ShoalNode } from '../../src/index.ts'
import type { Database } from './database.ts'
import { type Answer, type Kind, NO_SUBSCRIBER, type Write } from './journal.ts'
import { startKeyedWorkload } from './keyed-workload.ts'
import type * as Library from './library.ts'
import { startReminderWorkload } from './reminder-workload.ts'
import { Sessions } from './sessions.ts'
import { startWalletWorkload } from './wallet-workload.ts'

export const HTTP_PORT = 8080
const TIMEOUT_MS = 5_000
/** The length of a stream. A download is longer than its window, so that flow control takes part. */
const ITEMS = 20

/** The argument of every handler. The handler records the ID, and then waits for `waitMs`. */
export interface Task {
  readonly id: string
  readonly waitMs: number
  /** A document of about 2 KB, so that most messages take several packets. */
  readonly order: object
  /** The topic of a user event, or the key of an update that a feed waits for. */
  readonly topic?: string | undefined
}

export interface Workload {
  readonly gateway: RequestListener
  readonly feedGateway: RequestListener | undefined
  readonly operations: Record<Kind, (task: Task) => Promise<Answer>>
}

export interface WorkloadParts {
  readonly shoal: typeof Library
  readonly node: ShoalNode
  readonly client: ClientOptions
  readonly processId: string
  readonly write: Write
  readonly database: Database
  readonly databaseFolder: string
  readonly random: Random
  /** The addresses of all hosts. */
  readonly hosts: readonly string[]
  /** The addresses of the hosts that serve shared feeds. */
  readonly feedHosts: readonly string[]
  /** Runs an operation under a new ID, and records it in the journal. */
  readonly perform: (kind: Kind, waitMs: number, topic?: string, cause?: string) => Promise<Answer>
  readonly isLongLived: boolean
  readonly providesWallets: boolean
  /** Whether the node has begun its graceful shutdown. */
  readonly isLeaving: () => boolean
}

export async function startWorkload(parts: WorkloadParts): Promise<Workload> {
  const { shoal, node, processId, write, random, hosts, perform, isLongLived } = parts
  const { defineService, method, stream } = shoal
  const service = { version: '1.0.0', localFirst: false }
  const timeout = TIMEOUT_MS
  const majority = Math.floor(hosts.length / 2) + 1
  const Ledger = defineService('ledger', service, {
    charge: method<[Task], string>({ timeout, http: 'POST /charges', input: z.any() }),
    relay: method<[Task], string>({ timeout }),
    notify: method<[Task, string], Answer>({ timeout }),
    read: method<[Task], string>({ timeout, idempotent: true }),
    download: stream<[Task], number>({ timeout, window: 8 }),
    upload: method<[Task, AsyncIterable<number>], number>({ timeout }),
  })
  const Pool = defineService('pool', service, { query: method<[Task], string>({ timeout: 2_000 }) })
  const Echo = defineService('echo', service, { echo: method<[object], object>({ timeout }) })

  async function execute({ id, waitMs }: Omit<Task, 'order'>): Promise<string> {
    write({ type: 'executed', id })
    await sleep(waitMs)
    return id
  }

  async function charge(task: Task): Promise<string> {
    if (random() < 0.02) throw new shoal.RpcError('UNAVAILABLE', 'refused on purpose', { executed: 'no' })
    const id = await execute(task)
    if (random() < 0.02) throw new Error('failed on purpose')
    return id
  }

  await node.provide(
    Ledger,
    {
      charge,
      read: execute,
      async relay(task) {
        write({ type: 'executed', id: task.id })
        await perform('call', task.waitMs)
        return task.id
      },
      notify(task, topic) {
        write({ type: 'executed', id: task.id })
        return perform('user event', task.waitMs, topic, task.id)
      },
      async *download(task) {
        write({ type: 'executed', id: task.id })
        yield* numbers(task.waitMs)
      },
      upload(task, items) {
        write({ type: 'executed', id: task.id })
        return countInOrder(items)
      },
    },
    { maxInFlight: 24 },
  )

  // This service has no fixed limit. Its calls queue for one connection, so only adaptive load shedding protects it.
  let freeAt = 0
  await node.provide(Pool, {
    query({ id }) {
      const now = performance.now()
      freeAt = Math.min(Math.max(freeAt, now) + 100, now + TIMEOUT_MS)
      return execute({ id, waitMs: freeAt - now })
    },
  })

  await node.provide(Echo, { echo: (order) => order })

  // Nobody calls these services. They give the registry records of a realistic number and size to gossip.
  for (const { service, version, methods, timeoutMs, meta } of realisticServices(random)) {
    const declared = Object.fromEntries(methods.map((name) => [name, method<[], void>({ timeout: timeoutMs })]))
    const handlers = Object.fromEntries(methods.map((name) => [name, () => {}]))
    await node.provide(defineService(service, { version }, declared), handlers, { meta })
  }

  await node.subscribe('soak.plain', execute, { group: 'plain' })
  await node.subscribe('soak.retried', execute, { group: 'retried', retries: 20 })
  const sessions = new Sessions(node, processId, execute)

  const ledger = node.stub(Ledger)
  const pool = node.stub(Pool)
  const hedged = ledger.$with({ hedge: 200 })

  /** Some calls prefer the local instance, and some are cancelled while they run. */
  function callOptions({ id }: Task): Parameters<typeof ledger.$with>[0] {
    const options = { headers: { 'x-request-id': id }, localFirst: random() < 0.1 }
    return random() < 0.05 ? { ...options, signal: AbortSignal.timeout(Math.floor(random() * 20)) } : options
  }

  const keyed = await startKeyedWorkload(parts)
  return {
    feedGateway: keyed.feedGateway,
    gateway: shoal.createGateway(node, [Ledger]).listener,
    operations: {
      ...keyed.operations,
      ...(await startReminderWorkload(parts)),
      ...(await startWalletWorkload(parts)),
      call: async (task) => compare(await ledger.$with(callOptions(task)).charge(task), task.id),
      'nested call': async (task) => compare(await ledger.relay(task), task.id),
      'pooled call': async (task) => compare(await pool.query(task), task.id),
      'idempotent call': async (task) => compare(await hedged.read(task), task.id),
      async 'client call'(task) {
        const client = await shoal.createClient(parts.client).catch((error: { code: string }) => error)
        if ('code' in client) return { outcome: client.code === 'JOIN_FAILED' ? 'no' : 'wrong', code: client.code }
        try {
          // This call opens a connection to every node, so that closed connections add up in all processes.
          await Promise.allSettled([client.stub(Echo, { all: true }).echo({})])
          return compare(await client.stub(Ledger).charge(task), task.id)
        } finally {
          await client.close()
        }
      },
      'server stream': async (task) => compare(await countInOrder(ledger.download(task)), ITEMS),
      'client stream': async (task) => compare(await ledger.upload(task, numbers(task.waitMs)), ITEMS),
      async event(task) {
        await node.publish('soak.plain', task, { localFirst: false })
        return { outcome: 'accepted' }
      },
      async 'retried event'(task) {
        await node.publish('soak.retried', task, { localFirst: false })
        // The event must be handled unless the process that holds it crashes.
        return { outcome: isLongLived ? 'ok' : 'accepted' }
      },
      async login(task) {
        // Each login replaces a user, so that the number of subscriptions has no effect on the heap samples.
        void perform('logout', task.waitMs)
        const { code } = await ledger.notify(task, await sessions.logIn())
        return code === NO_SUBSCRIBER ? { outcome: 'ok', code } : { outcome: 'ok' }
      },
      async logout(task) {
        const { outcome } = await ledger.notify(task, await sessions.logOut())
        return outcome === 'accepted' ? { outcome: 'wrong', code: 'delivered after stop()' } : { outcome: 'ok' }
      },
      async 'user event'(task) {
        const { taken, missed } = await node.publish(task.topic!, task, { receipt: true })
        if (taken > 0) return { outcome: 'accepted' }
        return missed.length > 0 ? { outcome: 'maybe', code: 'MISSED' } : { outcome: 'no', code: NO_SUBSCRIBER }
      },
      async job({ id, waitMs }) {
        const job = `tick:${Math.floor(Date.now() / 2_000)}`
        const work = (): Promise<void> => {
          write({ type: 'executed', id, job })
          return sleep(waitMs)
        }
        const { ran } = await shoal.runOnce(node, job, work, { remember: 120_000, quorum: majority })
        return ran ? { outcome: 'ok' } : { outcome: 'no', code: 'NOT_THIS_NODE' }
      },
      'HTTP request': (task) => post(hosts[Math.floor(random() * hosts.length)]!, task),
    },
  }
}

/** Counts up from 0, with a pause in the middle during which a fault can interrupt the stream. */
async function* numbers(pauseMs: number): AsyncGenerator<number> {
  for (let n = 0; n < ITEMS; n++) {
    if (n === ITEMS / 2) await sleep(pauseMs)
    yield n
  }
}

/** Returns the number of items, or -1 if an item is missing, repeated or out of order. */
async function countInOrder(items: AsyncIterable<number>): Promise<number> {
  let count = 0
  for await (const item of items) if (item !== count++) return -1
  return count
}

function compare(actual: unknown, expected: unknown): Answer {
  return actual === expected ? { outcome: 'ok' } : { outcome: 'wrong', code: `${actual} instead of ${expected}` }
}

/**
 * The request has no timeout, because a timeout would hide a gateway that never answers. TCP keep-alive detects a
 * connection that the gateway has closed during a partition.
 */
async function post(host: string, task: Task): Promise<Answer> {
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const headers = { 'content-type': 'application/json' }
      request({ host, port: HTTP_PORT, method: 'POST', path: '/charges', headers }, resolve)
        .on('socket', (socket) => socket.setKeepAlive(true, 5_000))
        .on('error', reject)
        .end(JSON.stringify(task))
    })
    // Node.js itself answers without a body if a partition delays the request for too long.
    if (response.statusCode === 408 && response.headers['content-type'] === undefined) {
      response.resume()
      return { outcome: 'maybe', code: 'HTTP_SERVER_TIMEOUT' }
    }
    const body = await json(response)
    if (response.statusCode === 200) return compare(body, task.id)
    const { executed, code } = body as { executed?: 'no' | 'maybe' | 'yes'; code: string }
    return { outcome: executed ?? 'wrong', code }
  } catch (error) {
    if (error instanceof SyntaxError) throw error
    // The gateway is down or unreachable, so there is no claim of shoal to verify.
    return { outcome: 'maybe', code: 'GATEWAY_UNREACHABLE' }
  }
}
