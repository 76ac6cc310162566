/** The calls to the versioned services during a rollout, which members and clients share. */
import {
  type Contract,
  defineService,
  isRpcError,
  isShoalError,
  type Method,
  method,
  type ShoalNode,
  type Stream,
  stream,
} from '../../../src/index.ts'
import type { Answer } from '../../soak/journal.ts'
import type { Caller } from './app-caller.ts'
import { pick } from './app-plan.ts'
import type { World } from './app-process.ts'
import { watchAttempts } from './app-rollout-attempts.ts'
import type { RolloutHistory, VersionedCall } from './app-rollout-history.ts'
import type { Release, VersionedService } from './app-rollout-plan.ts'

type WantedCall = Pick<VersionedCall, 'service' | 'style' | 'routing' | 'release' | 'mustSucceed'>
/** A client has no node, so it cannot list instances or open a stream by name. */
type VersionedCaller = Caller & { readonly node?: ShoalNode }

export const PRICE_CENTS = 10_000
const REFUND_CENTS = 500

export function contractOf(
  service: VersionedService,
  release: Release,
): Contract<{
  refund: Method<[id: string, amount?: number], number>
  refundWithProgress: Stream<[id: string, amount?: number], number>
  status: Method<[], string>
}> {
  const { version, versions, isIdempotent } = service[release]
  return defineService(
    service.name,
    { version, versions },
    {
      refund: method<[id: string, amount?: number], number>({ idempotent: isIdempotent }),
      refundWithProgress: stream<[id: string, amount?: number], number>({ idempotent: isIdempotent }),
      status: method<[], string>({ idempotent: service.hasOtherIdempotentMethod }),
    },
  )
}

export class RolloutCaller {
  readonly #world: World
  readonly #history: RolloutHistory
  readonly #caller: VersionedCaller

  constructor(world: World, history: RolloutHistory, caller: VersionedCaller) {
    this.#world = world
    this.#history = history
    this.#caller = caller
  }

  /** Makes the call and records it. Never rejects. */
  async call({ service, style: wanted, routing, release, mustSucceed }: WantedCall): Promise<void> {
    const { random, onMoment } = this.#world
    const { calls } = this.#history
    const process = this.#caller
    const { isIdempotent, hasAmount } = service[release]
    const mayRepeat = isIdempotent || routing === 'by name'
    const call: VersionedCall = {
      id: `${service.name}:${calls.length}`,
      kind: mayRepeat ? 'idempotent call' : 'call',
      caller: process.record,
      service,
      style: wanted === 'hedged call' && !mayRepeat ? 'plain call' : wanted,
      routing,
      release,
      executors: [],
      ranOn: [],
      attempts: [],
      expectedCents: hasAmount && random() < 0.7 ? REFUND_CENTS : PRICE_CENTS,
      receivedCents: [],
      mustSucceed,
    }
    calls.push(call)
    watchAttempts(call.id, (node) => {
      const listed = process.node?.getInstances(service.name).find((instance) => instance.node === node)
      call.attempts.push({
        node,
        knewOtherVersion: listed !== undefined && listed.version !== service[release].version,
      })
    })
    this.#log(`sends ${call.id} as a ${call.style} (${routing})`)
    onMoment('request', process)
    const answer = await this.#send(call).catch((error: unknown) => answerOf(error, call))
    if (process.record.exit?.how === 'crash') return
    call.answer = answer
    this.#log(`gets ${answer.outcome} ${answer.code ?? ''} for ${call.id}`)
  }

  async #send(call: VersionedCall): Promise<Answer> {
    const { random } = this.#world
    const { node, stub: stubOf } = this.#caller
    const { id, service, release, style, expectedCents, receivedCents } = call
    const { centsPerUnit } = service[release]
    const args: [string, number?] = expectedCents === PRICE_CENTS ? [id] : [id, expectedCents / centsPerUnit]
    const selection = random() < 0.2 ? { key: id } : { localFirst: random() < 0.25 }
    const typed = stubOf(contractOf(service, release), selection)
    const stub = call.routing === 'by name' ? (stubOf(service.name, selection) as unknown as typeof typed) : typed
    if (style === 'one-way call') {
      await stub.$with({ oneWay: true }).refund(...args)
      return { outcome: 'accepted' }
    }
    const options = {
      timeout: call.mustSucceed ? 30_000 : pick(random, [400, 1_500, 4_000]),
      retries: random() < 0.3 ? { error: 2 } : undefined,
    }
    if (style === 'stream') {
      const items =
        call.routing === 'by name' && node !== undefined
          ? node.streamCb<number>(service.name, 'refundWithProgress', args, { ...selection, ...options })
          : typed.$with(options).refundWithProgress(...args)
      for await (const paid of items) receivedCents.push(paid * centsPerUnit)
    } else {
      const hedge = style === 'hedged call' ? pick(random, [5, 50, 300]) : undefined
      receivedCents.push((await stub.$with({ ...options, hedge }).refund(...args)) * centsPerUnit)
    }
    return { outcome: 'ok' }
  }

  #log(line: string): void {
    this.#world.log(`${this.#caller.record.process} ${line}`)
  }
}

function answerOf(error: unknown, { routing, style }: VersionedCall): Answer {
  if (isRpcError(error)) return { outcome: error.executed, code: error.code }
  // A call by name may be hedged only while all instances announce the method as idempotent.
  const isHedgeRefused = routing === 'by name' && style === 'hedged call' && isShoalError(error, 'INVALID_ARGUMENT')
  return { outcome: isHedgeRefused ? 'no' : 'wrong', code: `${error}` }
}
