/** Shows that each check of the application simulation can fail, and that it allows the documented exceptions. */
import { describe, expect, it } from 'vitest'
import {
  type AppJob,
  type AppJobRun,
  type AppOperation,
  checkHistory,
  emptyHistory,
  type HandlerRun,
  type History,
  itemsOf,
  type ProcessRecord,
} from './app-history.ts'

function process(name: string, fields: Partial<ProcessRecord> = {}): ProcessRecord {
  return { process: name, version: 'current', zone: name, freezes: [], minorities: [], ...fields }
}

function exited(how: 'crash' | 'shutdown', hasAdopted = false): ProcessRecord {
  return process('old', { exit: { how, at: 50, hasAdopted } })
}

const [a, b] = [process('a'), process('b')]

/** A call from `a` to `b` that succeeded, with the given changes. */
function call(fields: Partial<AppOperation> = {}, others: ProcessRecord[] = []): History {
  const operation: AppOperation = {
    id: 'x',
    kind: 'call',
    caller: a,
    executors: [b],
    mustStayInZone: false,
    deliveryIds: [],
    deadline: 100,
    answeredAt: 20,
    answer: { outcome: 'ok' },
    ...fields,
  }
  return { ...emptyHistory(), processes: [operation.caller, b, ...others], operations: [operation] }
}

function unanswered(caller: ProcessRecord): History {
  const history = call({ caller })
  delete history.operations[0]?.answer
  return history
}

/** An event for a group with `retries` that `publish` accepted, and that no handler has finished. */
function event(fields: Partial<AppOperation> = {}, others: ProcessRecord[] = []): History {
  return call({ kind: 'retried event', answer: { outcome: 'accepted' }, eventId: 'e1', ...fields }, others)
}

function run(on: ProcessRecord, startedAt: number): AppJobRun {
  return { node: on.process, process: on, calledAt: 0, askedAt: startedAt - 10, startedAt, outcome: 'succeeded' }
}

/** A job with a quorum, during a partition from 0 to 1,000 ms. */
function job(runs: AppJobRun[], fields: Partial<AppJob> = {}, others: ProcessRecord[] = []): History {
  const jobs: AppJob[] = [
    { id: 'j', retry: false, hasQuorum: true, behaviour: 'obeys', durationMs: 1, runs, ...fields },
  ]
  return { ...emptyHistory(), processes: [a, b, ...others], jobs, partitions: [{ from: 0, to: 1_000 }] }
}

/** A handler on `b` that was abandoned, with a deadline at 40 ms. */
function abandoned(fields: Partial<HandlerRun>): History {
  const handler = { id: 'x', process: b, deadline: 40, isAbandoned: true, unlimitedUntil: 10, ...fields }
  return { ...emptyHistory(), handlerRuns: [handler] }
}

const frozen = (to: number): ProcessRecord => process('c', { freezes: [{ from: 50, to }] })
const isolated = process('c', { minorities: [{ from: 20, to: 1_000 }] })
const bothSides = [run(a, 20), run(b, 90)]
/** A job that ran twice without a partition, in a cluster that had no process at the time `outageAt`. */
const rerun = (outageAt: number): History => ({
  ...job(bothSides, { hasQuorum: false }),
  partitions: [],
  outages: [outageAt],
})
const [first = '', second = ''] = itemsOf('x')

describe('the checker of the application simulation', () => {
  it.each<[string, History, string]>([
    ['a call that ran twice', call({ executors: [b, b] }), 'ran twice'],
    ['an event without retries that ran twice', event({ kind: 'event', executors: [a, b] }), 'ran twice'],
    ["a wrong executed: 'no'", call({ answer: { outcome: 'no' } }), "executed: 'no'"],
    ["a wrong executed: 'yes'", call({ answer: { outcome: 'yes' }, executors: [] }), "executed: 'yes'"],
    ['an error without executed', call({ answer: { outcome: 'wrong' } }), 'said whether it ran'],
    ['a call that a shutdown left unanswered', unanswered(exited('shutdown')), 'unless its caller was killed'],
    ['a late answer', call({ answeredAt: 130 }), 'by its deadline'],
    ['a late answer long after a freeze', call({ caller: frozen(200), answeredAt: 300 }), 'by its deadline'],
    ['an abandoned handler that ended late', abandoned({ endedAt: 70 }), 'ended by its deadline'],
    ['an abandoned handler that never ended', abandoned({}), 'never ended'],
    ['a cancelled call of an abandoned handler', abandoned({ endedAt: 20, hasCancelledCall: true }), 'not cancelled'],
    ['a repeated item', call({ items: [first, first], answer: { outcome: 'maybe' } }), 'in order and once'],
    ['a stream that ended early without an error', call({ items: [first, second] }), 'delivered all'],
    ['a call that left its zone', call({ mustStayInZone: true }), 'left its zone'],
    ['a publish that did not wait', event({ answer: { outcome: 'ok' }, handledAt: 21 }), 'only after a handler'],
    ['a redelivery with another ID', event({ deliveryIds: ['e1', 'e2'], handledAt: 9 }), 'same ID'],
    ['a lost event', event({}, [exited('crash', true)]), 'dead letter'],
    ['an event lost in a deploy', event({ caller: exited('shutdown') }, [exited('crash')]), 'dead letter'],
    ['a job that never ran', job([]), 'never ran'],
    ['a job with a quorum that ran on both sides', job(bothSides), 'both sides'],
    ['a job that ran twice after all processes had restarted', rerun(10), 'ran too often'],
    ['a job that the smaller side started', job([run(isolated, 40)]), 'without the quorum'],
  ])('finds %s', (_name, history, rule) => {
    expect(checkHistory(history)).toEqual([expect.stringContaining(rule)])
  })

  it('finds an account that has not returned to zero', () => {
    const problems = checkHistory(emptyHistory(), [{ process: 'a', amounts: { inFlight: 1, overdue: 0 } }])
    expect(problems).toEqual(['Every account returned to zero, but: a has inFlight: 1'])
  })

  it.each<[string, History]>([
    ['a complete result', call({ items: itemsOf('x') })],
    ['an idempotent call that ran twice', call({ kind: 'idempotent call', executors: [a, b] })],
    ['a call whose caller crashed', unanswered(exited('crash'))],
    ['a late answer right after a freeze', call({ caller: frozen(300), answeredAt: 300 })],
    ['a stream that failed after some items', call({ items: [first], answer: { outcome: 'yes' } })],
    ['an abandoned handler that ended at its deadline', abandoned({ endedAt: 41 })],
    ['an abandoned handler that waited for a job', abandoned({ endedAt: 300, unlimitedUntil: 300 })],
    ['an abandoned handler whose process crashed', abandoned({ process: exited('crash') })],
    ['a dead letter', event({ isDeadLetter: true })],
    ['an event lost with its publisher', event({ caller: exited('crash') })],
    ['an event lost with the node that adopted it', event({ caller: exited('shutdown') }, [exited('crash', true)])],
    ['a job without a quorum that ran on both sides', job(bothSides, { hasQuorum: false })],
    ['a job that ran again after a node with its ID had crashed', job(bothSides, {}, [exited('crash')])],
    ['a job that ran before and after all processes restarted', rerun(50)],
    ['a job that was confirmed before the partition', job([run(isolated, 25)])],
  ])('allows %s', (_name, history) => {
    expect(checkHistory(history)).toEqual([])
  })
})
