/** A service with keyed state whose instances are replaced by deploys, for the tests of the manual's recipes. */
import { onTestFinished } from 'vitest'
import { type Contract, defineService, type Method, method, type ShoalNode } from '../../../src/index.ts'
import { type KeyedStore, memoryStore } from '../../../src/keyed/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

export const Service: Contract<{ change: Method<[key: string, value: number], unknown> }> = defineService(
  'service',
  { version: '1.0.0' },
  { change: method<[key: string, value: number], unknown>({ key: (key) => key }) },
)

/** Sets up the keyed state of one instance, and returns the handler of the method `change`. */
export type Release = (node: ShoalNode, store: KeyedStore) => (key: string, value: number) => Promise<unknown>

export const KEYS: readonly string[] = Array.from({ length: 8 }, (_, index) => `key-${index}`)

const INSTANCES = 2
const DRAIN_MS = 20_000
const logger = { debug() {}, info() {}, warn() {}, error() {} }

export class KeyedDeploys {
  readonly net: TestNetwork = createTestNetwork({ latencyMs: 1 })
  readonly #store = memoryStore()
  #instances: ShoalNode[] = []
  #caller: ShoalNode | undefined

  constructor() {
    onTestFinished(() => this.net.close())
  }

  /** Starts the caller and the first instances. */
  async start(release: Release): Promise<void> {
    this.#caller = await this.net.node({ logger })
    while (this.#instances.length < INSTANCES) await this.#startInstance(release)
  }

  /** Replaces one instance at a time, and starts each new instance before an old instance shuts down. */
  async rollOut(release: Release): Promise<void> {
    for (const old of this.#instances.splice(0)) {
      await this.#startInstance(release)
      await this.net.run(old.shutdown({ drain: DRAIN_MS }))
    }
  }

  /** Starts all new instances, and then lets all old instances begin to shut down, without waiting for them. */
  async replaceAll(release: Release): Promise<void> {
    const old = this.#instances.splice(0)
    for (const _ of old) await this.#startInstance(release)
    for (const node of old) void node.shutdown({ drain: DRAIN_MS })
  }

  /** Calls `change` for every key. */
  changeAll(value: number): Promise<unknown[]> {
    const stub = (this.#caller as ShoalNode).stub(Service)
    return Promise.all(KEYS.map((key) => stub.change(key, value)))
  }

  /** Returns the saved state of a key, or `undefined` if the key has none. */
  async saved(key: string): Promise<unknown> {
    const json = (await this.#store.load(key))?.json
    return json ? JSON.parse(json) : undefined
  }

  async #startInstance(release: Release): Promise<void> {
    const node = await this.net.node({ logger })
    await node.provide(Service, { change: release(node, this.#store) })
    this.#instances.push(node)
    await this.net.settled()
  }
}
