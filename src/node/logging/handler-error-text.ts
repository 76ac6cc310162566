/** Describes an unexpected error of a handler, for the log and for the process warning. */
import type { UnexpectedError } from '../../base/error-places.ts'
import { escapeLine } from '../../base/log-text.ts'

/** Leaves room for the stack trace in a log record, whose fields are truncated. */
const MESSAGE_LENGTH_MAX = 1_000

export function headlineOf({ service, method, group }: UnexpectedError): string {
  return `the handler of ${group === undefined ? `${service}.${method}` : `the event '${method}'`} threw an unexpected error`
}

/** The message of an error often contains the caller's arguments, so it is escaped and stays on one line. */
export function stackOf({ traces }: UnexpectedError): string {
  return traces
    .map(({ text, frames }) => [text.slice(0, MESSAGE_LENGTH_MAX), ...frames].map(escapeLine).join('\n'))
    .join('\n  caused by ')
}
