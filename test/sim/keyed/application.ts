/**
 * The simulated service and its callers. Each request is recorded twice. The handler's record has exact times and
 * outlives a lost connection, and the caller's record shows that the guarantees also hold through RPC.
 */
import { defineService, isRpcError, method, type ShoalNode, stream } from '../../../src/index.ts'
import type { Database } from './database.ts'
import { type Answer, failureOf, type Operation, type State } from './history.ts'
import { type Action, Server } from './server.ts'
import type { Shape } from './shapes.ts'
import type { World } from './world.ts'

export interface CallPlan {
  readonly key: string
  readonly action: Action
  readonly timeout: number
  readonly isIdempotent?: boolean
  /** Another routing key can lead to another node, which then competes for the row. */
  readonly routingKey?: string
}

export interface Viewer {
  readonly key: string
  state: State | undefined
}

type Request = [key: string, action: Action, callIndex: number]

const RECONNECT_MS = 500

function defineLists(minorVersion: number) {
  return defineService(
    'lists',
    { version: `1.${minorVersion}.0` },
    {
      run: method<Request, Answer>({ key: (key) => key }),
      runIdempotent: method<Request, Answer>({ key: (key) => key, idempotent: true }),
      watch: stream<[key: string], { server: string; state: State }>({
        key: (key) => key,
        timeout: Number.POSITIVE_INFINITY,
      }),
    },
  )
}

type Lists = ReturnType<typeof defineLists>

export class Application {
  readonly limits: Readonly<Record<'maxAge' | 'maxKeys' | 'maxQueued' | 'timeout', number>>
  readonly #world: World
  readonly #database: Database
  /** A server calls with its own version of the contract, so callers can disagree about keys during a deploy. */
  readonly #contracts = new Map<ShoalNode, Lists>()
  readonly #firstContract: Lists

  constructor(world: World, database: Database) {
    this.#world = world
    this.#database = database
    this.#firstContract = defineLists(0)
    this.limits = {
      maxAge: world.pick([0, 300, 2_000, 2_000]),
      maxKeys: world.pick([0, 1, 10_000, 10_000]),
      maxQueued: world.pick([8, 1_000, 1_000]),
      timeout: world.pick([500, 1_500, 5_000]),
    }
  }

  /** An alarm handler calls `crash` to end the process of `node`. */
  async serve(node: ShoalNode, minorVersion: number, shape: Shape, crash: () => void): Promise<void> {
    const world = this.#world
    const contract = defineLists(minorVersion)
    const server = new Server({ world, database: this.#database, node, contract, limits: this.limits, shape, crash })
    const run = (...[key, action, callIndex]: Request): Promise<Answer> =>
      server.run(key, action, world.history.operations[callIndex] as Operation)
    await node.provide(contract, {
      run,
      runIdempotent: run,
      async *watch(key) {
        for await (const state of server.watch(key)) yield { server: node.name, state }
      },
    })
    this.#contracts.set(node, contract)
  }

  serverOf(caller: ShoalNode, key: string): string | undefined {
    return caller.getNodes(this.#firstContract, { key })[0]
  }

  /** Never rejects. */
  async call(node: ShoalNode, plan: CallPlan): Promise<Answer> {
    const { key, action, timeout, isIdempotent = false, routingKey = key } = plan
    const { history, counters } = this.#world
    const index = history.operations.length
    const operation = this.#begin(`call ${index} from ${node.name}`, key, action, isIdempotent)
    const stub = node.stub(this.#contracts.get(node) ?? this.#firstContract).$with({ key: routingKey, timeout })
    const result = stub[isIdempotent ? 'runIdempotent' : 'run'](key, action, index)
    const answer = await result.catch((error: unknown) => failureOfCall(error, isIdempotent))
    counters.add('call')
    if (answer.type === 'failed')
      counters.add(answer.executed === 'no' ? 'call failed, not executed' : 'call failed, maybe executed')
    return this.#world.end(operation, answer)
  }

  /** Starts a viewer that reconnects after each error, until its node closes. */
  view(node: ShoalNode, key: string): Viewer {
    const viewer: Viewer = { key, state: undefined }
    void this.#follow(node, viewer)
    return viewer
  }

  async #follow(node: ShoalNode, viewer: Viewer): Promise<void> {
    const { net, history, counters } = this.#world
    let lastServer: string | undefined
    do {
      const values: State[] = []
      history.feeds.push({ key: viewer.key, values })
      // A value can be delayed on its way, so its age counts from the start of the feed.
      const startedAt = net.now()
      const record = (answer: Answer): Answer =>
        this.#world.end(this.#begin(`feed on ${node.name}`, viewer.key, 'get', false, startedAt), answer)
      try {
        for await (const { server, state } of node.stub(this.#firstContract).watch(viewer.key)) {
          record({ type: 'read', state })
          values.push(state)
          viewer.state = state
          counters.add('feed value')
          if (server !== (lastServer ?? server)) counters.add('viewer changed node')
          lastServer = server
        }
        return // A feed that finishes tells its reader not to reconnect.
      } catch (error) {
        record(failureOfCall(error, false))
      }
    } while (await node.clock.sleep(RECONNECT_MS))
  }

  #begin(
    name: string,
    key: string,
    action: Action,
    isIdempotent = false,
    startedAt = this.#world.net.now(),
  ): Operation {
    const maxAge = action === 'get' ? this.limits.maxAge : 0
    return this.#world.begin({ name: `${name} (${action})`, key, startedAt, maxAge, isIdempotent })
  }
}

function failureOfCall(error: unknown, isIdempotent: boolean): Answer {
  if (!isRpcError(error)) return failureOf(error)
  const { code, executed, remote } = error
  if (remote === undefined) return { type: 'failed', code, executed }
  // `remote` describes only the last attempt of an idempotent call.
  return {
    type: 'failed',
    code: String(remote.code),
    executed: isIdempotent ? executed : (remote.executed ?? executed),
  }
}
