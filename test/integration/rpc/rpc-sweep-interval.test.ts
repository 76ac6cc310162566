/** Tests how often a server sweeps its connections: rarely, unless it is waiting for something. */
import { afterEach, expect, it } from 'vitest'
import { type Clock, systemClock } from '../../../src/base/clock.ts'
import type { RpcServer } from '../../../src/rpc/channel/callee/server.ts'
import type { RpcLimits } from '../../../src/rpc/wire/limits.ts'
import { rpcErrorOf } from '../../support/rpc/rpc-fakes.ts'
import { RpcTestbed, request, ScriptedDispatcher } from '../../support/rpc/rpc-transport.ts'
import { newServer, transportOf } from '../../support/rpc/transport.ts'
import { until } from '../../support/until.ts'

const testbed = new RpcTestbed()
let server: RpcServer | undefined
afterEach(async () => {
  await testbed.close()
  await server?.close({ graceMs: 0 })
})

/** Starts a server that records the interval of each sweep timer that it sets. */
async function recordingServer(limits: Partial<RpcLimits> = {}) {
  const intervals: number[] = []
  const clock: Clock = {
    ...systemClock,
    setInterval: (callback, ms) => {
      intervals.push(ms)
      return systemClock.setInterval(callback, ms)
    },
  }
  const dispatcher = new ScriptedDispatcher()
  const identity = { cluster: 'test', node: 'callee', bootId: 'b' }
  server = newServer(transportOf(identity, limits, clock), { services: dispatcher })
  const { host, port } = await server.listen({ host: '127.0.0.1', port: 0 })
  return {
    paces: intervals,
    dispatcher,
    candidate: { node: 'callee', bootId: 'b', address: `${host}:${port}`, local: false },
  }
}

it('a server sweeps once a second while it waits for nothing, even if calls are running', async () => {
  const { paces: intervals, dispatcher, candidate } = await recordingServer()
  const { peers } = testbed.caller()

  await peers.attempt(candidate, request('echo'))
  await until('the server is idle', () => intervals.at(-1) === 1_000)
  const idleCount = intervals.length
  await peers.attempt(candidate, request('echo'))
  const controller = new AbortController()
  const held = rpcErrorOf(peers.attempt(candidate, request('hold', [], { signal: controller.signal })))
  await dispatcher.until(() => dispatcher.arrived.length === 3)
  controller.abort()
  await held
  await dispatcher.until(() => dispatcher.arrived.some(({ cancelled }) => cancelled.length > 0))
  expect(intervals.length).toBe(idleCount)
})

it('a server at its connection limit sweeps four times a second to find idle connections', async () => {
  const { paces: intervals, dispatcher, candidate } = await recordingServer({ incomingConnectionsMax: 1 })
  testbed
    .caller()
    .peers.attempt(candidate, request('hold'))
    .catch(() => {})
  await dispatcher.until(() => dispatcher.arrived.length === 1)
  await until('the server is idle', () => intervals.at(-1) === 1_000)
  intervals.length = 0
  await rpcErrorOf(testbed.caller().peers.attempt(candidate, request('echo')))
  expect(intervals[0]).toBe(250)
})
