/**
 * What a node tells operators about itself: a module that every node exposes to `call` and `streamCb`, like any other, so
 * that `authorize` decides who gets it. Nothing is measured until somebody reads the stream.
 */
import { formatHostPort } from '../base/address.js'
import type { Clock } from '../base/clock.js'
import { invalidArgument } from '../base/errors.js'
import { describe } from '../base/names.js'
import type { Membership } from '../membership/index.js'
import { LoopLag } from '../metrics/loop-lag.js'
import { currentCall, type Rpc } from '../rpc/index.js'
import { Percentiles } from './percentiles.js'
import { VERSION } from './version.js'

/**
 * The name of the module. Its function `figures(everyMs)` answers with a stream of `NodeFigures`, and `heard(forMs)` with the
 * addresses from which gossip came meanwhile.
 */
export const FIGURES_MODULE = 'shoal.node'

/** How a node has fared since the figures before. */
export interface NodeFigures {
  /** Of the package. */
  readonly version: string
  /** The node's wall clock, in ms since 1970. */
  readonly at: number
  /** Calls that it served, streams included. */
  readonly callsPerSecond: number
  /** Half of these calls took no longer; `null` without calls. Streams do not count. */
  readonly p50Ms: number | null
  readonly p99Ms: number | null
  /** Calls that it refused, for example because a service is full. */
  readonly refusedPerSecond: number
  /** Calls that are being served now. */
  readonly inFlight: number
  /** The longest time for which its event loop stood still. */
  readonly loopLagMs: number
  // Earlier versions do not tell the following.
  /** Calls that it served and that ended in an error. */
  readonly failedPerSecond?: number
  /** Calls that it made, and those of them that failed after all their attempts. */
  readonly madePerSecond?: number
  readonly madeFailedPerSecond?: number
  /** Half of the calls that it made took no longer; `null` without any. */
  readonly madeP50Ms?: number | null
  readonly madeP99Ms?: number | null
  /** The share of the time in which its event loop worked, 0 to 1. */
  readonly loopBusy?: number
  /** Resident memory of the process. */
  readonly memoryBytes?: number
  /** How near it is to a limit, 0 to 1: that of the heap or that of its container, whichever is nearer. */
  readonly memoryUsed?: number
}

export interface FigureSources {
  readonly clock: Clock
  readonly rpc: Rpc
  readonly membership: Pick<Membership, 'onPacket'>
}

const EVERY_MS = { default: 1_000, min: 100, max: 60_000 } as const
const HEARD_MAX = 1_000

/** The functions of the module. */
export function figuresModule(sources: FigureSources): {
  readonly figures: (everyMs?: number) => AsyncGenerator<NodeFigures, void, undefined>
  readonly heard: (forMs?: number) => Promise<readonly string[]>
} {
  return {
    async *figures(everyMs = EVERY_MS.default) {
      checkPeriod(everyMs)
      yield* follow(sources, everyMs)
    },
    async heard(forMs = EVERY_MS.default) {
      checkPeriod(forMs)
      const heard = new Set<string>()
      const stopListening = sources.membership.onPacket((from) => {
        if (heard.size < HEARD_MAX) heard.add(formatHostPort(from))
      })
      await sleep(sources.clock, forMs, endsOf(currentCall()))
      stopListening()
      return [...heard]
    },
  }
}

function checkPeriod(ms: unknown): void {
  if (typeof ms === 'number' && ms >= EVERY_MS.min && ms <= EVERY_MS.max) return
  throw invalidArgument(`a period has ${EVERY_MS.min} to ${EVERY_MS.max} ms, got ${describe(ms)}`)
}

/** The node waits for running calls before it leaves, so these must end by themselves. */
function endsOf(call: ReturnType<typeof currentCall>): readonly AbortSignal[] {
  return call === undefined ? [] : [call.signal, call.drainSignal]
}

async function* follow({ clock, rpc }: FigureSources, everyMs: number): AsyncGenerator<NodeFigures, void> {
  const times = new Percentiles()
  const lag = new LoopLag(clock)
  const stopListening = rpc.onServed((ms, { output }, error) => {
    const hasRun = error === undefined || error.executed === 'yes'
    if (hasRun && output === undefined) times.add(ms)
  })
  const ends = endsOf(currentCall())
  const isOver = (): boolean => ends.some(({ aborted }) => aborted)
  let before = { ...rpc.stats().handlers, at: clock.monotonicMs() }
  try {
    while (!isOver()) {
      await sleep(clock, everyMs, ends)
      if (isOver()) return
      const now = { ...rpc.stats().handlers, at: clock.monotonicMs() }
      const seconds = (now.at - before.at) / 1_000
      yield {
        version: VERSION,
        at: clock.wallMs(),
        callsPerSecond: (now.served - before.served) / seconds,
        p50Ms: times.at(0.5) ?? null,
        p99Ms: times.at(0.99) ?? null,
        refusedPerSecond: (now.refused - before.refused) / seconds,
        inFlight: now.inFlight - rpc.services.running(FIGURES_MODULE),
        loopLagMs: lag.take(),
      }
      times.clear()
      before = now
    }
  } finally {
    stopListening()
    lag.close()
  }
}

/** Ends early when one of the signals is aborted. */
function sleep(clock: Clock, ms: number, signals: readonly AbortSignal[]): Promise<void> {
  return new Promise((resolve) => {
    const wake = (): void => {
      clock.clearTimer(timer)
      for (const signal of signals) signal.removeEventListener('abort', wake)
      resolve()
    }
    const timer = clock.setTimeout(wake, ms)
    timer.unref()
    for (const signal of signals) signal.addEventListener('abort', wake)
  })
}
