/** The program that `node-process.ts` starts. It runs one node, and leaves gracefully on SIGTERM. */
import { serveRequests } from '../../../harness/serve-requests.ts'
import { closeOnSignal, createNode, isRpcError, type NodeOptions, type ShoalNode } from '../../../src/index.ts'
import { logTicks, mailOrders } from './event-logs.ts'
import { LedgerLoad, provideLedger } from './ledger.ts'
import type { EmittedEvents, LoopFailure, LoopPlan, NodeRequests, Tally, View } from './node-protocol.ts'
import { PeerWatch } from './peer-watch.ts'
import { ScriptedSeeds } from './scripted-seeds.ts'

let node: ShoalNode | undefined
let loop: Loop | undefined
let load: LedgerLoad | undefined
let watch: PeerWatch | undefined
const heard = { members: [] as EmittedEvents['members'][number][], faults: [] as string[] }
const addresses = new Set<string>()
const seeds = new ScriptedSeeds()

const handlers: NodeRequests = {
  async start(options: NodeOptions, script) {
    node = await createNode({ ...options, ...(script && seeds.install(script)) })
    node.on('member', ({ type, member }) => {
      heard.members.push({ type, name: member.name, at: Date.now() })
      addresses.add(member.address)
      if (member.rpcAddress !== undefined) addresses.add(member.rpcAddress)
    })
    node.on('fault', ({ message }) => heard.faults.push(message))
    closeOnSignal(node, ['SIGTERM'])
    return { address: node.address, rpcAddress: node.rpcAddress }
  },
  async publishSeeds(published) {
    seeds.addresses = published
  },
  async provide(service, options) {
    const { name } = started()
    const work = async (ms: number): Promise<string> => {
      await new Promise((resolve) => setTimeout(resolve, ms))
      return name
    }
    await started().provide(service, { work, who: () => ({ node: name, pid: process.pid }) }, options)
  },
  call: (service, method, args) => started().callCb(service, method, args),
  async attempt(service, method, args, options) {
    const startedAt = performance.now()
    try {
      const value = await started().callCb(service, method, args, options)
      return { ok: true, value, tookMs: performance.now() - startedAt }
    } catch (error) {
      return { ok: false, ...failureOf(error, performance.now() - startedAt) }
    }
  },
  async startLoop(plan) {
    loop = new Loop(started(), plan)
  },
  tally: async () => running(loop).tally(),
  async stopLoop() {
    await running(loop).stop()
    return running(loop).tally()
  },
  async provideLedger(folder) {
    await provideLedger(started(), folder)
  },
  async hearTicks(folder, group) {
    await logTicks(started(), folder, group ?? undefined) // IPC turns undefined into null.
  },
  async mailOrders(folder) {
    await mailOrders(started(), folder)
  },
  async startLoad(plan) {
    load = new LedgerLoad(started(), plan)
  },
  stopLoad: () => running(load).stop(),
  async watchPeer(name) {
    watch = new PeerWatch(started(), name)
  },
  peerLoss: async () => running(watch).stop(),
  view: async () => viewOf(started()),
  heard: async () => ({ ...heard, addresses: [...addresses] }),
  async join(seeds) {
    await started().join(seeds)
  },
  inspect: async () => started().inspect(),
  async memory() {
    globalThis.gc?.()
    return process.memoryUsage.rss()
  },
  async leave() {
    await started().leave()
  },
  async close() {
    await started().close()
  },
}

class Loop {
  readonly #node: ShoalNode
  readonly #plan: LoopPlan
  readonly #lanes: Promise<void>[]
  readonly #answered = new Map<string, number>()
  readonly #failures: LoopFailure[] = []
  #started = 0
  #failedOver = 0
  #stopped = false

  constructor(node: ShoalNode, plan: LoopPlan) {
    this.#node = node
    this.#plan = plan
    this.#lanes = Array.from({ length: plan.lanes }, (_, index) => this.#run(index))
  }

  async stop(): Promise<void> {
    this.#stopped = true
    await Promise.all(this.#lanes)
  }

  tally(): Tally {
    const answered = Object.fromEntries(this.#answered)
    return { started: this.#started, answered, failedOver: this.#failedOver, failures: this.#failures }
  }

  /**
   * Even loops let the node choose an instance. Odd loops pass an explicit candidate list, which makes a failover
   * visible.
   */
  async #run(index: number): Promise<void> {
    while (!this.#stopped) await this.#callOnce(index % 2 === 1)
  }

  async #callOnce(fixed: boolean): Promise<void> {
    const { service, workMs, timeoutMs } = this.#plan
    const nodes = fixed ? this.#node.getNodes(service) : undefined
    const startedAt = performance.now()
    this.#started++
    try {
      const by = await this.#node.callCb<string>(service, 'work', [workMs], {
        timeout: timeoutMs,
        ...(nodes === undefined ? {} : { nodes }),
      })
      this.#answered.set(by, (this.#answered.get(by) ?? 0) + 1)
      if (nodes !== undefined && by !== nodes[0]) this.#failedOver++
    } catch (error) {
      this.#failures.push(failureOf(error, performance.now() - startedAt))
    }
  }
}

function failureOf(error: unknown, tookMs: number): LoopFailure {
  if (!isRpcError(error)) {
    return { code: '', message: String(error), executed: '', node: undefined, attempts: [], tookMs }
  }
  const { code, message, executed, node: at, attempts } = error
  return { code, message, executed, node: at, attempts, tookMs }
}

function viewOf(shown: ShoalNode): View {
  const members = Object.fromEntries(shown.members().map(({ name, state }) => [name, state]))
  const { running: services } = shown.getServices()
  const nodes = [...services].map(([service, list]) => [service, list.map((instance) => instance.node).sort()])
  return { members, services: Object.fromEntries(nodes) }
}

function started(): ShoalNode {
  if (node === undefined) throw new Error('no node was started')
  return node
}

function running<T>(what: T | undefined): T {
  if (what === undefined) throw new Error('the loop, load or watch was not started')
  return what
}

serveRequests(handlers)
