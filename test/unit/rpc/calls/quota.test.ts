/** How often a stub attempts a call that middleware rejects. The guide's advice on quotas depends on these counts. */
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { defineService, type Middleware, method, RpcError, type StubOptions } from '../../../../src/index.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'
import { rpcErrorOf } from '../../../support/rpc/rpc-fakes.ts'

const Search = defineService(
  'search',
  { version: '1.0.0', errors: { QUOTA_EXCEEDED: z.object({ perMinute: z.number() }) } },
  { find: method<[text: string], string[]>({ idempotent: true }) },
)
const listed = (): Error => Search.errors.QUOTA_EXCEEDED({ perMinute: 100 })
const refusal = (): Error => new RpcError('OVERLOADED', 'the quota is used up', { executed: 'no' })

it.each<[string, number, () => Error, StubOptions]>([
  ['a listed error', 1, listed, {}],
  ['a listed error despite retries: 3', 1, listed, { retries: 3 }],
  ['a refusal', 12, refusal, {}],
])('a call that two instances reject with %s has an attempt count of %i', async (_, expected, makeError, options) => {
  const net = createTestNetwork({ seed: 1 })
  onTestFinished(() => net.close())
  let attempts = 0
  const quota: Middleware = () => {
    attempts++
    throw makeError()
  }
  const web = await net.node({ name: 'web' })
  for (const name of ['a', 'b']) await (await net.node({ name })).provide(Search, { find: () => [] }, { use: [quota] })
  await net.settled()
  await net.run(rpcErrorOf(web.stub(Search, options).find('lamp')))
  expect(attempts).toBe(expected)
})
