/** Callers that send open-loop load to the service 'shop' in virtual time, and a connection pool for its handlers. */
import { seededRandom } from '../../../src/base/random.ts'
import { type CallCbOptions, currentCall, type RpcError, type ShoalNode } from '../../../src/index.ts'
import type { TestNetwork } from '../../../src/testing/index.ts'

export interface CallResult {
  readonly startedAt: number
  readonly ms: number
  /** `ok`, or the error's code and `executed`, such as `OVERLOADED no`. */
  readonly outcome: string
}

export interface OpenLoad extends CallCbOptions {
  readonly method?: string
  readonly perSecond: number
  readonly forMs: number
}

/** Sends Poisson arrivals from the callers in turn. Resolves when every call has ended. Run it inside `net.run`. */
export async function sendLoad(net: TestNetwork, callers: readonly ShoalNode[], load: OpenLoad): Promise<CallResult[]> {
  const { method = 'work', perSecond, forMs, ...options } = load
  const random = seededRandom(perSecond)
  const beganAt = net.now()
  const calls: Promise<CallResult>[] = []
  for (let dueAt = 0; dueAt < forMs; dueAt += (-Math.log(1 - random()) * 1_000) / perSecond) {
    const waitMs = beganAt + dueAt - net.now()
    if (waitMs >= 5) await net.sleep(waitMs)
    const startedAt = net.now() - beganAt
    const result = (outcome: string): CallResult => ({ startedAt, ms: net.now() - beganAt - startedAt, outcome })
    const caller = callers[calls.length % callers.length] as ShoalNode
    calls.push(
      caller.callCb('shop', method, [], options).then(
        () => result('ok'),
        ({ code, executed }: RpcError) => result(`${code} ${executed}`),
      ),
    )
  }
  return Promise.all(calls)
}

export function shareOf(results: readonly CallResult[], outcome: RegExp): number {
  return results.filter((result) => outcome.test(result.outcome)).length / results.length
}

/** Calls answered per second between two instants of the load. */
export function goodput(results: readonly CallResult[], fromMs: number, toMs: number): number {
  const isCounted = ({ startedAt, ms, outcome }: CallResult): boolean =>
    outcome === 'ok' && startedAt + ms >= fromMs && startedAt + ms < toMs
  return (results.filter(isCounted).length * 1_000) / (toMs - fromMs)
}

/** A first-in, first-out pool. With `obeysSignal`, a call that is cancelled leaves the pool's queue. */
export function pool(net: TestNetwork, size: number, holdMs: () => number, obeysSignal = false): () => Promise<void> {
  const waiting = new Set<() => void>()
  let free = size
  const acquire = (): Promise<void> =>
    new Promise((resolve, reject) => {
      waiting.add(resolve)
      const signal = obeysSignal ? currentCall()?.signal : undefined
      signal?.addEventListener('abort', () => waiting.delete(resolve) && reject(signal.reason))
    })
  return async () => {
    if (free > 0) free--
    else await acquire()
    await net.sleep(holdMs())
    const [next] = waiting
    if (next === undefined) free++
    else if (waiting.delete(next)) next()
  }
}
