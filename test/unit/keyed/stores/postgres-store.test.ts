/** The parts of `postgresStore` that need no database. `test/databases` tests its SQL. */
import { expect, it, vi } from 'vitest'
import { postgresStore } from '../../../../src/keyed/index.js'

const pool = { query: async () => ({ rows: [] }) }

it.each<[unknown, string]>([
  [1, 'must be an object'],
  ['trackAttempts', 'must be an object'],
  [{ trackAttempt: true }, "Did you mean 'trackAttempts'?"],
  [{ trackAttempts: 'yes' }, 'trackAttempts must be true or false'],
  [{ batchLoads: 8 }, 'batchLoads must be true or false'],
])('postgresStore refuses the options %o', (options, message) => {
  expect(() => postgresStore(pool, 'lots', options as never)).toThrow(message)
})

it.each([
  ['a serialization failure 50 times', '40001', 50],
  ['any other error once', '08006', 1],
])('postgresStore tries a save with %s, and then reports that error', async (_, code, tries) => {
  const error = Object.assign(new Error('failed'), { code })
  const query = vi.fn(() => Promise.reject(error))
  const row = { json: '1', version: 1, shape: 0, dueAt: null, alarms: null }
  await expect(postgresStore({ query }, 'lots').save('lamp', row, undefined)).rejects.toBe(error)
  expect(query).toHaveBeenCalledTimes(tries)
})
