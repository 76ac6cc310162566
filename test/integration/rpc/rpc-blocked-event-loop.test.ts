import { afterEach, describe, expect, it } from 'vitest'
import { RpcTestbed, request } from '../../support/rpc/rpc-transport.ts'

const testbed = new RpcTestbed()
afterEach(() => testbed.close())

/** Blocks the event loop for longer than the timeouts under test, without using the processor. */
function blockEventLoop(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
}

describe('a process whose event loop is blocked', () => {
  it('does not time out a connection that it was opening or accepting', async () => {
    const callee = await testbed.callee({ helloMs: 2_000 })
    const { peers } = testbed.caller({ connectMs: 2_000 })
    const call = peers.attempt(callee.candidate, request('echo', ['late']))
    blockEventLoop(2_500)
    expect(await call).toEqual(['late'])
    expect(callee.server.stats().drops).toEqual({})
  })

  it('does not close a connection whose pong it has not read yet', async () => {
    const callee = await testbed.callee()
    const { peers } = testbed.caller({ pingMs: 50, probeMs: 2_000, silenceMs: 2_000 })
    await peers.attempt(callee.candidate, request('echo'))
    const held = peers.attempt(callee.candidate, request('hold'))
    await callee.dispatcher.until(() => callee.dispatcher.arrived.length === 2)
    peers.probe('callee')
    blockEventLoop(2_500)
    // The overdue sweep runs while this call is under way.
    await peers.attempt(callee.candidate, request('echoLater'))
    callee.dispatcher.arrived[1]?.settle({ ok: true, value: 'there' })
    expect(await held).toBe('there')
    expect(callee.server.stats().connections).toHaveLength(1)
  })
})
