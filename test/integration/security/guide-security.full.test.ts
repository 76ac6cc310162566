/**
 * Runs the examples of the security guide as written: the `authorize` hooks, and the steps to encrypt a running cluster.
 */
import { randomBytes } from 'node:crypto'
import { afterEach, expect, it } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import { createNode, defineService, method, type NodeOptions, type ShoalNode } from '../../../src/index.ts'
import { findBlock, runBlock } from '../../support/docs/security-guide.ts'
import { rejection, TestNodes } from '../../support/nodes/test-nodes.ts'
import { until } from '../../support/until.ts'

const nodes = new TestNodes()
const open: ShoalNode[] = []
afterEach(async () => {
  await Promise.all(open.splice(0).map((node) => node.close()))
  await nodes.close()
})

const authority = new CertificateAuthority()

it('the example that allows only one workload prints the documented output', async () => {
  const files: Record<string, string> = { 'ca.pem': authority.ca }
  for (const app of ['billing', 'api', 'web']) {
    const { cert, key } = authority.issue({ uris: [`spiffe://shop.example/ns/shop/sa/${app}`] })
    files[`${app}.pem`] = cert
    files[`${app}-key.pem`] = key
  }
  const printed: string[] = []
  await runBlock('only api may charge', 'undefined', {
    defineService,
    method,
    randomBytes,
    readFileSync: (file: string) => files[file],
    console: { log: (line: string) => printed.push(line) },
    createNode: async (options: NodeOptions) => {
      const node = await createNode(options)
      open.push(node)
      return node
    },
  })
  expect(printed.join('\n')).toBe(findBlock('text', 'only api may charge'))
})

it('the authorize example allows the listed callers, and refuses other callers and unlisted methods', async () => {
  const rpc = { tls: { ...authority.issue({ names: ['billing-1'] }), ca: authority.ca } }
  const billing = (await runBlock('ask the billing team', 'billing', {
    createNode: (options: NodeOptions) => createNode({ ...options, cluster: nodes.cluster, bind: '127.0.0.1:0', rpc }),
  })) as ShoalNode
  open.push(billing)
  await billing.provide('billing', { charge: () => 'charged', prices: () => [1] })
  for (const name of ['api-1', 'web-1']) {
    const tls = { ...authority.issue({ names: [name] }), ca: authority.ca }
    const node = await nodes.start(name, { seeds: [billing.address], rpc: { tls } })
    await node.waitForServices(['billing'])
    expect(await rejection(node.callCb('billing', 'prices', []))).toMatchObject({ code: 'UNAUTHORIZED' })
    const charge = node.callCb('billing', 'charge', [])
    if (name === 'api-1') expect(await charge).toBe('charged')
    else
      expect(await rejection(charge)).toMatchObject({
        code: 'UNAUTHORIZED',
        message: expect.stringContaining('billing team'),
      })
  }
})

/** Stands in for one process of a cluster, which calls the other processes continuously. */
class Caller {
  readonly #nodes: readonly ShoalNode[]
  readonly #calls: Promise<void>
  #isOver = false
  made = 0

  constructor(nodes: readonly ShoalNode[], node: ShoalNode) {
    this.#nodes = nodes
    this.#calls = this.#callOn(node)
    this.#calls.catch(() => {}) // `stop` rethrows the error.
  }

  async #callOn(node: ShoalNode): Promise<void> {
    await node.waitForServices(['greeter'])
    for (; !this.#isOver; this.made++) {
      expect(await node.callCb('greeter', 'greet', [], { localFirst: false })).toBe('Hello')
      // A local call does not yield to the event loop, so the loop must yield explicitly.
      await new Promise((resolve) => setImmediate(resolve))
    }
  }

  /** Rejects if a call has failed. */
  async stop(): Promise<void> {
    this.#isOver = true
    await this.#calls
    await Promise.all(this.#nodes.map((node) => node.leave().then(() => node.close())))
  }
}

it('the documented steps encrypt a running cluster without a failed call', async () => {
  const live = new Map<string, Set<ShoalNode>>()
  const start = async (options: NodeOptions): Promise<ShoalNode> => {
    const set = live.get(options.cluster ?? '') ?? new Set()
    live.set(options.cluster ?? '', set)
    const seeds = [...set].map(({ address }) => address)
    const node = await createNode({
      ...options,
      cluster: `${nodes.cluster}-${options.cluster}`,
      bind: '127.0.0.1:0',
      seeds,
      profile: 'local',
    })
    set.add(node)
    open.push(node)
    return node
  }
  const greeter = { greet: () => 'Hello' }
  const alone = async (options: NodeOptions): Promise<Caller> => {
    const node = await start(options)
    await node.provide('greeter', greeter)
    return new Caller([node], node)
  }
  const key = Buffer.alloc(32, 5).toString('base64')
  const both = (caller: 'old' | 'next') => async (): Promise<Caller> => {
    const env = { CLUSTER_KEY: key }
    const imported = { createNode: start, closeOnSignal: () => {}, defineService, method, process: { env } }
    const [old, next] = (await runBlock("cluster: 'shop-2'", '[old, next]', imported)) as [ShoalNode, ShoalNode]
    return new Caller([old, next], caller === 'old' ? old : next)
  }
  const processes = await Promise.all([0, 1, 2].map(() => alone({ cluster: 'shop' })))
  for (const begin of [both('old'), both('next'), () => alone({ cluster: 'shop-2', keys: [key] })]) {
    for (const [index, former] of processes.entries()) {
      await until('it has made calls', () => former.made > 20)
      await former.stop()
      for (const set of live.values()) for (const node of set) if (!node.health().live) set.delete(node)
      processes[index] = await begin()
    }
  }
  await Promise.all(processes.map((each) => until('it has made calls', () => each.made > 20)))
  await Promise.all(processes.map((each) => each.stop()))
})
