/** The nodes of the simulation, and the faults of their processes and their network. */
import { inIsolatedContext } from '../../../src/base/async-context.ts'
import { unreachable } from '../../../src/base/errors.ts'
import type { ShoalNode } from '../../../src/index.ts'
import type { Application } from './application.ts'
import type { ClusterFault } from './counters.ts'
import type { Shape } from './shapes.ts'
import type { World } from './world.ts'

const SILENT = { debug() {}, info() {}, warn() {}, error() {} }

export class Cluster {
  /** These nodes only make calls and watch keys. They are never stopped. */
  readonly frontends: ShoalNode[] = []
  /** The servers that are neither frozen nor shutting down. */
  readonly #servers = new Set<ShoalNode>()
  readonly #world: World
  readonly #application: Application
  readonly #restarts: Promise<void>[] = []
  #startedServers = 0
  #minorVersion = 0
  #shape: Shape = 0
  #isRolledBack = false

  constructor(world: World, application: Application) {
    this.#world = world
    this.#application = application
  }

  get callers(): ShoalNode[] {
    return [...this.frontends, ...this.#servers]
  }

  async start(): Promise<void> {
    for (const name of ['frontend-1', 'frontend-2']) this.frontends.push(await this.#startNode(name))
    for (let left = this.#world.pick([2, 3]); left > 0; left--) await this.#startServer()
  }

  /** Aims a fault at the server of a key, and resolves when the fault has ended. */
  async inject(fault: ClusterFault, key: string, durationMs: number): Promise<void> {
    const world = this.#world
    const { net } = world
    const frontend = world.pick(this.frontends)
    const servers = [...this.#servers]
    const firstChoice = this.#application.serverOf(frontend, key)
    const target = servers.find(({ name }) => name === firstChoice) ?? world.pick(servers)
    world.counters.add(fault)
    world.log?.(`FAULT: ${fault}, while ${target.name} serves ${key}`)
    switch (fault) {
      case 'scale up':
        return this.#startServer()
      case 'scale down':
        if (servers.length === 1) await this.#startServer()
        return this.#shutDown(target)
      case 'deploy':
        return this.#deploy(this.#shape, durationMs, world.pick([0, 1]))
      case 'deploy of a new shape':
        return this.#deploy(1, durationMs)
      case 'rollback':
        if (this.#shape === 0) await this.#deploy(1, durationMs / 2)
        return this.#deploy(0, durationMs / 2)
      case 'kill':
        this.#servers.delete(target)
        net.crash(target)
        await net.sleep(durationMs / 2)
        return this.#startServer(world.chance(0.5) ? target.name : undefined)
      case 'freeze':
        this.#servers.delete(target)
        net.freeze(target)
        await net.sleep(durationMs)
        net.thaw(target)
        this.#servers.add(target)
        return
      case 'partition':
        net.partition(world.chance(0.7) ? [target, frontend] : [target])
        return net.sleep(durationMs).then(() => net.heal())
      case 'link cut':
        if (world.chance(0.5)) net.cut(frontend, target)
        else net.cut(target, frontend)
        return net.sleep(durationMs).then(() => net.heal())
      case 'packet loss':
        net.setLoss(world.between(0.02, 0.25))
        return net.sleep(durationMs).then(() => net.setLoss(0))
      default:
        return unreachable(fault)
    }
  }

  /** After a rollback, migrated keys are unavailable until the newer release returns. */
  async undoRollback(): Promise<void> {
    if (this.#isRolledBack) await this.#deploy(1, 0)
  }

  /** Resolves when the servers that have crashed so far run again. */
  async untilRestarted(): Promise<void> {
    await Promise.all(this.#restarts)
  }

  async #deploy(shape: Shape, durationMs: number, minorStep: number = shape - this.#shape): Promise<void> {
    if (shape !== this.#shape) this.#isRolledBack = shape < this.#shape
    this.#minorVersion += minorStep
    this.#shape = shape
    const servers = [...this.#servers]
    for (const server of servers) {
      await this.#startServer()
      this.#world.runsTwoMinors = minorStep !== 0
      await this.#world.net.sleep(durationMs / servers.length / 2)
      await this.#shutDown(server)
    }
    this.#world.runsTwoMinors = false
  }

  #startNode(name: string): Promise<ShoalNode> {
    return this.#world.net.node({ name, logger: SILENT })
  }

  async #startServer(name = `server-${++this.#startedServers}`): Promise<void> {
    const node = await this.#startNode(name)
    await this.#application.serve(node, this.#minorVersion, this.#shape, () => this.#crash(node))
    this.#servers.add(node)
  }

  /** A supervisor restarts the server. */
  #crash(server: ShoalNode): void {
    const world = this.#world
    this.#servers.delete(server)
    world.net.crash(server)
    const restart = (): Promise<void> =>
      world.net.sleep(world.pick([200, 1_000, 5_000])).then(() => this.#startServer(server.name))
    this.#restarts.push(inIsolatedContext(restart))
  }

  async #shutDown(server: ShoalNode): Promise<void> {
    this.#servers.delete(server)
    await server.shutdown()
  }
}
