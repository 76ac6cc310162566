/**
 * What a process that was told to end has once, however many nodes and copies of this package are in it: an application and
 * a library may each have a copy, or one has the ES module and the other the CommonJS build.
 */
import { isShoalError } from '../base/errors.js'

/** All copies share this object, so its shape never changes: a later version of it needs another key. */
export interface ProcessEnd {
  /** The signal that is being obeyed. */
  signal: NodeJS.Signals | undefined
  /** Signals that arrive are still copies of it. */
  hasCopies: boolean
  /** Whether the process ends after the last step. */
  mustExit: boolean
  /** The nodes that close because of the signal. */
  readonly nodes: WeakSet<object>
  /** What is under way. Web servers answer their last requests, then all nodes leave, then all close. */
  readonly steps: Readonly<Record<'answer' | 'leave' | 'close', Set<Promise<unknown>>>>
}

const KEY = Symbol.for('shoal.process-end.1')
const shared = globalThis as unknown as Record<symbol, ProcessEnd | undefined>
shared[KEY] ??= {
  signal: undefined,
  hasCopies: false,
  mustExit: false,
  nodes: new WeakSet(),
  steps: { answer: new Set(), leave: new Set(), close: new Set() },
}

export const processEnd: ProcessEnd = shared[KEY]

/** Whether a signal is closing this node. It may still wait for a web server. */
export function isEnding(node: object): boolean {
  return processEnd.nodes.has(node)
}

/**
 * Waits for something of a node on behalf of its user, who is not told that it closes if the process ends anyway. In a
 * program that still starts, that would be an uncaught error, which ends the process while stop hooks run.
 */
export async function untilEnd<Result>(node: object, wait: () => Promise<Result>): Promise<Result> {
  try {
    return await wait()
  } catch (error) {
    const isExpected = processEnd.mustExit && isEnding(node) && isShoalError(error, 'CLOSED')
    return isExpected ? new Promise(() => {}) : Promise.reject(error)
  }
}

/** A terminal signals all processes of a command, and runners such as npm and tsx pass the signal on as well. */
export const COPIES_MS = 500
