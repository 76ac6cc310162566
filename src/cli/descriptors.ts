/** Keeps a command within its limit of file descriptors, so that it does not blame nodes for a shortage of its own. */

import { OUTGOING_CONNECTIONS } from '../base/message-phrases.ts'
import { descriptorUsage } from '../node/diagnostics/process-usage.ts'

/** Descriptors for Node.js itself and for fetching the member list. */
const RESERVED = 32
/** A connection that is closed to make room keeps its descriptor for a moment. This many may be closing at once. */
export const CLOSING_MAX = 64

const CONNECTION_LIMIT = new RegExp(String.raw`\blimit of \d+ ${OUTGOING_CONNECTIONS}\b`)

export const DESCRIPTORS_SHORTAGE = "this command has too few file descriptors: raise 'ulimit -n' in this shell"

/** How many RPC connections this command may open. Returns `Infinity` if the system does not report its limit. */
export function connectionBudget(): number {
  const spare = (descriptorUsage()?.limit ?? Number.POSITIVE_INFINITY) - RESERVED
  return Math.max(1, spare - CLOSING_MAX, Math.floor(spare / 2))
}

/** Whether an error message says that this process has no descriptor for a socket, or has used up its budget. */
export function isDescriptorShortage(message: string): boolean {
  return /\b(connect|bind) E[MN]FILE\b/.test(message) || CONNECTION_LIMIT.test(message)
}
