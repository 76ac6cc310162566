/**
 * Writes each record of `logger: console` as one line, followed by its stack trace if it has one. `console` itself would
 * print the `debug` records too, with each field on its own line.
 */
import type { LogFields, Logger } from './logger.ts'

/** Returns any other logger as it is. `shoal up` puts the node's name before each line, so the name is omitted there. */
export function terseIfConsole(logger: Logger, sharesTerminal: boolean): Logger {
  if (logger !== console) return logger
  const write =
    (level: 'info' | 'warn' | 'error') =>
    (message: string, { node, code, reason, stack }: LogFields): void => {
      // The message of a fault already explains its reason, but the message about a paused or failed service does not.
      const parts = code === undefined ? [message, reason] : [code, message]
      const line = `${sharesTerminal ? '' : `[shoal ${node}] `}${parts.filter(Boolean).join(': ')}`
      console[level](stack === undefined ? line : `${line}\n    ${stack}`)
    }
  return { debug: () => {}, info: write('info'), warn: write('warn'), error: write('error') }
}
