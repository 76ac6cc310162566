/**
 * Runs a caller and a callee in one process, and measures the memory, handles and listeners that remain after many
 * calls.
 */

import { getEventListeners } from 'node:events'
import { serveRequests } from '../../../harness/serve-requests.ts'
import { Peers } from '../../../src/rpc/channel/caller/peers.ts'
import { serialize } from './sent-arguments.ts'
import { newServer, transportOf } from './transport.ts'

export interface CountsPlan {
  readonly concurrent: number
  readonly calls: number
}

/** Resource usage after a full garbage collection. */
export interface Residue {
  readonly heapBytes: number
  readonly rssBytes: number
  readonly handles: number
}

export interface CountsResult {
  /** The results of the concurrent calls: correct answers, open connections and total duration. */
  readonly concurrent: { readonly answered: number; readonly connections: number; readonly ms: number }
  readonly before: Residue
  readonly afterPlain: Residue
  readonly afterSignal: Residue
  readonly callsPerSecond: { readonly plain: number; readonly signal: number }
  readonly listeners: { readonly most: number; readonly atEnd: number }
  readonly wrong: number
  readonly inFlight: number
}

const CONCURRENCY = 64
const identity = { cluster: 'counts', bootId: 'b' }
const server = newServer(transportOf({ ...identity, node: 'callee' }), {
  services: {
    serve(call) {
      // Half of the calls are answered synchronously and half later, because the server handles the two cases
      // differently.
      const answer = (): void => call.settle({ ok: true, value: call.args[0] })
      if (Number(call.args[0]) % 2 === 0) answer()
      else setImmediate(answer)
    },
  },
})
const peers = new Peers({ ...transportOf({ ...identity, node: 'caller' }), random: Math.random })
const { port } = await server.listen({ host: '127.0.0.1', port: 0 })
const candidate = { node: 'callee', bootId: 'b', address: `127.0.0.1:${port}`, local: false }
let wrong = 0

export interface CountsRequests {
  count(plan: CountsPlan): Promise<CountsResult>
}

serveRequests({ count } satisfies CountsRequests)

async function count({ concurrent, calls }: CountsPlan): Promise<CountsResult> {
  await many(2_000, undefined)
  const before = await residue()
  const atOnce = await allAtOnce(concurrent)
  const plain = await many(calls, undefined)
  const afterPlain = await residue()
  const controller = new AbortController()
  const signal = await many(calls, controller.signal)
  const afterSignal = await residue()
  return {
    concurrent: atOnce,
    before,
    afterPlain,
    afterSignal,
    callsPerSecond: { plain: plain.perSecond, signal: signal.perSecond },
    listeners: { most: signal.listeners, atEnd: getEventListeners(controller.signal, 'abort').length },
    wrong,
    inFlight: peers.stats().inFlight + server.stats().running,
  }
}

async function call(argument: number, signal: AbortSignal | undefined): Promise<boolean> {
  const answer = await peers.attempt(candidate, {
    service: 'test',
    method: 'echo',
    args: [argument],
    sent: serialize([argument]),
    deadlineAt: performance.now() + 60_000,
    headers: undefined,
    signal,
    cast: false,
  })
  if (answer !== argument) wrong++
  return answer === argument
}

async function allAtOnce(count: number): Promise<CountsResult['concurrent']> {
  const startedAt = performance.now()
  const answers = await Promise.all(Array.from({ length: count }, (_, i) => call(i, undefined)))
  const ms = Math.round(performance.now() - startedAt)
  return { answered: answers.filter(Boolean).length, connections: server.stats().connections.length, ms }
}

async function many(count: number, signal: AbortSignal | undefined): Promise<{ perSecond: number; listeners: number }> {
  const startedAt = performance.now()
  let next = 0
  let listeners = 0
  const lane = async (): Promise<void> => {
    while (next < count) {
      const i = next++
      const answer = call(i, signal)
      if (signal !== undefined && i % 1_000 === 0) {
        listeners = Math.max(listeners, getEventListeners(signal, 'abort').length)
      }
      await answer
    }
  }
  await Promise.all(Array.from({ length: CONCURRENCY }, lane))
  return { perSecond: Math.round((count / (performance.now() - startedAt)) * 1_000), listeners }
}

async function residue(): Promise<Residue> {
  for (let i = 0; i < 3; i++) {
    await new Promise((resolve) => setTimeout(resolve, 50))
    globalThis.gc?.()
  }
  const { heapUsed, rss } = process.memoryUsage()
  return { heapBytes: heapUsed, rssBytes: rss, handles: await handlesLeft() }
}

/** Takes the minimum over several turns of the event loop, because a periodic sweep briefly holds an extra handle. */
async function handlesLeft(): Promise<number> {
  let least = Number.POSITIVE_INFINITY
  for (let i = 0; i < 20; i++) {
    await new Promise((resolve) => setImmediate(resolve))
    least = Math.min(least, process.getActiveResourcesInfo().length)
  }
  return least
}
