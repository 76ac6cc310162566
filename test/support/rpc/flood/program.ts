/**
 * The program for flood tests. Each process plays one role: the node under attack (`listen`), a legitimate caller
 * (`call`), or the attacker (`flood`).
 */

import { connect, type Socket } from 'node:net'
import { createHistogram, type RecordableHistogram } from 'node:perf_hooks'
import { serveRequests } from '../../../../harness/serve-requests.ts'
import { seededRandom } from '../../../../src/base/random.ts'
import { currentCall, Rpc } from '../../../../src/rpc/index.ts'
import { newBudget } from '../../budgets.ts'
import { type Attack, FloodAttacks } from './attacks.ts'

export const FLOOD = { cluster: 'flood', node: 'victim', service: 'test' } as const

export interface FloodSettings {
  readonly port: number
  readonly frames: number
  /** The number of attacks that run concurrently. */
  readonly concurrency: number
  readonly seed: number
  /** Frames per second. Default: as many as the attacker can send. */
  readonly perSecond?: number
}

export interface VictimState {
  /** The heap size after a full garbage collection, including array buffers. */
  readonly heapBytes: number
  readonly rssBytes: number
  readonly drops: Readonly<Record<string, number>>
  readonly connections: number
  readonly callers: readonly string[]
  readonly inFlight: number
}

/** The results of the legitimate caller since the previous report. */
export interface CallerReport {
  readonly answered: number
  readonly failures: readonly string[]
  readonly p50Ms: number
  readonly p99Ms: number
  readonly maxMs: number
}

export interface FloodReport {
  readonly frames: number
  readonly connections: number
  readonly ms: number
}

/**
 * The attacker keeps at most this many connections open, and closes the oldest first. The number exceeds a node's limit
 * for connections without a hello.
 */
const HELD_MAX = 400
/** The number of connections that send nothing at all. It exceeds a node's limit for such connections. */
const IDLE_CONNECTIONS = 300
/** The attacker closes an ordinary connection after this time, unless the node has closed it first. */
const STAY_MS = 20

let rpc: Rpc | undefined
let histogram: RecordableHistogram = createHistogram()
let failures: string[] = []
let isCalling = false
let lanesDone: Promise<unknown> = Promise.resolve()
const held: Socket[] = []

export interface FloodRequests {
  listen(): Promise<number>
  memory(): Promise<VictimState>
  call(port: number, concurrency: number): void
  report(): CallerReport
  stop(): Promise<void>
  flood(settings: FloodSettings): Promise<FloodReport>
  leave(): void
}

serveRequests({ listen, memory, call, report, stop, flood, leave } satisfies FloodRequests)

/** Closes the connections that the attacker has kept open. */
function leave(): void {
  for (const socket of held.splice(0)) socket.destroy()
}

async function listen(): Promise<number> {
  rpc = new Rpc({
    budget: newBudget(),
    ...identity('victim'),
    directory: { candidates: () => [] },
    limits: { helloMs: 1_000 },
  })
  const big = 'x'.repeat(50_000)
  const endless = async function* (): AsyncGenerator<string> {
    for (;;) yield big
  }
  // The stream reuses one buffer, so that garbage from handlers does not count as the node's memory.
  const bytes = new Uint8Array(150_000)
  const vast = async function* (): AsyncGenerator<Uint8Array> {
    for (;;) yield bytes
  }
  // This handler obeys its abort signal, so an attacker's calls end when the connection closes.
  const hold = (): Promise<never> =>
    new Promise((_, reject) => {
      const signal = currentCall()?.signal
      signal?.addEventListener('abort', () => reject(signal.reason), { once: true })
    })
  const methods = { echo: (value: unknown) => value, big: () => big, hold, endless, vast }
  rpc.services.provide(FLOOD.service, { methods, admission: () => 'running' })
  return (await rpc.listen()).port
}

async function memory(): Promise<VictimState> {
  for (let i = 0; i < 3; i++) {
    globalThis.gc?.()
    await new Promise((resolve) => setTimeout(resolve, 20))
  }
  const { heapUsed, arrayBuffers, rss } = process.memoryUsage()
  const { server, handlers } = started().stats()
  return {
    heapBytes: heapUsed + arrayBuffers,
    rssBytes: rss,
    drops: server.drops,
    connections: server.connections.length,
    callers: [...new Set(server.connections.map(({ caller }) => caller.node))],
    inFlight: handlers.inFlight,
  }
}

/** Starts `concurrency` closed loops of calls, which run until `stop`. */
function call(port: number, concurrency: number): void {
  const victim = { node: FLOOD.node, bootId: 'boot-victim', address: `127.0.0.1:${port}`, local: false }
  const caller = new Rpc({ budget: newBudget(), ...identity('honest'), directory: { candidates: () => [victim] } })
  rpc = caller
  isCalling = true
  const lane = async (_: unknown, number: number): Promise<void> => {
    for (let i = 0; isCalling; i++) {
      const startedAt = performance.now()
      try {
        const value = await caller.calls.callCb(FLOOD.service, 'echo', [`${number}-${i}`], { timeout: 30_000 })
        if (value !== `${number}-${i}`) failures.push(`another answer: ${String(value)}`)
      } catch (error) {
        failures.push(String(error))
      }
      histogram.record(Math.max(1, Math.round((performance.now() - startedAt) * 1_000)))
      // The pause keeps this caller's load small, so that the load on the node comes from the attacker.
      await new Promise((resolve) => setTimeout(resolve, 1))
    }
  }
  lanesDone = Promise.all(Array.from({ length: concurrency }, lane))
}

function report(): CallerReport {
  const { count, max } = histogram
  const ms = (percentile: number): number => histogram.percentile(percentile) / 1_000
  const result = { answered: count - failures.length, failures, p50Ms: ms(50), p99Ms: ms(99), maxMs: max / 1_000 }
  histogram = createHistogram()
  failures = []
  return result
}

async function stop(): Promise<void> {
  isCalling = false
  await lanesDone
  await rpc?.close()
}

async function flood({
  port,
  frames,
  concurrency,
  seed,
  perSecond = Number.POSITIVE_INFINITY,
}: FloodSettings): Promise<FloodReport> {
  const attacks = new FloodAttacks(FLOOD, seededRandom(seed))
  const startedAt = performance.now()
  for (let i = 0; i < IDLE_CONNECTIONS; i++) hold(connect(port, '127.0.0.1').on('error', () => {}))
  const sent = { frames: 0, connections: 0 }
  let queue: Attack[] = []
  const lane = async (): Promise<void> => {
    while (sent.frames < frames) {
      if (queue.length === 0) queue = attacks.round()
      const attack = queue.pop()
      if (attack === undefined) continue
      const early = startedAt + (sent.frames / perSecond) * 1_000 - performance.now()
      sent.frames += attack.frames
      sent.connections++
      if (early > 0) await new Promise((resolve) => setTimeout(resolve, early))
      await runAttack(port, attack)
    }
  }
  await Promise.all(Array.from({ length: concurrency }, lane))
  return { ...sent, ms: Math.round(performance.now() - startedAt) }
}

/** Runs one attack. Resolves when the connection closes, or after `STAY_MS` at the latest. */
function runAttack(port: number, { parts, everyMs, staysOpen = false, neverReads = false }: Attack): Promise<void> {
  return new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1')
    const left = [...parts]
    const drip = everyMs === undefined ? undefined : setInterval(() => socket.write(left.shift() ?? EMPTY), everyMs)
    socket.on('error', () => {}) // The node is expected to reset the connection.
    socket.on('close', () => {
      clearInterval(drip)
      resolve()
    })
    if (!neverReads) socket.resume()
    if (drip === undefined) for (const part of left) socket.write(part)
    setTimeout(() => {
      if (staysOpen) hold(socket)
      else socket.destroy()
      resolve()
    }, STAY_MS)
  })
}

const EMPTY = new Uint8Array(0)

function hold(socket: Socket): void {
  held.push(socket)
  if (held.length > HELD_MAX) held.shift()?.destroy()
}

function identity(node: string) {
  return { cluster: FLOOD.cluster, node, bootId: `boot-${node}`, bind: { host: '127.0.0.1', port: 0 } }
}

function started(): Rpc {
  if (rpc === undefined) throw new Error('not started')
  return rpc
}
