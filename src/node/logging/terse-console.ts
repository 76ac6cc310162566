/**
 * Shortens the records of `logger: console` in a node that `shoal up` has started. All processes of `up` share one
 * terminal, and `console` would print the `debug` records too, with each field on its own line.
 */
import type { LogFields, Logger } from './logger.js'

/** Returns any other logger as it is. */
export function terseIfConsole(logger: Logger): Logger {
  if (logger !== console) return logger
  const write =
    (level: 'info' | 'warn' | 'error') =>
    (message: string, { code, stack }: LogFields): void =>
      console[level](`${code === undefined ? '' : `${code}: `}${message}${stack === undefined ? '' : `\n    ${stack}`}`)
  return { debug: () => {}, info: write('info'), warn: write('warn'), error: write('error') }
}
