/** What happened in one simulation of an application, and the checks of the manual's guarantees that it must pass. */
import { type Check, checkOperations, describe, type Operation, type ProcessId } from '../../soak/checker.ts'
import { checkJob, type Fault, type Job, type JobRun, type Period } from '../once/once-history.ts'

export interface ProcessRecord extends ProcessId {
  readonly zone: string | undefined
  readonly freezes: Period[]
  /** The periods in which a partition left this process with fewer processes than the quorum. */
  readonly minorities: Period[]
  /** Undefined while the process is running. */
  exit?: { readonly how: 'crash' | 'shutdown'; readonly at: number; readonly hasAdopted: boolean }
}

export interface AppOperation extends Operation {
  readonly caller: ProcessRecord
  readonly executors: ProcessRecord[]
  /** Undefined for a one-way call, and for a `publish` without `handled`. */
  readonly deadline: number | undefined
  readonly mustStayInZone: boolean
  /** Whether the caller abandons the call, instead of cancelling it, if no answer has arrived in time. */
  readonly mayBeAbandoned?: boolean
  answeredAt?: number
  /** The items of the result or stream that the caller has received. Undefined if the operation has no result. */
  items?: string[]
  /** The ID in the receipt, if the receipt names the consumer group. */
  eventId?: string
  /** The ID that the handler saw in each delivery. */
  readonly deliveryIds: string[]
  /** When a handler first succeeded. */
  handledAt?: number
  isDeadLetter?: boolean
}

/** One run of a handler whose caller may abandon it. */
export interface HandlerRun {
  readonly id: string
  readonly process: ProcessRecord
  readonly deadline: number
  isAbandoned: boolean
  /** When the handler last finished work that no deadline limits: its own work, a job, an event or a one-way call. */
  unlimitedUntil: number
  /** Whether a call without a signal of its own failed with CANCELLED after the handler was abandoned. */
  hasCancelledCall?: boolean
  endedAt?: number
}

/** What a running process holds after all work has ended. Every amount must be 0. */
export interface Accounts {
  readonly process: string
  readonly amounts: Readonly<Record<string, number>>
}

export interface AppJobRun extends JobRun {
  readonly process: ProcessRecord
  /** When `runOnce` was called. */
  readonly calledAt: number
  /** When the process last asked for the lease: its confirmation if middleware saw it, and otherwise `calledAt`. */
  readonly askedAt: number
}

export interface AppJob extends Job {
  readonly hasQuorum: boolean
  readonly runs: AppJobRun[]
}

export interface History {
  readonly processes: ProcessRecord[]
  readonly operations: AppOperation[]
  readonly jobs: AppJob[]
  readonly handlerRuns: HandlerRun[]
  /** The `fault` events of all nodes. */
  readonly faults: Fault[]
  /** Each partition or one-way cut, until its sides have merged again. */
  readonly partitions: Period[]
  /** The times at which every process had exited or was leaving. */
  readonly outages: number[]
}

/** Deadlines are checked every 25 ms. */
const DEADLINE_SLACK_MS = 26

export function emptyHistory(): History {
  return { processes: [], operations: [], jobs: [], handlerRuns: [], faults: [], partitions: [], outages: [] }
}

/** The items that every handler returns or streams for this operation. */
export function itemsOf(id: string): string[] {
  return [0, 1, 2, 3].map((index) => `${id}/${index}`)
}

/** Returns a sentence for each broken promise. */
export function checkHistory(history: History, accounts: readonly Accounts[] = []): string[] {
  const { processes, operations, jobs, faults, partitions, outages } = history
  const forbid = (rule: string, isViolation: (operation: AppOperation) => boolean): Check => ({
    rule,
    violations: operations.filter(isViolation).map(describe),
  })
  const forbidJob = (rule: string, isViolation: (job: AppJob) => boolean): Check => ({
    rule,
    violations: jobs.filter(isViolation).map(describeJob),
  })
  const forbidAbandoned = (rule: string, isViolation: (run: HandlerRun) => boolean): Check => ({
    rule,
    violations: history.handlerRuns.filter((run) => run.isAbandoned && isViolation(run)).map(describeRun),
  })
  const checks = [
    ...checkOperations(operations, new Set(processes.filter(({ exit }) => exit?.how !== 'crash'))),
    forbid('Every operation answered by its deadline', isLate),
    forbidAbandoned('Every abandoned handler ended by its deadline', isOverdue),
    forbidAbandoned('The calls of an abandoned handler were not cancelled', (run) => run.hasCancelledCall === true),
    { rule: 'Every account returned to zero', violations: accounts.flatMap(describeLeaks) },
    forbid('Items arrived in order and once, and a success delivered all of them', hasWrongItems),
    forbid("No call with zone: 'only' left its zone", ({ mustStayInZone, caller, executors }) => {
      return mustStayInZone && executors.some(({ zone }) => zone !== caller.zone)
    }),
    forbid('A publish with handled resolved only after a handler had succeeded', isAnsweredEarly),
    forbid('Every delivery of an event had the same ID', ({ eventId, deliveryIds }) => {
      return deliveryIds.some((id) => id !== (eventId ?? deliveryIds[0]))
    }),
    forbid('Every event with retries was handled or became a dead letter', (event) => isLost(event, processes)),
    {
      rule: 'Every job finished or was reported, and ran no more often than allowed',
      // The next two rules check the quorum, because `checkJob` does so only for a cluster without deploys.
      violations: jobs.flatMap((job) => checkJob(job, faults, [...partitions, ...forgetting(job, outages)], false)),
    },
    forbidJob('No job with a quorum ran on both sides of a partition', (job) => isRunTwice(job, processes)),
    forbidJob('A side without the quorum started no job', ({ hasQuorum, runs }) => {
      return hasQuorum && runs.some(isStartedByMinority)
    }),
  ]
  return checks.flatMap(({ rule, violations }) => violations.map((violation) => `${rule}, but: ${violation}`))
}

function isLate({ caller, deadline, answeredAt }: AppOperation): boolean {
  return deadline !== undefined && answeredAt !== undefined && answeredAt > dueAtOf(caller, deadline)
}

function isOverdue({ process, deadline, unlimitedUntil, endedAt }: HandlerRun): boolean {
  const never = Number.POSITIVE_INFINITY
  return Math.min(endedAt ?? never, process.exit?.at ?? never) > dueAtOf(process, Math.max(deadline, unlimitedUntil))
}

/** A frozen process cannot keep its deadline. */
function dueAtOf({ freezes }: ProcessRecord, deadline: number): number {
  let dueAt = deadline + DEADLINE_SLACK_MS
  for (const { from, to } of freezes) if (from <= dueAt) dueAt = Math.max(dueAt, to + DEADLINE_SLACK_MS)
  return dueAt
}

function hasWrongItems({ id, items, answer }: AppOperation): boolean {
  if (items === undefined) return false
  const expected = itemsOf(id)
  return items.some((item, at) => item !== expected[at]) || (answer?.outcome === 'ok' && items.length < expected.length)
}

function isAnsweredEarly({ kind, answer, answeredAt = 0, handledAt }: AppOperation): boolean {
  if ((kind !== 'event' && kind !== 'retried event') || answer?.outcome !== 'ok') return false
  return handledAt === undefined || handledAt > answeredAt
}

/** An event may be lost with the node that holds it: its publisher, or a node that adopted events. */
function isLost(event: AppOperation, processes: readonly ProcessRecord[]): boolean {
  const { kind, eventId, handledAt, isDeadLetter, caller } = event
  if (kind !== 'retried event' || eventId === undefined || handledAt !== undefined || isDeadLetter) return false
  if (caller.exit === undefined) return true
  return caller.exit.how === 'shutdown' && !processes.some(({ exit }) => exit?.how === 'crash' && exit.hasAdopted)
}

/**
 * IDs are forgotten if all processes restart. For a job that had started, this has the effect of a partition between the
 * old and the new processes: the job can run once more, and no process may be left to report a lost run.
 */
function forgetting({ runs: [first] }: AppJob, outages: readonly number[]): Period[] {
  if (first === undefined) return []
  return outages
    .filter((at) => at >= first.startedAt)
    .map(() => ({ from: first.startedAt, to: Number.POSITIVE_INFINITY }))
}

/**
 * Any two majorities of the same processes overlap. After a process has exited, a new majority may have no process that
 * stores the ID, and `checkJob` then limits the number of runs.
 */
function isRunTwice({ hasQuorum, retry, runs }: AppJob, processes: readonly ProcessRecord[]): boolean {
  const [first, second] = runs
  if (!hasQuorum || retry || first === undefined || second === undefined) return false
  const from = Math.min(first.calledAt, second.calledAt)
  return !processes.some(({ exit }) => exit !== undefined && exit.at >= from && exit.at <= second.startedAt)
}

function isStartedByMinority({ process, askedAt, startedAt }: AppJobRun): boolean {
  return process.minorities.some(({ from, to }) => askedAt >= from && startedAt < to)
}

function describeJob({ id, runs }: AppJob): string {
  return `${id} ran on ${runs.map(({ node, startedAt }) => `${node} at ${Math.round(startedAt)}`).join(' and ')}`
}

function describeRun({ id, process, deadline, endedAt }: HandlerRun): string {
  const end = endedAt === undefined ? 'never ended' : `ended at ${Math.round(endedAt)}`
  return `${id} on ${process.process} had the deadline ${Math.round(deadline)} and ${end}`
}

function describeLeaks({ process, amounts }: Accounts): string[] {
  return Object.entries(amounts).flatMap(([name, amount]) => (amount === 0 ? [] : `${process} has ${name}: ${amount}`))
}
