/** Recognizing the errors that a contract declares. */
import { setImmediate } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { defineService, isRpcError, RpcError, type StandardSchemaV1 } from '../../../../src/index.ts'

const fail = (): never => {
  throw new Error('the database is away')
}
const later: StandardSchemaV1 = { '~standard': { version: 1, vendor: 'test', validate: async () => fail() } }

it.each([
  ['that answers later', later],
  ['of zod with a check that throws', z.unknown().refine(fail)],
])('a failing schema %s does not cause an unhandled error in the caller', async (_what, schema) => {
  const unhandled: unknown[] = []
  const note = (error: unknown): void => void unhandled.push(error)
  process.on('unhandledRejection', note)
  try {
    const Orders = defineService('orders', { version: '1.0.0', errors: { NO_ORDER: schema } }, {})
    const remote = { name: 'Error', message: 'no such order', code: 'NO_ORDER', data: { id: '7' } }
    const error = new RpcError('REMOTE', 'no such order', { executed: 'yes', remote })
    expect(isRpcError(error, Orders.errors.NO_ORDER)).toBe(true)
    await setImmediate()
    expect(unhandled).toEqual([])
  } finally {
    process.off('unhandledRejection', note)
  }
})
