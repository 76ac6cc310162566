/** The parts of `postgresStore` that need no database. `test/databases` tests its SQL. */
import { expect, it, vi } from 'vitest'
import { postgresStore } from '../../../../src/keyed/index.js'

const pool = { query: async () => ({ rows: [] }) }

it.each<[object, string]>([
  [{ trackAttempt: true }, "Did you mean 'trackAttempts'?"],
  [{ trackAttempts: 'yes' }, 'trackAttempts must be true or false'],
  [{ batchLoads: 8 }, 'batchLoads must be true or false'],
])('postgresStore refuses the options %o', (options, message) => {
  expect(() => postgresStore(pool, 'lots', options)).toThrow(message)
})

it('postgresStore ignores the index that map passes as a third argument', () => {
  const tables = ['lots', 'bids']
  const schemas = tables.map(postgresStore.bind(null, pool)).map(({ schema }) => schema)
  expect(schemas).toEqual(tables.map((table) => postgresStore(pool, table).schema))
})

it('postgresStore ignores the key that mapValues passes as a third argument', () => {
  expect(postgresStore(pool, 'lots', 'trackAttempts' as never).schema).toBe(postgresStore(pool, 'lots').schema)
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
