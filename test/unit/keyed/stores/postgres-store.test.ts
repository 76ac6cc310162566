/** The parts of `postgresStore` that need no database. `test/databases` tests its SQL. */
import { expect, it, vi } from 'vitest'
import { postgresStore } from '../../../../src/keyed/index.ts'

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

it('postgresStore names the environment variable as the cause of a missing URL', () => {
  const url: string | undefined = process.env['SHOAL_TEST_UNSET_URL']
  expect(() => postgresStore(url, 'lots')).toThrow(/must be a postgres:\/\/ URL.*got undefined.*variable is set/)
})

it.each([
  ['', 'lots', 'must begin with postgres://'],
  ['mysql://shop:secret@127.0.0.1/shop', 'lots', 'must begin with postgres://'],
  ['postgres://shop:secret@127.0.0.1/shop?schema=shop', 'lots', "put the schema into the table's name"],
  ['lots', 'postgres://shop:secret@127.0.0.1/shop', 'table must be'],
])('postgresStore refuses the arguments %o and %o, and hides the password', (url, table, message) => {
  expect(() => postgresStore(url, table)).toThrow(message)
  expect(() => postgresStore(url, table)).not.toThrow('secret')
})

it("postgresStore accepts Prisma's parameter schema if the table names its schema", () => {
  expect(postgresStore('postgres://shop@127.0.0.1/shop?schema=shop', 'shop.lots').schema).toContain('"shop"."lots"')
})
