/** Nodes run event handlers as methods of a built-in service. The CLI names the subscriber instead of that service. */
import type { NodeReport } from '../../node/diagnostics/report.ts'
import { quoteNames } from './finding.ts'

/** The excluded methods belong to the service itself. */
const HANDLER_NAME = /\bshoal\.events\.(?!(?:deliver|awaitTurn|releaseTurn|canAdopt|adopt)(?![^\s,:]))([^\s,]+)/

/** Rewrites a message from a node. With the report of that node, the message also names the subscribed groups. */
export function nameSubscriber(message: string, report?: NodeReport): string {
  const groups = report?.groups ?? []
  return message.replace(HANDLER_NAME, (_, pattern: string) => {
    const names = groups
      .filter(({ members, events }) => members > 0 && events.includes(pattern))
      .map(({ group }) => group)
    return `a subscriber of '${pattern}'${names.length === 0 ? '' : ` (subscribed groups: ${quoteNames(names)})`}`
  })
}

/** Returns the word after `service.` in a message from a node, or ''. It is a method, or part of a name such as `users.1`. */
export function methodNamedIn(message: string, service: string): string {
  return message.split(`${service}.`)[1]?.split(/[\s,;']|: /)[0] ?? ''
}
