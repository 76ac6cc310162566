/** Checked by `tsc --noEmit`: the errors that a contract declares, for handlers and callers. */
import { expectTypeOf } from 'vitest'
import { z } from 'zod'
import {
  type Contract,
  defineService,
  type ErrorCode,
  type Executed,
  isRpcError,
  isShoalError,
  method,
  type RpcError,
  type ShoalError,
} from '../../src/index.ts'

const Orders = defineService(
  'orders',
  { version: '1.0.0', errors: { NO_ORDER: z.object({ id: z.string() }), SOLD_OUT: z.number() } },
  { cancel: method<[id: string]>() },
)
expectTypeOf(Orders).toExtend<Contract>()
expectTypeOf(Orders.errors.NO_ORDER({ id: '7' }, 'no such order')).toEqualTypeOf<Error>()
// @ts-expect-error an id is a string
Orders.errors.NO_ORDER({ id: 7 })
// @ts-expect-error not in the contract
void Orders.errors.NO_USER

declare const error: unknown
if (isRpcError(error, Orders.errors.NO_ORDER)) expectTypeOf(error.remote.data).toEqualTypeOf<{ id: string }>()
if (isRpcError(error, Orders.errors.SOLD_OUT)) expectTypeOf(error.remote.data).toEqualTypeOf<number>()
if (isRpcError(error, 'REMOTE')) expectTypeOf(error).toEqualTypeOf<RpcError>()

// `isShoalError` narrows to the fields of the code.
if (isShoalError(error, 'WAIT_TIMEOUT')) expectTypeOf(error.missing).toEqualTypeOf<readonly string[]>()
if (isShoalError(error, 'DEADLINE_EXCEEDED')) expectTypeOf(error.executed).toEqualTypeOf<Executed>()
if (isShoalError(error, 'REMOTE')) expectTypeOf(error).toExtend<RpcError>()
if (isShoalError(error, 'UDP_BLOCKED')) expectTypeOf(error.peer).toEqualTypeOf<string | undefined>()
if (isShoalError(error, 'JOIN_FAILED')) expectTypeOf(error.peer).toEqualTypeOf<string | undefined>()
if (isShoalError(error, 'CLOSED')) expectTypeOf(error.executed).toEqualTypeOf<Executed | undefined>()
if (isShoalError(error, 'EVENT_LOST')) expectTypeOf(error.code).toEqualTypeOf<'EVENT_LOST'>()
if (isShoalError(error, 'TLS_EXPIRES')) {
  expectTypeOf<Extract<typeof error.reason, 'cert' | 'ca' | 'crl' | 'pause'>>().toEqualTypeOf<'cert' | 'ca' | 'crl'>()
  void (error.reason === 'a reason of a later version')
}
// @ts-expect-error only WAIT_TIMEOUT has this field
if (isShoalError(error, 'INVALID_OPTION')) void error.missing
// @ts-expect-error not a code
isShoalError(error, 'NO_ORDER')

declare const anyCode: ErrorCode
declare const optionalCode: ErrorCode | undefined
if (isShoalError(error)) expectTypeOf(error).toEqualTypeOf<ShoalError>()
if (isShoalError(error, anyCode)) expectTypeOf(error).toExtend<ShoalError>()
if (isShoalError(error, optionalCode)) expectTypeOf(error).toEqualTypeOf<ShoalError>()

// An error with another code keeps its type.
declare const known: ShoalError
if (!isShoalError(known, 'INVALID_OPTION')) expectTypeOf(known).toEqualTypeOf<ShoalError>()
