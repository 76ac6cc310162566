/** The nodes of the simulation, and the faults of their processes and their network. */
import { unreachable } from '../../../src/base/errors.js'
import type { ShoalNode } from '../../../src/index.js'
import type { ChooseDefaults } from '../defaults-choice.js'
import type { Application } from './application.js'
import type { ClusterFault } from './counters.js'
import type { World } from './world.js'

const SILENT = { debug() {}, info() {}, warn() {}, error() {} }

export class Cluster {
  /** These nodes only make calls and watch keys. They are never stopped. */
  readonly frontends: ShoalNode[] = []
  /** The servers that are neither frozen nor shutting down. */
  readonly #servers = new Set<ShoalNode>()
  readonly #world: World
  readonly #application: Application
  readonly #chooseDefaults: ChooseDefaults
  #startedServers = 0
  #minorVersion = 0

  constructor(world: World, application: Application, chooseDefaults: ChooseDefaults) {
    this.#world = world
    this.#application = application
    this.#chooseDefaults = chooseDefaults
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
        if (world.chance(0.5)) this.#minorVersion++
        for (const server of servers) {
          await this.#startServer()
          await net.sleep(durationMs / servers.length / 2)
          await this.#shutDown(server)
        }
        return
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

  #startNode(name: string): Promise<ShoalNode> {
    return this.#world.net.node({ name, logger: SILENT, ...this.#chooseDefaults() })
  }

  async #startServer(name = `server-${++this.#startedServers}`): Promise<void> {
    const node = await this.#startNode(name)
    await this.#application.serve(node, this.#minorVersion)
    this.#servers.add(node)
  }

  async #shutDown(server: ShoalNode): Promise<void> {
    this.#servers.delete(server)
    await server.shutdown()
  }
}
