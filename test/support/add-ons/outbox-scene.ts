/** A test network with keyed state that emits events, and subscribers that record what they receive. */
import { onTestFinished } from 'vitest'
import {
  type Contract,
  type ContractEvent,
  currentCall,
  defineService,
  type EventDelivery,
  event,
  type ShoalError,
  type ShoalNode,
  type SubscribeOptions,
} from '../../../src/index.ts'
import {
  type KeyedStore,
  type KeyedStoreOptions,
  type KeyedStoreState,
  keyedState,
  memoryStore,
  type SavedRow,
} from '../../../src/keyed/index.ts'
import { createTestNetwork, type TestNetwork, type TestNodeOptions } from '../../../src/testing/index.ts'

const contract = defineService(
  'orders',
  { version: '1.0.0' },
  { placed: event<unknown>({ groups: ['mailer'] }), paid: event<unknown>({ groups: ['mailer', 'stock'] }) },
)
export const Orders: Contract = contract
/** Only the group `mailer` is required. */
export const placed: ContractEvent = contract.events.placed
/** The groups `mailer` and `stock` are required. */
export const paid: ContractEvent = contract.events.paid

export interface Order {
  readonly count: number
  readonly $alarms?: Record<string, number>
}

export interface Server {
  readonly node: ShoalNode
  readonly orders: KeyedStoreState<Order>
  /** Makes one update that counts and emits the event. */
  emit(key: string, data: unknown, emitted?: ContractEvent): Promise<Order>
}

export interface Attempt extends EventDelivery {
  readonly data: unknown
  readonly headers: Readonly<Record<string, string>> | undefined
  readonly at: number
}

export interface Subscriber {
  readonly node: ShoalNode
  readonly attempts: Attempt[]
  /** The data of each attempt that has succeeded. */
  readonly handled: unknown[]
}

interface Behaviour extends SubscribeOptions {
  readonly node?: ShoalNode
  readonly pattern?: string
  readonly handle?: (attempt: Attempt) => unknown
}

export class OutboxScene {
  readonly net: TestNetwork
  readonly store: Required<KeyedStore> = memoryStore({ trackAttempts: false })
  /** The faults of the servers. */
  readonly faults: ShoalError[] = []

  constructor(seed: number = 1) {
    this.net = createTestNetwork({ seed, latencyMs: 1 })
    onTestFinished(() => this.net.close())
  }

  startNode(options: TestNodeOptions = {}): Promise<ShoalNode> {
    return this.net.node({ logger: { debug() {}, info() {}, warn() {}, error() {} }, ...options })
  }

  async startServer(options: Partial<KeyedStoreOptions<Order>> = {}, nodeOptions?: TestNodeOptions): Promise<Server> {
    const node = await this.startNode(nodeOptions)
    node.on('fault', (fault) => void this.faults.push(fault as ShoalError))
    const orders = keyedState<Order>(node, Orders, { store: this.store, ...options })
    await node.provide(Orders, {})
    await this.net.settled()
    const emit: Server['emit'] = (key, data, emitted = placed) =>
      orders.update(key, (order) => {
        orders.emit(emitted, data)
        return { count: (order?.count ?? 0) + 1 }
      })
    return { node, orders, emit }
  }

  /** Subscribes to all events of the contract, by default on a new node. */
  async subscribe(group: string | undefined, behaviour: Behaviour = {}): Promise<Subscriber> {
    const { node = await this.startNode(), pattern = 'orders.*', handle, ...options } = behaviour
    const subscriber: Subscriber = { node, attempts: [], handled: [] }
    const record = async (data: unknown, _event: string, delivery: EventDelivery): Promise<void> => {
      const attempt = { ...delivery, data, headers: currentCall()?.headers, at: this.net.now() }
      subscriber.attempts.push(attempt)
      await handle?.(attempt)
      subscriber.handled.push(data)
    }
    await node.subscribe(pattern, record, { group, ...options })
    await this.net.settled()
    return subscriber
  }

  row(key: string): SavedRow {
    return this.store.load(key) as SavedRow
  }

  /** Writes a row with these events, as another process would. Its alarm for `mailer` has the time of the first event. */
  async write(key: string, events: readonly ({ readonly at: number } & Record<string, unknown>)[]): Promise<void> {
    const json = JSON.stringify({ $shoal: { events, operations: [] }, count: 6 })
    const dueAt = events[0]?.at ?? 0
    const alarms = JSON.stringify({ 'shoal:events:mailer': dueAt })
    await this.store.save(key, { json, version: 1, shape: 10_000, dueAt, alarms }, undefined)
  }

  /** The events in the row of a key. */
  pending(key: string): { readonly id: string; readonly groups: readonly string[] }[] {
    return JSON.parse(this.row(key)?.json ?? '{}').$shoal?.events ?? []
  }

  messages(reason: string): string[] {
    return this.faults.filter((fault) => fault.reason === reason).map(({ message }) => message)
  }
}

export function failHandler(): never {
  throw new Error('the mail server is down')
}
