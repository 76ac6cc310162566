/** The methods of `Rpc` that programs for earlier releases call. No test here opens a socket. */
import { expect, it, onTestFinished } from 'vitest'
import { type CallContext, currentCall, Load, Rpc } from '../../../src/rpc/index.js'

function newRpc(): Rpc {
  const self = { node: 'a', bootId: 'boot', address: '', local: true }
  const rpc = new Rpc({
    node: self.node,
    bootId: self.bootId,
    cluster: 'c',
    bind: { host: '127.0.0.1', port: 0 },
    directory: { candidates: () => [self] },
  })
  onTestFinished(() => rpc.close())
  return rpc
}

it('the former methods of Rpc provide, observe, drain and remove a service', async () => {
  const rpc = newRpc()
  let handleStart = (): void => {}
  const started = new Promise<void>((resolve) => (handleStart = resolve))
  const untilDrain = (): Promise<string> =>
    new Promise((resolve) => {
      currentCall()?.drainSignal.addEventListener('abort', () => resolve('drained'))
      handleStart()
    })
  rpc.provide('s', { methods: { untilDrain }, admission: () => 'running' })
  const answer = rpc.callCb('s', 'untilDrain', [])
  await started
  expect([rpc.running('s'), rpc.overdue('s'), rpc.latestCall]).toEqual([1, 0, 's.untilDrain'])
  rpc.setDraining(true, 's')
  await rpc.idle('s')
  expect(await answer).toBe('drained')
  expect(rpc.services.tallies.of('s').calls).toBe(1)
  expect([rpc.remove('s'), rpc.remove('s')]).toEqual([true, false])
})

it('Rpc.start accepts the arguments and the calling context as separate parameters', async () => {
  const rpc = newRpc()
  const seen = new Promise((resolve) => {
    const handler = (value: number): void => resolve([value, currentCall()?.headers])
    const startable = { service: 'm', method: 'started', handler, timeoutMs: 60_000, load: new Load() }
    rpc.expose('m', { cause: () => rpc.start(startable, [7], currentCall() as CallContext) })
  })
  expect(await rpc.call('m', 'cause', [], { nodes: ['a'], headers: { tenant: 't' } })).toBe(true)
  expect(await seen).toEqual([7, { tenant: 't' }])
})
