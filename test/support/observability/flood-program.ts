/**
 * One node for the tests of floods. Its handlers and its dead-letter hook keep their data and wait for a dependency that
 * is down until the request `recover`. Every value is a new string, as data from a database or a client is.
 */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setImmediate } from 'node:timers/promises'
import { z } from 'zod'
import { serveRequests } from '../../../harness/serve-requests.ts'
import { createGateway } from '../../../src/http/index.ts'
import { createNode, defineService, method, type ShoalNode } from '../../../src/index.ts'
import { keyedState } from '../../../src/keyed/index.ts'

const Documents = defineService(
  'documents',
  { version: '1.0.0' },
  {
    // Small calls are limited by their number, and the methods of a service share its limit.
    save: method({
      http: 'POST /documents',
      input: z.object({ text: z.string() }),
      output: z.int(),
      timeout: 60_000,
      maxInFlight: 5_000,
    }),
    size: method({ http: 'POST /sizes', input: z.object({ text: z.string() }), output: z.int() }),
    read: method<[id: number], number>({ key: (id) => id }),
  },
)

export interface Flood {
  readonly kind: 'calls' | 'events' | 'failing events' | 'reads'
  readonly count: number
  readonly bytes: number
  /** How many are started without a pause. */
  readonly batch: number
}

export interface FloodReport {
  /** How many operations of this node's flood ended with `ok`, or with each error code. */
  readonly endings: Record<string, number>
  /** How many handlers and dead-letter hooks of this node have finished. */
  readonly handled: number
  readonly lost: number
  readonly held: number
  readonly budgetUsed: number
  readonly keys: number
}

export interface FloodRequests {
  start(seeds: string[]): Promise<string>
  /** Resolves with the port of the gateway. */
  serve(stateBytes: number): Promise<number>
  waitForProvider(): Promise<void>
  /** Resolves when every operation has been started. */
  flood(flood: Flood): Promise<void>
  callOtherMethod(): Promise<number>
  recover(): void
  report(): FloodReport
}

let node: ShoalNode
let countKeys = (): number => 0
let handled = 0
let recover = (): void => {}
const recovered = new Promise<void>((resolve) => (recover = resolve))
const endings: Record<string, number> = {}

const newText = (bytes: number): string => Buffer.alloc(bytes, 'd').toString('latin1').replace('d', 'D')

async function store({ text }: { text: string }): Promise<number> {
  await recovered
  handled++
  return text.length
}

function startOne({ kind, bytes }: Flood, id: number): Promise<unknown> {
  if (kind === 'reads') return node.stub(Documents).read(id)
  if (kind === 'calls') return node.stub(Documents).save({ text: newText(bytes) })
  return node.publish(kind === 'events' ? 'document.saved' : 'document.failed', { text: newText(bytes) })
}

const count = (ending: string): number => (endings[ending] = (endings[ending] ?? 0) + 1)

serveRequests({
  async start(seeds) {
    node = await createNode({ cluster: 'floods', bind: '127.0.0.1:0', seeds })
    node.on('fault', () => {})
    node.onDeadLetter(({ data }) => store(data as { text: string }))
    return node.inspect().address
  },
  async serve(stateBytes) {
    const load = async () => ({ json: JSON.stringify(newText(stateBytes)), version: 1, shape: 0 })
    const states = keyedState<string>(node, Documents, { store: { load, save: async () => true } })
    countKeys = () => states.stats().keys
    await node.subscribe('document.saved', store, { timeout: 120_000 })
    const fail = (): never => {
      throw new Error('the database is down')
    }
    await node.subscribe('document.failed', fail, { group: 'search', retries: 1 })
    const read = async (id: number): Promise<number> => (await states.get(id))?.length ?? 0
    await node.provide(Documents, { save: store, size: ({ text }) => text.length, read })
    const server = createServer(createGateway(node, [Documents]).listener).listen(0, '127.0.0.1')
    await once(server, 'listening')
    return (server.address() as AddressInfo).port
  },
  async waitForProvider() {
    await node.stub(Documents).size({ text: '' })
  },
  async flood(flood) {
    let started: Promise<unknown>[] = []
    for (let id = 1; id <= flood.count; id++) {
      const ended = startOne(flood, id).then(
        () => count('ok'),
        (error) => count(error.code ?? String(error)),
      )
      if (flood.kind === 'reads' || flood.kind === 'failing events') started.push(ended)
      if (id % flood.batch !== 0) continue
      await Promise.all([setImmediate(), ...started])
      started = []
    }
  },
  callOtherMethod: () => node.stub(Documents).size({ text: newText(2_000) }),
  recover: () => recover(),
  report() {
    const { events, memory } = node.inspect()
    return { endings, handled, lost: events.lost, held: events.held, budgetUsed: memory.budgetUsed, keys: countKeys() }
  },
} satisfies FloodRequests)
