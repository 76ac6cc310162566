/** A test network whose nodes share a `memoryStore`, for the tests of the option `store` of `shoal/keyed`. */
import { onTestFinished } from 'vitest'
import { type Contract, defineService, type ShoalError, type ShoalNode } from '../../../src/index.ts'
import type { AlarmHandler } from '../../../src/keyed/alarms/alarms.ts'
import {
  type KeyedStore,
  type KeyedStoreOptions,
  type KeyedStoreState,
  keyedState,
  memoryStore,
  type SavedRow,
  withAlarms,
} from '../../../src/keyed/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

export interface Lot {
  readonly price?: unknown
  readonly $alarms?: Record<string, number>
}
export type Handler = AlarmHandler<Lot>

export const Lots: Contract = defineService('lots', { version: '1.0.0' }, {})
export const MAIL_DUE: Lot = { $alarms: { mail: 0 } }

export const removeMail: Handler = (_key, _lot, { update }) => update((lot) => withAlarms(lot, { mail: undefined }))

export function hang(): Promise<never> {
  return new Promise(() => {})
}

/** Throws an error that names a key, as the errors of database drivers do. */
export function fail(): never {
  throw new Error('no access to secret-key')
}

interface Server {
  readonly node: ShoalNode
  readonly lots: KeyedStoreState<Lot>
}

export class KeyedStoreScene {
  readonly net: TestNetwork = createTestNetwork({ latencyMs: 1 })
  readonly store: Required<KeyedStore>
  readonly faults: ShoalError[] = []

  constructor(store: Required<KeyedStore> = memoryStore()) {
    this.store = store
    onTestFinished(() => this.net.close())
  }

  /** Starts a node that does not provide the service. */
  async startNode(options: Partial<KeyedStoreOptions<Lot>> = {}): Promise<Server> {
    const node = await this.net.node({ logger: { debug() {}, info() {}, warn() {}, error() {} } })
    node.on('fault', (fault) => void this.faults.push(fault as ShoalError))
    return { node, lots: keyedState<Lot>(node, Lots, { store: this.store, ...options }) }
  }

  async startServer(options: Partial<KeyedStoreOptions<Lot>> = {}): Promise<Server> {
    const server = await this.startNode(options)
    await server.node.provide(Lots, {})
    await this.net.settled()
    return server
  }

  row(key: string): SavedRow | undefined {
    return this.store.load(key) as SavedRow | undefined
  }

  /** Changes a row as another process would. */
  write(key: string, lot: Lot, columns: Partial<SavedRow> = {}): void {
    const previous = this.row(key)
    const version = (previous?.version ?? 0) + 1
    const dueAt = lot.$alarms ? Math.min(...Object.values(lot.$alarms)) : null
    const alarms = lot.$alarms ? JSON.stringify(lot.$alarms) : null
    void this.store.save(key, { json: JSON.stringify(lot), version, shape: 0, dueAt, alarms, ...columns }, previous)
  }

  writeDueMails(count: number, prefix: string = 'k'): void {
    for (let index = 0; index < count; index++) this.write(`${prefix}${index}`, MAIL_DUE)
  }

  /** Returns the reason and the message of each fault. */
  faultLines(): string[] {
    return this.faults.map(({ reason, message }) => `${reason}: ${message}`)
  }
}
