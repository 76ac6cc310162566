/** The calling side of a generated application, which members and clients share. It records each operation. */
import { ABANDONED } from '../../../src/base/errors.ts'
import { CHARGED_ABOVE_BYTES } from '../../../src/base/memory-budget.ts'
import { randomInt } from '../../../src/base/random.ts'
import {
  type Client,
  type Contract,
  defineService,
  isRpcError,
  type Method,
  method,
  type Stream,
  stream,
} from '../../../src/index.ts'
import type { Answer } from '../../soak/journal.ts'
import { type AppOperation, itemsOf, type ProcessRecord } from './app-history.ts'
import type { Endpoint, Step } from './app-plan.ts'
import type { World } from './app-process.ts'

/** A member or a client. */
export interface Caller {
  readonly record: ProcessRecord
  readonly stub: Client['stub']
  readonly clock: { now(): number; sleep(ms: number): Promise<unknown> }
}

type Send = (operation: AppOperation, signal: AbortSignal | undefined) => Promise<'ok' | 'accepted'>

/** Makes the arguments of an abandoned call large enough to be charged to the memory budget. */
const BALLAST = 'x'.repeat(4 * CHARGED_ABOVE_BYTES)

export function contractOf({ name, kind, window }: Endpoint): Contract<{
  call: Method<[id: string, ballast?: string], string[]>
  download: Stream<[id: string], string>
  upload: Method<[id: string, items: AsyncIterable<string>], string[]>
}> {
  return defineService(
    name,
    { version: '1.0.0' },
    {
      call: method<[id: string, ballast?: string], string[]>({ idempotent: kind === 'idempotent call' }),
      download: stream<[id: string], string>({ window }),
      upload: method<[id: string, items: AsyncIterable<string>], string[]>(),
    },
  )
}

export class AppCaller {
  readonly #world: World
  readonly #caller: Caller

  constructor(world: World, caller: Caller) {
    this.#world = world
    this.#caller = caller
  }

  /** Records the operation, and rejects with its unchanged error. Without `publish`, the operation is a call. */
  async request(step: Step, publish?: Send): Promise<void> {
    const { history, onMoment } = this.#world
    const { clock, record } = this.#caller
    const kind = step.endpoint.kind as AppOperation['kind']
    const isPublish = publish !== undefined
    const hasDeadline = isPublish ? step.isHandled : !(kind === 'call' && step.isOneWay)
    const operation: AppOperation = {
      id: `${step.endpoint.name}:${history.operations.length}`,
      kind,
      caller: record,
      executors: [],
      deliveryIds: [],
      deadline: hasDeadline ? clock.now() + step.timeout : undefined,
      mustStayInZone: !isPublish && !step.hasKey && step.zone === 'only',
      mayBeAbandoned: !isPublish && step.cancelAfterMs !== undefined && history.operations.length % 3 > 0,
    }
    history.operations.push(operation)
    this.#log(`sends ${operation.id}`)
    onMoment('request', this.#caller)
    const cancel = step.cancelAfterMs === undefined ? undefined : new AbortController()
    // The gateway and the Nest client abandon a call with this reason.
    const reason = operation.mayBeAbandoned ? ABANDONED : undefined
    if (cancel !== undefined) void clock.sleep(step.cancelAfterMs ?? 0).then(() => cancel.abort(reason))
    const answer = (given: Answer): void => {
      if (record.exit?.how === 'crash') return
      operation.answer = given
      operation.answeredAt = clock.now()
      this.#log(`gets ${given.outcome} ${given.code ?? ''} for ${operation.id}`)
    }
    try {
      const sending = isPublish ? publish(operation, cancel?.signal) : this.#call(step, operation, cancel?.signal)
      answer({ outcome: await sending })
    } catch (error) {
      answer(isRpcError(error) ? { outcome: error.executed, code: error.code } : { outcome: 'wrong', code: `${error}` })
      throw error
    }
  }

  async #call(step: Step, operation: AppOperation, signal: AbortSignal | undefined): Promise<'ok' | 'accepted'> {
    const { random, count } = this.#world
    const { endpoint, timeout, localFirst, zone } = step
    const { id, kind } = operation
    const routing = step.hasKey ? { key: `customer-${randomInt(random, 3)}` } : { localFirst, zone }
    if (step.hasKey) count('call with a key')
    const stub = this.#caller.stub(contractOf(endpoint), routing)
    if (kind === 'call' && step.isOneWay) {
      count('one-way call')
      await stub.$with({ oneWay: true }).call(id)
      return 'accepted'
    }
    const hedge = kind === 'idempotent call' ? step.hedge : undefined
    const service = stub.$with({ timeout, signal, hedge })
    const failoverAt = this.#caller.clock.now() + timeout / 2
    const items: string[] = []
    operation.items = items
    if (kind === 'server stream') for await (const item of service.download(id)) items.push(item)
    else if (kind === 'client stream') items.push(...(await service.upload(id, this.#upload(id))))
    else items.push(...(await (operation.mayBeAbandoned ? service.call(id, BALLAST) : service.call(id))))
    // Without hedging, a second instance runs the call only after half of the timeout or after the first one has exited.
    const instances = operation.executors.filter(({ exit }) => exit === undefined).length
    if (hedge !== undefined && instances > 1 && this.#caller.clock.now() < failoverAt) count('call hedged')
    return 'ok'
  }

  async *#upload(id: string): AsyncGenerator<string> {
    for (const item of itemsOf(id)) {
      await this.#caller.clock.sleep(20 * this.#world.random())
      this.#world.onMoment('stream item', this.#caller)
      yield item
    }
  }

  #log(line: string): void {
    this.#world.log(`${this.#caller.record.process} ${line}`)
  }
}
