/** Each use of a pool that the manual describes meets each failure of the database. */
import { beforeEach, describe, it } from 'vitest'
import { INITDB_MISSING } from '../support/docs/postgres-server.ts'
import { expectToSurvive, FAILURES, SUBJECTS } from './pool-scenario.ts'

beforeEach(({ skip }) => skip(INITDB_MISSING !== undefined, INITDB_MISSING))

describe.each(SUBJECTS)('%s', (subject) => {
  it.each(Object.keys(FAILURES))('loses no write and keeps working after %s', (failure) =>
    expectToSurvive(subject, failure),
  )
})
