/** The provider reduces the data of a typed error to the fields of its schema. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { defineService, isRpcError, method, type RpcError, stream } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

const errors = {
  LOCKED: z.object({ id: z.string(), since: z.date() }),
  SLOW: z.object({ id: z.string().refine(async () => true) }),
  NO_DATA: z.void(),
}
const Users = defineService('users', { version: '1.0.0', errors }, { get: method(), list: stream() })
const LISTED = { id: '7', since: new Date(0) }
const ROW = { ...LISTED, passwordHash: 'secret' }

let net: TestNetwork
let faults: Error[]
beforeEach(() => {
  net = createTestNetwork({ latencyMs: 1 })
  faults = []
})
afterEach(() => net.close())

/** Returns the errors of a call and of a stream, for a local and a remote caller. */
async function failuresOf(thrown: () => unknown): Promise<RpcError[]> {
  const [provider, other] = [await net.node(), await net.node()]
  provider.on('fault', (fault) => faults.push(fault))
  const get = () => Promise.reject(thrown())
  async function* list() {
    yield 1
    await get()
  }
  await net.run(provider.provide(Users, { get, list }))
  await net.settled()
  const readAll = async (items: AsyncIterable<unknown>) => {
    for await (const _item of items);
  }
  const calls = [provider, other].flatMap((node) => [node.stub(Users).get(), readAll(node.stub(Users).list())])
  return (await net.run(Promise.all(calls.map((call) => call.catch((error) => error))))) as RpcError[]
}

const dataOf = (failures: RpcError[]) => failures.map(({ remote }) => remote?.data)
const everywhere = (data: unknown) => Array(4).fill(data)
const withCode = (code: string, data: unknown) => Object.assign(new Error('locked'), { code, data })

describe('the data of errors', () => {
  it.each([
    ['that the contract created', () => Users.errors.LOCKED(ROW)],
    ['with a listed code and matching data', () => withCode('LOCKED', ROW)],
  ])('an error %s carries only the fields of its schema', async (_name, thrown) => {
    const failures = await failuresOf(thrown)
    expect(dataOf(failures)).toEqual(everywhere(LISTED))
    expect(failures.map((error) => isRpcError(error, Users.errors.LOCKED))).toEqual(everywhere(true))
    expect(faults).toEqual([])
  })

  it('an asynchronous schema filters the data', async () => {
    expect(dataOf(await failuresOf(() => Users.errors.SLOW(ROW)))).toEqual(everywhere({ id: '7' }))
  })

  it('data that the schema refuses becomes null, and is reported once for each method', async () => {
    const failures = await failuresOf(() => Users.errors.LOCKED({ ...ROW, id: 7 as never }))
    expect(failures).toMatchObject(everywhere({ remote: { code: 'LOCKED', data: null } }))
    const fault = { code: 'NOT_SENDABLE', message: expect.stringContaining('correct the data or the schema') }
    expect(faults).toMatchObject([fault, fault])
  })

  it.each([
    ['a typed error without data', () => Users.errors.NO_DATA(), undefined],
    ['an error with an unlisted code', () => withCode('OTHER', ROW), ROW],
    [
      'an unrelated error that only has a listed code',
      () => withCode('LOCKED', { table: 'users' }),
      { table: 'users' },
    ],
  ])('%s is unchanged', async (_name, thrown, data) => {
    expect(dataOf(await failuresOf(thrown))).toEqual(everywhere(data))
    expect(faults).toEqual([])
  })
})
