/** Shows that the checker of lost events and one-way calls can fail. */
import { expect, it } from 'vitest'
import { type Counters, checkHistory, KEPT_MS, noCounters, type ProcessRecord, type Work } from './losses-ledger.ts'

function processWith(name: string, counters: Partial<Counters> = {}, rest: Partial<ProcessRecord> = {}): ProcessRecord {
  const faults = [{ code: 'SERVICE_FAILED', at: 0 }]
  return { id: name, name, counters: { ...noCounters(), ...counters }, faults, ...rest }
}

function sent(sender: ProcessRecord, kind: Work['kind'], rest: Partial<Work> = {}): Work {
  return {
    ...{ kind, sender, at: 0, resolvedAt: 1, countedBefore: 0, result: 'resolved', runs: [] },
    ...{ targets: new Set(['worker']), unanswered: new Set(), isHeld: false, isDeadLetter: false, ...rest },
  }
}

function problemsOf(work: readonly Work[], others: readonly ProcessRecord[] = [], isClean = false): string[] {
  const processes = [...new Set([...work.map(({ sender }) => sender), ...others])]
  return checkHistory({ isClean, processes, work }).problems
}

it.each([
  ['broadcast', 'lostEvents'],
  ['retried', 'lostEvents'],
  ['balanced', 'lostCalls'],
] as const)('needs an increment of its own for each undelivered %s', (kind, counter) => {
  const web = processWith('web', { [counter]: 1 })
  expect(problemsOf([sent(web, kind)])).toEqual([])
  expect(problemsOf([sent(web, kind), sent(web, kind)])).toHaveLength(1)
})

it('accepts no increment of another kind, of another process, or from before the work was sent', () => {
  expect(problemsOf([sent(processWith('web', { lostCalls: 9 }), 'group')])).toHaveLength(1)
  expect(problemsOf([sent(processWith('web'), 'group')], [processWith('other', { lostEvents: 9 })])).toHaveLength(1)
  expect(problemsOf([sent(processWith('web', { lostEvents: 9 }), 'group', { countedBefore: 9 })])).toHaveLength(1)
})

it('lets a call give up an increment of its caller if its callee has counted it', () => {
  const web = processWith('web', { lostCalls: 1 })
  const work = [sent(web, 'queued'), sent(web, 'queued', { targets: new Set(['other']) })]
  expect(problemsOf(work, [processWith('worker', { droppedCalls: 1 })])).toEqual([])
})

it.each([
  ['threw', 'failedEvents'],
  ['unfinished', 'cutOffEvents'],
] as const)('needs a count on the subscriber for a handler that is recorded as %s', (end, counter) => {
  const ranOn = (on: ProcessRecord): Work =>
    sent(processWith('web', { lostEvents: 1 }), 'group', { runs: [{ on, end }] })
  expect(problemsOf([ranOn(processWith('worker', { [counter]: 1 }))])).toEqual([])
  expect(problemsOf([ranOn(processWith('worker'))])).toHaveLength(1)
})

it('excuses only the work that a crashed process still held', () => {
  const web = processWith('web', { heldEvents: 1 }, { crashedAt: KEPT_MS + 1 })
  const held = (): Work => sent(web, 'retried', { isHeld: true })
  expect(problemsOf([held()])).toEqual([])
  expect(problemsOf([held(), held()])).toHaveLength(1)
  expect(problemsOf([sent(web, 'broadcast')])).toHaveLength(1)
  expect(
    problemsOf([sent(processWith('web'), 'broadcast')], [processWith('worker', {}, { crashedAt: 0 })]),
  ).toHaveLength(1)
})

it('reports a flood of faults, a count without a fault, and any count in a clean deploy', () => {
  const faults = Array.from({ length: 21 }, (_, at) => ({ code: 'EVENT_LOST', at }))
  expect(problemsOf([], [processWith('web', {}, { faults })])).toEqual([expect.stringContaining('times in a minute')])
  expect(problemsOf([], [processWith('web', {}, { unreported: 1 })])).toEqual([expect.stringContaining('no fault')])
  const counted = processWith('web', { lostEvents: 1 }, { faults: [] })
  expect(problemsOf([], [counted], true)).toEqual([expect.stringContaining('clean deploy')])
})
