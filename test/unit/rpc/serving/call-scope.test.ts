/** `runInCall` enters a call with `enterWith`, and must behave like `AsyncLocalStorage.run`. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { expect, it } from 'vitest'
import { activeCall, runInCall } from '../../../../src/rpc/serving/current-call.ts'
import { servedCall } from '../../../support/rpc/rpc-fakes.ts'

const tenant = new AsyncLocalStorage<string>()
const context = (): string => `${tenant.getStore()} in ${activeCall()?.method}`
const inCall = <Result>(method: string, work: () => Result): Result => runInCall(servedCall({ method }), work)

it("a call keeps the application's context, and restores the outer call when it returns or throws", () => {
  const fail = (): never => {
    throw new Error(context())
  }
  tenant.run('alice', () => {
    inCall('outer', () => {
      expect([inCall('inner', context), context()]).toEqual(['alice in inner', 'alice in outer'])
      expect(() => inCall('failing', fail)).toThrow('alice in failing')
      expect(context()).toBe('alice in outer')
    })
    expect(context()).toBe('alice in undefined')
  })
})

it('a call applies to the callbacks that it starts, and to no others', async () => {
  const later = (): Promise<string> => new Promise((resolve) => setImmediate(() => resolve(context())))
  const seen = await Promise.all([inCall('first', later), inCall('second', later), later()])
  expect(seen).toEqual(['undefined in first', 'undefined in second', 'undefined in undefined'])
})
