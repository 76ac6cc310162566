/** The errors of a node that has left its cluster, and therefore knows only instances that may be gone. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import type { RpcError, ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

const EXPLANATION = "this node has left its cluster, so it learns of no new instances until it rejoins with 'join'"

let net: TestNetwork
let member: ShoalNode
let leaver: ShoalNode
let provider: ShoalNode
let unregister: () => Promise<unknown>

beforeEach(async () => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
  member = await net.node({ name: 'member' })
  leaver = await net.node({ name: 'leaver' })
  provider = await net.node({ name: 'provider' })
  const registration = await provider.provide('audit', {
    write: () => 'written',
    hang: () => net.sleep(60_000),
    fail: () => Promise.reject(new Error('the disk is full')),
  })
  unregister = () => registration.stop()
  await net.settled()
  await net.run(leaver.leave())
  await net.advance(5_000)
})
afterEach(() => net.close())

const errorOf = (call: Promise<unknown>): Promise<RpcError> => net.run(call.catch((error) => error)) as never
const explanationsIn = ({ message }: Error): number => message.split(EXPLANATION).length - 1

it.each([
  { change: 'has shut down', make: () => provider.shutdown() },
  { change: 'has removed the service', make: () => unregister() },
])('explains a call whose provider $change, with and without retries', async ({ make }) => {
  await net.run(make())
  for (const call of [() => leaver.callCb('audit', 'write', []), () => leaver.stub('audit')['write']?.()]) {
    const error = await errorOf(Promise.resolve(call()))
    expect(error).toMatchObject({ executed: 'no', service: 'audit', method: 'write' })
    expect([explanationsIn(error), error.stack?.includes(error.message)]).toEqual([1, true])
  }
})

it('explains a call that times out before it reaches the host of its provider', async () => {
  net.partition([leaver], [provider, member])
  const error = await errorOf(leaver.callCb('audit', 'write', [], { timeout: 200 }))
  expect([error.code, error.executed, explanationsIn(error)]).toEqual(['DEADLINE_EXCEEDED', 'no', 1])
})

it('explains a call of a service that has started after the leave', async () => {
  await member.provide('billing', { charge() {} })
  const error = await errorOf(leaver.callCb('billing', 'charge', []))
  expect([error.code, explanationsIn(error)]).toEqual(['NO_INSTANCES', 1])
})

it('explains a wait for a service that has started after the leave', async () => {
  await member.provide('billing', { charge() {} })
  expect(explanationsIn(await errorOf(leaver.waitForServices(['billing'], { timeout: 1_000 })))).toBe(1)
})

it('explains the result of a broadcast for a provider that has shut down', async () => {
  await net.run(provider.shutdown())
  const results = await net.run(leaver.callCbAll('audit', 'write', []))
  expect(results.map((result) => !result.ok && explanationsIn(result.error))).toEqual([1])
})

it.each(['fail', 'hang'])("does not blame the leave for a handler that has run ('%s')", async (method) => {
  expect(explanationsIn(await errorOf(leaver.callCb('audit', method, [], { timeout: 200 })))).toBe(0)
})

it('does not blame the leave once the node has rejoined', async () => {
  await net.run(leaver.join([member.address]))
  const error = await errorOf(leaver.callCb('billing', 'charge', []))
  expect([error.code, explanationsIn(error)]).toEqual(['NO_INSTANCES', 0])
})
