/**
 * Writes each record of `logger: console` as one line, followed by its stack trace if it has one. `console` itself would
 * print the `debug` records too, with each field on its own line.
 */
import type { LogFields, Logger } from './logger.js'

/** Returns any other logger as it is. `shoal up` puts the node's name before each line, so the name is omitted there. */
export function terseIfConsole(logger: Logger, sharesTerminal: boolean): Logger {
  if (logger !== console) return logger
  const write =
    (level: 'info' | 'warn' | 'error') =>
    (message: string, { node, code, stack }: LogFields): void => {
      const line = `${sharesTerminal ? '' : `[shoal ${node}] `}${code === undefined ? '' : `${code}: `}${message}`
      console[level](stack === undefined ? line : `${line}\n    ${stack}`)
    }
  return { debug: () => {}, info: write('info'), warn: write('warn'), error: write('error') }
}
