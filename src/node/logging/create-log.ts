/** Creates the log of a node or a client from its options. */
import type { Clock } from '../../base/clock.js'
import type { ResolvedOptions } from '../options/resolve-options.js'
import { warnOfLoggerFailure } from './fault-warnings.js'
import { LogWriter } from './logger.js'
import { NodeLog } from './node-log.js'
import { terseIfConsole } from './terse-console.js'

/** Returns undefined if the options have no `logger`. */
export function createLog(
  { logger, name: node, cluster, sharesTerminal }: ResolvedOptions,
  clock: Clock,
  countInstances: (service: string) => number,
): NodeLog | undefined {
  if (logger === undefined) return undefined
  const writer = new LogWriter(terseIfConsole(logger, sharesTerminal), warnOfLoggerFailure)
  return new NodeLog({ writer, clock, node, cluster, countInstances, sharesTerminal })
}
