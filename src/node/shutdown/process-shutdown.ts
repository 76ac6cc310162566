/**
 * The state of a process that is shutting down after a signal. All nodes and all copies of this package in the process
 * share it. There can be several copies: an application and a library may each install one, or may load the ES module
 * and the CommonJS build.
 */
import { isShoalError } from '../../base/errors.ts'

/**
 * All copies of the package share this object, so its shape must never change. A different shape needs a different key.
 */
interface ProcessShutdown {
  /** The signal that started the shutdown. */
  signal: NodeJS.Signals | undefined
  /** While true, a further signal counts as a duplicate of the first signal, and does not force an exit. */
  hasCopies: boolean
  /** Whether the process exits after the last step. */
  mustExit: boolean
  /** The nodes that are shutting down because of the signal. */
  readonly nodes: WeakSet<object>
  /**
   * The pending work of each step. Web servers answer their last requests, then all nodes leave, then all nodes close.
   */
  readonly steps: Readonly<Record<'answer' | 'leave' | 'close', Set<Promise<unknown>>>>
}

const KEY = Symbol.for('shoal.process-end.1')
const shared = globalThis as unknown as Record<symbol, ProcessShutdown | undefined>
shared[KEY] ??= {
  signal: undefined,
  hasCopies: false,
  mustExit: false,
  nodes: new WeakSet(),
  steps: { answer: new Set(), leave: new Set(), close: new Set() },
}

export const processShutdown: ProcessShutdown = shared[KEY]

/**
 * Whether a signal is shutting this node down. The node may still be waiting for a web server, and not yet be leaving.
 */
export function isShuttingDown(node: object): boolean {
  return processShutdown.nodes.has(node)
}

const abandoned = Promise.withResolvers<void>()

/** Resolves when `suppressClosedOnExit` has left an operation pending, so that the program never finishes its start. */
export const startAbandoned: Promise<void> = abandoned.promise

/**
 * Runs an operation of a node. If the operation rejects with CLOSED because a signal is about to terminate the process,
 * the returned promise stays pending instead. In a program that is still starting, the rejection would be uncaught, and
 * would terminate the process while stop hooks are running.
 */
export async function suppressClosedOnExit<Result>(node: object, wait: () => Promise<Result>): Promise<Result> {
  try {
    return await wait()
  } catch (error) {
    const isExpected = processShutdown.mustExit && isShuttingDown(node) && isShoalError(error, 'CLOSED')
    if (!isExpected) throw error
    abandoned.resolve()
    return new Promise(() => {})
  }
}

/**
 * Signals within this time are duplicates. A terminal signals every process of a command, and runners such as npm and
 * tsx also forward the signal.
 */
export const DUPLICATE_SIGNAL_MS = 500

let latestDuplicateWindow = 0

/** Treats further signals as duplicates for a short time from now. */
export function ignoreDuplicateSignals(signal: NodeJS.Signals): void {
  processShutdown.signal = signal
  processShutdown.hasCopies = true
  const current = ++latestDuplicateWindow
  // After a stall, Node.js runs timers before it polls for signals, and runs immediates afterwards. The immediate
  // therefore lets a delayed duplicate arrive first.
  const settle = (): unknown => setImmediate(() => (processShutdown.hasCopies &&= current !== latestDuplicateWindow))
  setTimeout(settle, DUPLICATE_SIGNAL_MS).unref()
}

/** Starts `work` when the previous step is done. Resolves when this step is done for all nodes of the process. */
export async function runStep(
  name: keyof ProcessShutdown['steps'],
  before: Promise<unknown>,
  work: () => Promise<unknown>,
): Promise<void> {
  const running = processShutdown.steps[name]
  const done = before.then(work)
  running.add(done)
  await done
  running.delete(done)
  while (running.size > 0) await Promise.all(running)
}
