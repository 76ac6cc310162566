/**
 * Turns important faults into process warnings if a node has no `fault` listener. Otherwise a new user would see
 * nothing until some timeout expires. Only the first fault with each code becomes a warning.
 */
import { isShoalError } from '../base/errors.js'

/**
 * The codes that have not caused a warning yet. `FAULT` stands for any error that is not a `ShoalError`, such as the
 * error of a hook.
 */
const codesToWarnAbout = new Set<string>([
  'JOIN_FAILED',
  'OWN_ADDRESS',
  'SERVICE_FAILED',
  'EVENT_LOOP',
  'EVENT_LOST',
  'NOT_SENDABLE',
  'NOT_RUN',
  'REQUEST_FAILED',
  'FAULT',
])

export function warnOfFault(error: Error): void {
  const code = isShoalError(error) ? error.code : 'FAULT'
  if (!codesToWarnAbout.delete(code)) return
  const message = `${error.message}. This warning appears only once: listen for the node's 'fault' event, or set the option 'logger', to see every fault`
  const detail = error.cause instanceof Error ? error.cause.stack : undefined
  process.emitWarning(message, { code: `SHOAL_${code}`, detail })
}

export function warnOfLoggerFailure(message: string): void {
  process.emitWarning(message, { code: 'SHOAL_LOGGER_FAILED' })
}
