/** Shows that each check of the rollout can fail, and that it allows the documented behaviour. */
import { describe, expect, it } from 'vitest'
import type { ProcessRecord } from './app-history.ts'
import { checkRollout, type RolloutHistory, type VersionedCall, type VersionWarning } from './app-rollout-history.ts'
import type { VersionedService } from './app-rollout-plan.ts'

const a: ProcessRecord = { process: 'a', version: 'current', zone: undefined, freezes: [], minorities: [] }
const b: ProcessRecord = { ...a, process: 'b' }

/** Version 1.1 adds `amount` and becomes idempotent. */
const refunds: VersionedService = {
  name: 'refunds',
  change: 'addition',
  old: { version: '1.0.0', isIdempotent: false, hasAmount: false, centsPerUnit: 100, versions: undefined },
  new: { version: '1.1.0', isIdempotent: true, hasAmount: true, centsPerUnit: 100, versions: undefined },
  hasOtherIdempotentMethod: false,
  replicas: [0, 1],
  workMsMax: 20,
  maxInFlight: 100,
}
const broken: VersionedService = { ...refunds, change: 'break' }
const warning: VersionWarning = { process: a, service: refunds, kind: 'older-provider' }
const overpaid: Partial<VersionedCall> = { ranOn: ['old'], receivedCents: [10_000] }
const informed = { node: 'b', knewOtherVersion: true }
const uninformed = { node: 'b', knewOtherVersion: false }
const refused: Partial<VersionedCall> = { ranOn: [], receivedCents: [], answer: { outcome: 'no' } }

/** A correct call from `a` to `b`, which both have the new release, with the given changes. */
function call(fields: Partial<VersionedCall>, warnings: VersionWarning[] = []): RolloutHistory {
  const { ranOn = ['new'] } = fields
  const correct: VersionedCall = {
    id: 'x',
    kind: 'idempotent call',
    caller: a,
    service: refunds,
    style: 'plain call',
    routing: 'any version',
    release: 'new',
    ranOn,
    executors: ranOn.map(() => b),
    attempts: [informed],
    expectedCents: 500,
    receivedCents: [500],
    answer: { outcome: 'ok' },
    mustSucceed: false,
  }
  return { calls: [{ ...correct, ...fields }], warnings }
}

/** A wrong answer without a warning, and another call that has caused a warning. */
function warnedElsewhere(caller: ProcessRecord, service: VersionedService): RolloutHistory {
  const { calls, warnings } = call({ caller, service }, [{ ...warning, process: caller, service }])
  return { calls: [...calls, ...call(overpaid).calls], warnings }
}

describe('the checker of the rollout', () => {
  it.each<[string, RolloutHistory, string]>([
    ['a repeat after a non-idempotent run', call({ ranOn: ['old', 'new'] }), 'a provider calls'],
    ['a repeat on a non-idempotent instance', call({ ranOn: ['new', 'old'] }), 'a provider calls'],
    ['a repeated call by name', call({ routing: 'by name', ranOn: ['new', 'old'] }), 'a provider calls'],
    ["a repeat against the caller's contract", call({ kind: 'call', ranOn: ['new', 'new'] }), 'ran twice'],
    ["a wrong executed: 'no'", call({ answer: { outcome: 'no' } }), "executed: 'no'"],
    ["a wrong answer with 'compatible'", call({ routing: 'compatible node', receivedCents: [500, 5] }), 'compatible'],
    ["an older provider with 'compatible'", call({ routing: 'compatible contract', ranOn: ['old'] }), 'incompatible'],
    [
      "a newer major version with 'compatible'",
      call({ routing: 'compatible node', service: broken, release: 'old' }),
      'incompatible',
    ],
    ['a wrong answer without a warning', call(overpaid), 'without a warning'],
    [
      'a wrong answer to a retry that began after the caller had discovered the version',
      call({ ...overpaid, attempts: [uninformed, informed] }),
      'without a warning',
    ],
    ['a wrong answer from a local instance', call({ ...overpaid, executors: [a], attempts: [] }), 'without a warning'],
    ['a wrong answer with a warning on another node', warnedElsewhere(b, refunds), 'without a warning'],
    ['a wrong answer with a warning about another service', warnedElsewhere(a, { ...refunds }), 'without a warning'],
    ['a warning although the provider is newer', call({ release: 'old' }, [warning]), 'had a cause'],
    ["a warning with 'compatible'", call({ routing: 'compatible node' }, [warning]), 'had a cause'],
    ['a repeated warning', call(overpaid, [warning, warning]), 'only once'],
    ['a call that fails after the rollback', call({ ...refused, mustSucceed: true }), 'after the rollback'],
  ])('finds %s', (_name, history, rule) => {
    expect(checkRollout(history)).toEqual([expect.stringContaining(rule)])
  })

  it.each<[string, RolloutHistory]>([
    ['a repeat that all contracts allow', call({ ranOn: ['new', 'new'] })],
    ['a wrong answer from a provider that has just changed', call({ ...overpaid, attempts: [uninformed] })],
    ['a wrong answer with a warning', call(overpaid, [warning])],
    ['a wrong answer to a call by name, which has no version', call({ ...overpaid, routing: 'by name' })],
    ["a newer provider with 'compatible'", call({ routing: 'compatible node', release: 'old' })],
    ['a call that finds no compatible instance', call({ ...refused, routing: 'compatible node' })],
  ])('allows %s', (_name, history) => {
    expect(checkRollout(history)).toEqual([])
  })
})
