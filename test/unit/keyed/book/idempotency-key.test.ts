/** `updateOnce` behind the HTTP gateway, with the ID from the header `Idempotency-Key`. Virtual time. */
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../../../src/http/index.ts'
import { currentCall, defineService, method } from '../../../../src/index.ts'
import { keyedState, memoryStore } from '../../../../src/keyed/index.ts'
import { createTestNetwork } from '../../../../src/testing/index.ts'

const input = z.object({ amount: z.number() })
const Wallets = defineService(
  'wallets',
  { version: '1.0.0' },
  {
    deposit: method({ http: { route: 'POST /deposits', errors: { ID_REUSED: 422 } }, input, output: z.number() }),
  },
)

async function serve(isLocal: boolean, idOf: (key: string | undefined) => unknown) {
  const net = createTestNetwork({ latencyMs: 1 })
  onTestFinished(() => net.close())
  const logged = vi.fn()
  const logger = { debug() {}, info() {}, warn: logged, error: logged }
  const node = await net.node({ logger })
  const provider = isLocal ? node : await net.node({ logger })
  const wallets = keyedState<number>(provider, Wallets, { store: memoryStore() })
  const deposit = ({ amount }: { amount: number }): Promise<number> => {
    const id = idOf(currentCall()?.headers['idempotency-key']) as string
    return wallets.updateOnce('ann', { id, input: amount }, (sum = 0) => ({
      state: sum + amount,
      result: sum + amount,
    }))
  }
  await net.run(provider.provide(Wallets, { deposit }))
  await net.settled()
  const gateway = createGateway(node, [Wallets], {
    headers: (request) => ({ 'idempotency-key': request.headers.get('idempotency-key') }),
  })
  async function post(key: string | undefined, amount = 5): Promise<[number, unknown]> {
    const headers = { 'content-type': 'application/json', ...(key !== undefined && { 'idempotency-key': key }) }
    const request = new Request('http://localhost/deposits', {
      method: 'POST',
      headers,
      body: JSON.stringify({ amount }),
    })
    const response = await net.run(gateway.fetch(request))
    return [response.status, await response.json()]
  }
  return { post, logged }
}

describe.each([
  ['local', true],
  ['remote', false],
])('with a %s provider', (_name, isLocal) => {
  it('a repeat gets the first response, and another amount gets the status of ID_REUSED', async () => {
    const { post } = await serve(isLocal, (key) => `client:${key}`)
    expect([await post('a'), await post('b'), await post('a')].join(' ')).toBe('200,5 200,10 200,5')
    expect(await post('a', 6)).toMatchObject([422, { code: 'ID_REUSED' }])
  })

  it.each([
    ['as it is', (key?: string) => key],
    ['behind a prefix', (key?: string) => `client:${key}`],
  ])('a missing or empty key that is passed %s gets 400, and is neither applied nor logged', async (_how, idOf) => {
    const { post, logged } = await serve(isLocal, idOf)
    const refusal = [400, { code: 'INVALID_ARGUMENT', detail: 'the request needs an operation ID (idempotency key)' }]
    expect([await post(undefined), await post('')]).toMatchObject([refusal, refusal])
    expect(await post('a')).toEqual([200, 5])
    expect(logged.mock.calls).toEqual([])
  })

  it('an ID of the wrong type gets 500, because it is a bug of the handler', async () => {
    const { post } = await serve(isLocal, Number)
    expect(await post('7')).toMatchObject([500, { code: 'REMOTE' }])
  })
})
