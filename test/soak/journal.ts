/**
 * The journal in which each process records the operations that it starts and the handlers that it runs.
 *
 * An entry is written with one synchronous system call before the process continues. The kernel has the entry from
 * then on, so SIGKILL cannot lose the record of a handler that has begun.
 */
import { appendFileSync, openSync, readFileSync } from 'node:fs'
import type { Delivery, Outcome, Transfer } from '../support/add-ons/wallet-ledger.ts'

/** The kinds of traffic, and whether one operation of that kind is allowed to run more than once. */
export const MAY_REPEAT = {
  call: false,
  'nested call': false,
  'pooled call': false,
  'idempotent call': true,
  'client call': false,
  'server stream': false,
  'client stream': false,
  event: false,
  'retried event': true,
  login: false,
  logout: false,
  'user event': false,
  job: false,
  'keyed update': false,
  'keyed read': true,
  'keyed feed': false,
  'shared feed': false,
  alarm: false,
  deletion: false,
  // A transfer counts as executed each time that the group `credits` handles its event.
  transfer: true,
  'HTTP request': false,
} as const

export type Kind = keyof typeof MAY_REPEAT
export const KINDS = Object.keys(MAY_REPEAT) as readonly Kind[]

/** The code of a user event that found no subscriber, and of the login that caused this event. */
export const NO_SUBSCRIBER = 'NO_SUBSCRIBER'

export interface Answer {
  /**
   * `ok` is a success that implies that the handler ran, and `accepted` is a success that does not. `no`, `maybe` and
   * `yes` are the `executed` field of an error. `wrong` is a wrong result, or an error without that field.
   */
  readonly outcome: 'ok' | 'accepted' | 'no' | 'maybe' | 'yes' | 'wrong'
  /** The error code, or a description of the wrong result. */
  readonly code?: string
}

export type Entry =
  /** For a user event, `cause` is the ID of its login or logout. */
  | { readonly type: 'started'; readonly id: string; readonly kind: Kind; readonly cause?: string | undefined }
  /** For a job, `id` identifies one call of `runOnce`, and `job` is the job ID that all processes compete for. */
  | { readonly type: 'executed'; readonly id: string; readonly job?: string }
  | ({ readonly type: 'answered'; readonly id: string } & Answer)
  /** A `fault` event of the node. */
  | { readonly type: 'warning'; readonly code: string; readonly message: string }
  /** The process has created its node. */
  | { readonly type: 'joined'; readonly node: string }
  /** The node's counter of lost events has grown by `count`. */
  | { readonly type: 'lost'; readonly count: number }
  /** A save of keyed state has found that another writer was first. */
  | { readonly type: 'conflict' }
  /** The handler of an alarm was called for this reminder. */
  | { readonly type: 'reminded'; readonly id: string; readonly dueAt: number }
  /** The condition of a deletion has accepted this list of reminders. */
  | { readonly type: 'erasing'; readonly id: string; readonly list: string }
  /** `delete` has reported that it erased this list. */
  | { readonly type: 'erased'; readonly list: string }
  /** The process is about to send this transfer for the first time. */
  | { readonly type: 'transferring'; readonly transfer: Transfer }
  /** A wallet has answered a transfer, or a repeat of that transfer. */
  | { readonly type: 'transferred'; readonly id: string; readonly outcome: Outcome }
  /** A group has handled the event of a transfer. */
  | { readonly type: 'delivered'; readonly delivery: Delivery }
  /** The viewer of a shared feed has received its first item from this call of the gateway. */
  | { readonly type: 'viewed'; readonly id: string; readonly call: string }
  /** The process has begun a graceful shutdown, which ends its subscriptions. */
  | { readonly type: 'leaving' }
  /** The process has stopped its traffic and has waited for all answers. A killed process has no such entry. */
  | { readonly type: 'finished' }

/** An entry as it is stored. `at` is the time in ms since the epoch. */
export type TimedEntry = Entry & { readonly at: number }

export type Write = (entry: Entry) => void

export function openJournal(path: string): Write {
  const file = openSync(path, 'ax')
  return (entry) => appendFileSync(file, `${JSON.stringify({ at: Date.now(), ...entry })}\n`)
}

/** Ignores an incomplete last line. The process was killed during that write, before it could act on the entry. */
export function readJournal(path: string): TimedEntry[] {
  const lines = readFileSync(path, 'utf8').split('\n').slice(0, -1)
  return lines.map((line) => JSON.parse(line))
}
