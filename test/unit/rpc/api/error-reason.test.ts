/** The machine-readable `reason` of errors: where it is set, and that it reaches the caller. */
import { afterEach, describe, expect, it } from 'vitest'
import { type AuthorizeVerdict, RpcError, ShoalError } from '../../../../src/index.ts'
import { AttemptHistory } from '../../../../src/rpc/calls/retry-rule.ts'
import { RemoteAttempt } from '../../../../src/rpc/channel/caller/attempt.ts'
import { PlainCodec } from '../../../../src/rpc/codec/codec.ts'
import {
  detailsFromPayload,
  detailsToPayload,
  refusalFromPayload,
  remoteFailureFromPayload,
} from '../../../../src/rpc/codec/remote-payload.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { rpcErrorOf } from '../../../support/rpc/rpc-fakes.ts'

describe.each(['local', 'remote'])('a %s call that authorize refuses', (where) => {
  let net: TestNetwork
  afterEach(() => net.close())

  async function refusal(verdict: AuthorizeVerdict): Promise<RpcError> {
    net = createTestNetwork({ seed: 1 })
    const provider = await net.node({ name: 'provider', authorize: () => verdict })
    const caller = where === 'local' ? provider : await net.node({ name: 'web' })
    await provider.provide('users', { get: () => 1 })
    await net.settled()
    return rpcErrorOf(caller.remote('users', 'get', []))
  }

  it('has the returned string as its reason, and has the phrase that HTTP gateways look for', async () => {
    const error = await refusal('401 expired')
    expect(error).toMatchObject({ code: 'UNAUTHORIZED', reason: '401 expired' })
    expect(error.message).toContain(` to '${where === 'local' ? 'provider' : 'web'}': 401`)
  })

  it('has no reason property if authorize returned false', async () => {
    expect(await refusal(false)).not.toHaveProperty('reason')
  })

  it('has a reason of at most 256 characters', async () => {
    expect((await refusal('x'.repeat(5_000))).reason).toBe('x'.repeat(256))
  })
})

it('a ShoalError has a reason property only if a reason was given', () => {
  expect(new ShoalError('CLOSED', 'closed', { reason: 'signal' }).reason).toBe('signal')
  expect(new ShoalError('CLOSED', 'closed')).not.toHaveProperty('reason')
})

it('a call that failed on several instances has the reason that its last attempt was refused with', async () => {
  const owner = { begun() {}, settled() {}, runBatched: (end: () => void) => end() }
  const attempt = new RemoteAttempt({ node: 'b', bootId: '' }, {} as never, owner)
  const answer = new Promise((resolve, reject) => attempt.setResolvers(resolve, reject))
  attempt.refuse('UNREACHABLE', 'no', 'the handshake failed', 'last')
  const history = new AttemptHistory({ service: 'users', method: 'get' })
  history.addAttempt('a', new RpcError('UNAUTHORIZED', 'not allowed', { executed: 'no', reason: 'first' }))
  const last = await rpcErrorOf(answer)
  history.addAttempt('b', last)
  expect(history.finalError(last).reason).toBe('last')
})

describe('the payload with the details of an error', () => {
  const codec = new PlainCodec()

  it('is ignored by the decoders of other error payloads', () => {
    const details = { limit: 'method', reason: 'busy' } as const
    const payload = Uint8Array.from(detailsToPayload(codec, details, 1_000))
    expect(remoteFailureFromPayload(codec, payload)).toBeUndefined()
    expect(refusalFromPayload(codec, payload)).toBeUndefined()
    expect(detailsFromPayload(codec, 'OVERLOADED', payload)).toEqual(details)
  })

  it.each([[null], ['method'], [[1]], [{ limit: 'other', reason: 7 }]])('yields no details if it is %j', (value) => {
    expect(detailsFromPayload(codec, 'OVERLOADED', Uint8Array.from(codec.encode(value, 'error')))).toEqual({})
  })
})
