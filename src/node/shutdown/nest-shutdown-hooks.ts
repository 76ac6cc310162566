/**
 * Makes NestJS's `enableShutdownHooks()` one step of the shutdown that `closeOnSignal` runs. Nest's signal listener
 * closes the application's resources and then terminates the process. Run side by side, Nest would close the database
 * under running calls, and whichever shutdown finished first would cut the other off.
 *
 * Nest offers no way to delay its listener, so the listener is replaced with a wrapper. Other listeners are untouched.
 */
import { systemClock } from '../../base/clock.ts'
import { within } from '../../base/promises.ts'
import { ignoreDuplicateSignals, processShutdown, runStep, startAbandoned } from './process-shutdown.ts'

type SignalListener = (signal: NodeJS.Signals) => unknown

/** Nest runs its hooks only after the application has started, so it waits forever if the start was abandoned. */
const ABANDONED_START_MS = 1_000

let users = 0
const startedListeners = new WeakSet<SignalListener>()

/**
 * Wraps Nest's signal listeners, including those that are added later, until the returned function is called. The
 * wrappers stay in place after that, and have no effect unless `closeOnSignal` is shutting a node down.
 */
export function deferNestShutdownHooks(): () => void {
  if (users++ === 0) process.on('newListener', handleNewListener)
  for (const event of process.eventNames()) wrapNestListeners(event)
  let isReleased = false
  return () => {
    if (!isReleased && --users === 0) process.off('newListener', handleNewListener)
    isReleased = true
  }
}

/** The event is emitted before the listener is added. No signal can be delivered before the microtask. */
function handleNewListener(event: string | symbol): void {
  queueMicrotask(() => wrapNestListeners(event))
}

function wrapNestListeners(event: string | symbol): void {
  if (typeof event !== 'string' || !event.startsWith('SIG')) return
  const signal = event as NodeJS.Signals
  for (const listener of process.rawListeners(signal) as SignalListener[]) {
    if (!isNestListener(listener)) continue
    // With the `listener` property, as on the wrappers of `once`, Nest's `removeListener` call removes the wrapper.
    const wrapper = Object.assign(() => queueMicrotask(() => runAfterLeave(listener, signal)), { listener })
    process.prependListener(signal, wrapper).removeListener(signal, listener)
  }
}

/** The listener is an anonymous closure. It reads this property of Nest's log messages, which minifiers keep. */
function isNestListener(listener: SignalListener): boolean {
  return String(listener).includes('.ERROR_DURING_SHUTDOWN')
}

/**
 * Runs Nest's listener when all nodes have left, and before they close, so that the hooks can still call other nodes.
 * Every listener of `closeOnSignal` has run by now.
 */
function runAfterLeave(listener: SignalListener, signal: NodeJS.Signals): void {
  if (processShutdown.signal === undefined) return void listener(signal)
  if (startedListeners.has(listener)) return
  startedListeners.add(listener)
  processShutdown.mustExit = true // Nest terminates the process, whatever the option `exit` says
  void runStep('leave', Promise.all(processShutdown.steps.leave), async () => {
    const hooks = Promise.resolve(listener(signal))
    await Promise.race([hooks, startAbandoned.then(() => within(hooks, ABANDONED_START_MS, systemClock))])
    ignoreDuplicateSignals(signal) // Nest has just sent the signal again, but the nodes still have to close
  })
}
