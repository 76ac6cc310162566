/** The most important cases of `pool-failures.waiting.release.full.test.ts`, which is too slow for every run of the full suite. */
import { beforeEach, it } from 'vitest'
import { INITDB_MISSING } from '../support/docs/postgres-server.ts'
import { expectToSurvive } from './pool-scenario.ts'

beforeEach(({ skip }) => skip(INITDB_MISSING !== undefined, INITDB_MISSING))

it.each(['the general pool', 'the store'] as const)(
  '%s loses no acknowledged write after a statement of a transaction has outlasted every timeout',
  (subject) => expectToSurvive(subject, 'a statement that outlasts every timeout'),
)

it('the general pool does not crash its process if a backend is killed during a transaction', () =>
  expectToSurvive('the general pool', 'a killed backend'))
