/** The checker of `npm run soak`, with journals that break each of its rules. The soak itself does not run in any suite. */
import { describe, expect, it } from 'vitest'
import { check, type Evidence, FAULTS, type Journal, MIB, type Sample } from '../../soak/checker.ts'
import { type Answer, KINDS, type Kind, NO_SUBSCRIBER, readJournal, type TimedEntry } from '../../soak/journal.ts'
import { report } from '../../soak/report.ts'
import { temporaryFile } from '../../support/temporary-file.ts'

type Name = 'old' | 'new' | 'killed'

interface Story {
  readonly kind: Kind
  /** Default `new`. */
  readonly from?: Name
  readonly ranOn: readonly Name[]
  readonly answer?: Answer
  readonly tookMs?: number
}

const OK: Answer = { outcome: 'ok' }
const REFUSED: Answer = { outcome: 'no', code: 'OVERLOADED' }
const LOST: Answer = { outcome: 'maybe', code: 'CONNECTION_LOST' }

/** The least that a soak needs to pass. */
const HEALTHY: readonly Story[] = [
  ...KINDS.map((kind): Story => ({ kind, ranOn: [kind === 'login' ? 'killed' : 'old'], answer: OK })),
  { kind: 'call', from: 'old', ranOn: ['new'], answer: OK },
  { kind: 'call', ranOn: [], answer: REFUSED },
  { kind: 'HTTP request', ranOn: [], answer: REFUSED },
  { kind: 'call', ranOn: ['killed'], answer: LOST },
]

/** Writes the journals of three processes. The ID of an operation is its index. */
function evidenceOf(stories: readonly Story[]): Evidence {
  const entries: Record<Name, TimedEntry[]> = { old: [], new: [], killed: [] }
  for (const [index, { kind, from = 'new', ranOn, answer, tookMs = 0 }] of stories.entries()) {
    const id = `#${index}`
    entries[from].push({ at: 1_000, type: 'started', id, kind })
    for (const name of ranOn) entries[name].push({ at: 1_000, type: 'executed', id })
    if (answer !== undefined) entries[from].push({ at: 1_000 + tookMs, type: 'answered', id, ...answer })
  }
  const journals: Journal[] = [
    { process: 'old', version: 'previous', entries: [...entries.old, { at: 0, type: 'finished' }] },
    { process: 'new', version: 'current', entries: [...entries.new, { at: 0, type: 'finished' }] },
    { process: 'killed', version: 'current', entries: entries.killed },
  ]
  return { journals, savedUpdates: [], faults: FAULTS, samples: { new: samplesOf([1, 1, 1]) }, minutes: 30 }
}

function samplesOf(heapsMib: readonly number[], privateMib: readonly number[] = []): Sample[] {
  return heapsMib.map((heap, index) => ({
    heap: heap * MIB,
    buffers: 4 * MIB,
    private: (privateMib[index] ?? 100) * MIB,
    callCost: 1,
  }))
}

function failuresOf(evidence: Evidence): string[] {
  return check(evidence).flatMap(({ rule, violations }) => violations.map((violation) => `${rule}: ${violation}`))
}

describe('the soak checker', () => {
  it.each<[string, Story, RegExp]>([
    ['a call that ran on two processes', { kind: 'call', ranOn: ['killed', 'old'], answer: OK }, /ran twice/],
    ['a call that ran twice on one process', { kind: 'call', ranOn: ['old', 'old'], answer: LOST }, /ran twice/],
    ['a repeated call of a killed caller', { kind: 'call', from: 'killed', ranOn: ['old', 'new'] }, /ran twice/],
    ['a repeated stream', { kind: 'server stream', ranOn: ['old', 'new'], answer: OK }, /ran twice/],
    ['a repeated HTTP request', { kind: 'HTTP request', ranOn: ['old', 'new'], answer: OK }, /ran twice/],
    ['a repeated event without retries', { kind: 'event', ranOn: ['old', 'new'], answer: OK }, /ran twice/],
    ['a repeated user event', { kind: 'user event', ranOn: ['old', 'old'], answer: OK }, /ran twice/],
    ['a refused call that ran', { kind: 'call', ranOn: ['killed'], answer: REFUSED }, /'no'/],
    ['a refused idempotent call that ran', { kind: 'idempotent call', ranOn: ['old'], answer: REFUSED }, /'no'/],
    ['a refused HTTP request that ran', { kind: 'HTTP request', ranOn: ['old'], answer: REFUSED }, /'no'/],
    ['a success without an execution', { kind: 'call', ranOn: [], answer: OK }, /Everything ran/],
    ["a 'yes' without an execution", { kind: 'call', ranOn: [], answer: { outcome: 'yes' } }, /Everything ran/],
    ['a lost event with retries', { kind: 'retried event', ranOn: [], answer: OK }, /Everything ran/],
    ['a call without an answer', { kind: 'call', ranOn: ['old'] }, /Every operation answered/],
    ['a wrong result', { kind: 'call', ranOn: ['old'], answer: { outcome: 'wrong' } }, /result was correct/],
  ])('reports %s', (_, story, rule) => {
    const failures = failuresOf(evidenceOf([story, ...HEALTHY]))
    expect(failures).toEqual([expect.stringMatching(rule)])
    expect(failures[0]).toContain(`${story.kind} #0 from`)
  })

  it.each<[string, Story]>([
    ['a repeated idempotent call', { kind: 'idempotent call', ranOn: ['old', 'new'], answer: OK }],
    ['a repeated event with retries', { kind: 'retried event', ranOn: ['old', 'new'], answer: OK }],
    ["a 'maybe' without an execution", { kind: 'call', ranOn: [], answer: LOST }],
    ['an unanswered call of a killed caller', { kind: 'call', from: 'killed', ranOn: ['old'] }],
    ['an event that a killed publisher still held', { kind: 'retried event', from: 'killed', ranOn: [], answer: OK }],
  ])('accepts %s', (_, story) => {
    expect(failuresOf(evidenceOf([story, ...HEALTHY]))).toEqual([])
  })

  it.each<[string, Answer, string[], RegExp[]]>([
    ['is saved once', OK, ['#0'], []],
    ['is saved although its reply was lost', LOST, ['#0'], []],
    ['is missing after its success', OK, [], [/Everything ran/]],
    ['is saved twice', OK, ['#0', '#0'], [/ran twice/]],
    ['is saved although it was refused', REFUSED, ['#0'], [/'no'/]],
  ])('judges a keyed update that %s', (_, answer, savedUpdates, rules) => {
    const evidence = evidenceOf([{ kind: 'keyed update', ranOn: [], answer }, ...HEALTHY])
    expect(failuresOf({ ...evidence, savedUpdates })).toEqual(rules.map((rule) => expect.stringMatching(rule)))
  })

  it.each([
    ['steady growth', [20, 21, 22, 23, 24, 25, 26, 27, 28], [expect.stringContaining('new grew by 3.00 MiB')]],
    ['too few samples', [20, 20], [expect.stringContaining('too few heap samples')]],
    ['growth during the warm-up', [10, 15, 19, 20, 20, 20, 20, 20.5, 20.5], []],
    ['one spike', [20, 20, 20, 20, 20, 20, 20, 40, 20], []],
  ])('judges a heap with %s', (_, samples, expected) => {
    expect(failuresOf({ ...evidenceOf(HEALTHY), samples: { new: samplesOf(samples) } })).toEqual(expected)
  })

  it('allows the heap to grow by 2 MiB and the private memory by 10% in a run of an hour', () => {
    const failuresAfter = (minutes: number, heap: number, privateMib: number): string[] =>
      failuresOf({ ...evidenceOf(HEALTHY), minutes, samples: { new: samplesOf([1, 20, heap], [1, 100, privateMib]) } })
    expect(failuresAfter(60, 21.9, 109.9)).toEqual([])
    expect(failuresAfter(60, 22.1, 100)).toEqual([expect.stringContaining('the heap of new grew by 2.10 MiB')])
    expect(failuresAfter(60, 20, 110.1)).toEqual([expect.stringContaining('private memory of new grew by 10.10 MiB')])
    expect(failuresAfter(30, 20.5, 111)).toEqual([])
  })

  it('reports a runOnce that took over 60 s, and shows the longest duration', () => {
    const slow = (kind: Kind, tookMs: number): Story => ({ kind, ranOn: ['new'], answer: OK, tookMs })
    const evidence = evidenceOf([slow('job', 60_001), slow('job', 60_000), slow('HTTP request', 90_000), ...HEALTHY])
    expect(failuresOf(evidence)).toEqual(['No runOnce took over 60 s: job #0 took 60001 ms'])
    expect(report(evidence, check(evidence))).toContain('Longest runOnce: 60001 ms')
  })

  it('gives no verdict on the heap of a short run, and says so', () => {
    const evidence = { ...evidenceOf(HEALTHY), samples: { new: samplesOf([1, 5, 9]) }, minutes: 5 }
    expect(check(evidence).filter(({ rule }) => rule.includes('heap'))).toEqual([])
    expect(report(evidence, check(evidence))).toContain('The heap is not judged')
  })

  it('fails a soak that lacks any one kind of fault', () => {
    for (const missing of FAULTS) {
      const faults = FAULTS.filter((fault) => fault !== missing)
      expect(failuresOf({ ...evidenceOf(HEALTHY), faults })).toEqual([expect.stringContaining(`no ${missing} was`)])
    }
  })

  it('fails a soak that lacks any one kind of traffic, or any one effect of the faults', () => {
    for (const missing of HEALTHY) {
      const failures = failuresOf(evidenceOf(HEALTHY.filter((story) => story !== missing)))
      expect(failures).toContainEqual(expect.stringContaining(`occurred: no ${missing.kind} `))
    }
  })

  it('fails a soak in which a long-lived process changed no subscriptions', () => {
    expect(failuresOf({ ...evidenceOf(HEALTHY), samples: { old: samplesOf([1, 1, 1]) } })).toEqual([
      expect.stringContaining('no login succeeded in the long-lived process old'),
      expect.stringContaining('no logout succeeded in the long-lived process old'),
    ])
  })

  describe('for a new subscription that missed its event', () => {
    const FINISHED: TimedEntry = { at: 200_000, type: 'finished' }
    const counted = (at: number, count = 1): TimedEntry => ({ at, type: 'lost', count })
    const fault = (node: string): TimedEntry => ({
      at: 31_000,
      type: 'warning',
      code: 'EVENT_LOST',
      message: `'${node}'`,
    })

    it.each<[string, Partial<Journal>, TimedEntry[], number]>([
      ['reports silence', { entries: [FINISHED] }, [FINISHED], 2],
      ['accepts reported losses', { entries: [fault('web'), counted(31_000, 2), FINISHED] }, [FINISHED], 0],
      ['needs one loss for each miss', { entries: [fault('web'), counted(31_000), FINISHED] }, [FINISHED], 1],
      ['ignores earlier losses', { entries: [fault('web'), counted(500, 2), FINISHED] }, [FINISHED], 2],
      ['ignores faults about other nodes', { entries: [fault('db'), counted(31_000, 2), FINISHED] }, [FINISHED], 2],
      ['accepts a crash of the publisher', { entries: [] }, [FINISHED], 0],
      ['accepts a crash of the subscriber', { entries: [FINISHED] }, [], 0],
      ['ignores a much later crash', { entries: [counted(100_000)] }, [counted(100_000)], 2],
      ['accepts a subscriber that left', { entries: [FINISHED] }, [{ at: 2_000, type: 'leaving' }, FINISHED], 0],
      ['reports a publisher of the previous release', { version: 'previous', entries: [FINISHED] }, [FINISHED], 2],
    ])('%s', (_, publisher, ofSubscriber, expected) => {
      const at = 1_000
      const logins = ['a', 'b'].map((id): TimedEntry => ({ at, type: 'started', id, kind: 'login' }))
      const events = ['a', 'b'].flatMap((cause): TimedEntry[] => [
        { at, type: 'started', id: `${cause}-event`, kind: 'user event', cause },
        { at, type: 'answered', id: `${cause}-event`, outcome: 'no', code: NO_SUBSCRIBER },
      ])
      const journals: Journal[] = [
        {
          process: 'p1',
          version: 'current',
          entries: [{ at, type: 'joined', node: 'web' }, ...logins, ...ofSubscriber],
        },
        { process: 'p2', version: publisher.version ?? 'current', entries: [...events, ...(publisher.entries ?? [])] },
      ]
      const failures = failuresOf({ ...evidenceOf([]), journals })
      expect(failures.filter((failure) => failure.includes('silently missed'))).toHaveLength(expected)
    })
  })

  it('rejects an execution that no process started', () => {
    const journals: Journal[] = [
      { process: 'new', version: 'current', entries: [{ at: 0, type: 'executed', id: '#7' }] },
    ]
    expect(() => check({ ...evidenceOf([]), journals })).toThrow('#7, which no process started')
  })
})

it('the soak report shows the counts and the violations', () => {
  const evidence = evidenceOf([{ kind: 'call', ranOn: ['killed', 'old'], answer: OK }, ...HEALTHY])
  const text = report(evidence, check(evidence))
  expect(text).toMatch(/^call +5 +5 +3 +1 +1 +0 +0$/m)
  expect(text).toMatch(/^FAILED +Nothing non-idempotent ran twice \(violations: 1\)\n +call #0 from new/m)
  expect(text).toContain('Buffers within the heap (MiB) of new, in each third of the run: 4.00, 4.00, 4.00')
})

it('a journal whose last write was cut off by a kill yields its complete entries', () => {
  const journal = temporaryFile('{"type":"executed","id":"#1"}\n{"type":"exec')
  expect(readJournal(journal)).toEqual([{ type: 'executed', id: '#1' }])
})
