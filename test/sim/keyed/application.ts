/**
 * The simulated service and its callers. Each request is recorded twice. The handler's record has exact times and
 * outlives a lost connection, and the caller's record shows that the guarantees also hold through RPC.
 */
import { defineService, isRpcError, method, type ShoalNode, stream } from '../../../src/index.js'
import { keyedState } from '../../../src/keyed/index.js'
import type { Database } from './database.js'
import type { Answer, Operation, State } from './history.js'
import type { World } from './world.js'

/** `reject` and `keep` append only to a state of even length. Otherwise they throw, or return their argument. */
export type Action = 'append' | 'reject' | 'keep' | 'append forbidden' | 'get' | 'get current'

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

const Lists = defineLists(0)

class Rejection extends Error {
  readonly state: State

  constructor(state: State) {
    super('the length of the list is odd')
    this.state = state
  }
}

export class Application {
  readonly limits: Readonly<Record<'maxAge' | 'maxKeys' | 'maxQueued' | 'timeout', number>>
  readonly #world: World
  readonly #database: Database
  /** A server calls with its own version of the contract, so callers disagree about keys during a deploy. */
  readonly #contracts = new Map<ShoalNode, typeof Lists>()
  #lastUpdateId = 0

  constructor(world: World, database: Database) {
    this.#world = world
    this.#database = database
    this.limits = {
      maxAge: world.pick([0, 300, 2_000, 2_000]),
      maxKeys: world.pick([0, 1, 10_000, 10_000]),
      maxQueued: world.pick([8, 1_000, 1_000]),
      timeout: world.pick([500, 1_500, 5_000]),
    }
  }

  async serve(node: ShoalNode, minorVersion: number): Promise<void> {
    const { history, counters } = this.#world
    const contract = defineLists(minorVersion)
    const lists = keyedState<State>(node, contract, { ...this.#database.connect(node), ...this.limits })

    const get = async (key: string, action: Action): Promise<Answer> => {
      const state = await lists.get(key, action === 'get current' ? { maxAge: 0 } : undefined)
      if (action === 'get current') counters.add('read with maxAge 0')
      return { type: 'read', state: state ?? [] }
    }
    const update = async (key: string, action: Action, records: (Operation | undefined)[]): Promise<Answer> => {
      const id = ++this.#lastUpdateId
      for (const record of records) record?.updates.push(id)
      if (action === 'append forbidden') this.#database.forbidden.add(id)
      try {
        const state = await lists.update(key, (before = []) => change(before, action, id))
        if (this.#database.hasFailedToSave(id)) counters.add('saved after a failed save')
        return { type: action === 'keep' && !state.includes(id) ? 'unchanged' : 'updated', state }
      } catch (error) {
        if (error instanceof Rejection) return { type: 'rejected', state: error.state }
        throw error
      }
    }
    const run = async (...[key, action, callIndex]: Request): Promise<Answer> => {
      const operation = this.#begin(`handler of call ${callIndex} on ${node.name}`, key, action)
      const isRead = action === 'get' || action === 'get current'
      const result = isRead ? get(key, action) : update(key, action, [operation, history.operations[callIndex]])
      const answer = this.#end(operation, await result.catch(failureInHandler))
      counters.add(`${isRead ? 'get' : 'update'}: ${answer.type === 'failed' ? answer.code : answer.type}`)
      return result
    }

    await node.provide(contract, {
      run,
      runIdempotent: run,
      async *watch(key) {
        for await (const state of lists.watch(key)) yield { server: node.name, state: state ?? [] }
      },
    })
    this.#contracts.set(node, contract)
  }

  serverOf(caller: ShoalNode, key: string): string | undefined {
    return caller.getNodes(Lists, { key })[0]
  }

  /** Never rejects. */
  async call(node: ShoalNode, plan: CallPlan): Promise<Answer> {
    const { key, action, timeout, isIdempotent = false, routingKey = key } = plan
    const { history, counters } = this.#world
    const index = history.operations.length
    const operation = this.#begin(`call ${index} from ${node.name}`, key, action, isIdempotent)
    const stub = node.stub(this.#contracts.get(node) ?? Lists).$with({ key: routingKey, timeout })
    const result = stub[isIdempotent ? 'runIdempotent' : 'run'](key, action, index)
    const answer = await result.catch((error: unknown) => failureOfCall(error, isIdempotent))
    counters.add('call')
    if (answer.type === 'failed')
      counters.add(answer.executed === 'no' ? 'call failed, not executed' : 'call failed, maybe executed')
    return this.#end(operation, answer)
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
      history.feeds.push(values)
      // A value can be delayed on its way, so its age counts from the start of the feed.
      const startedAt = net.now()
      const record = (answer: Answer): Answer =>
        this.#end(this.#begin(`feed on ${node.name}`, viewer.key, 'get', false, startedAt), answer)
      try {
        for await (const { server, state } of node.stub(Lists).watch(viewer.key)) {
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
    const operation = { name: `${name} (${action})`, key, startedAt, maxAge, updates: [], isIdempotent }
    this.#world.history.operations.push(operation)
    return operation
  }

  #end(operation: Operation, answer: Answer): Answer {
    const { net, log } = this.#world
    operation.end = { at: net.now(), answer }
    const result = answer.type === 'failed' ? answer.code : `length ${answer.state.length}`
    log?.(`${operation.name} of ${operation.key} [${operation.updates}]: ${answer.type}, ${result}`)
    return answer
  }
}

function change(state: State, action: Action, id: number): State {
  const isOdd = state.length % 2 === 1
  if (isOdd && action === 'reject') throw new Rejection(state)
  return isOdd && action === 'keep' ? state : [...state, id]
}

/** An error of `update` without `executed`, such as CLOSED, also promises that nothing was saved. */
function failureInHandler(error: unknown): Answer {
  const { code = String(error), executed = 'no' } = error as { code?: string; executed?: string }
  return { type: 'failed', code, executed }
}

function failureOfCall(error: unknown, isIdempotent: boolean): Answer {
  if (!isRpcError(error)) return failureInHandler(error)
  const { code, executed, remote } = error
  if (remote === undefined) return { type: 'failed', code, executed }
  // `remote` describes only the last attempt of an idempotent call.
  return {
    type: 'failed',
    code: String(remote.code),
    executed: isIdempotent ? executed : (remote.executed ?? executed),
  }
}
