/** Which payloads of an `RpcException` refuse a call. */
import { expect, it } from 'vitest'
import { RpcError as InternalRpcError } from '../../../src/base/errors.ts'
import { toProviderError } from '../../../src/nestjs/nest-failure.ts'
import { tryRefusal } from '../../../src/rpc/serving/handler-errors.ts'

it('a plain object that the handler wrote refuses the call', () => {
  const payload = { code: 'OVERLOADED', executed: 'no', message: 'too many requests' }
  expect(tryRefusal(toProviderError(payload))).toEqual({ code: 'UNAVAILABLE', why: 'too many requests' })
})

const fromPublish = new InternalRpcError('OVERLOADED', 'too many events are held', { executed: 'no' })

it.each([
  ['itself', fromPublish],
  ['spread into an object', { ...fromPublish }],
  ['reworded', { code: fromPublish.code, executed: fromPublish.executed, message: 'no receipt', cause: fromPublish }],
  ['converted to JSON', JSON.parse(JSON.stringify(fromPublish))],
])('an error that shoal created does not refuse the call, when the payload is the error %s', (_form, payload) => {
  expect(tryRefusal(toProviderError(payload))).toBeUndefined()
})
