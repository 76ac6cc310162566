/** The fields to which `isShoalError(error, code)` narrows exist on the errors that a node creates. */
import assert from 'node:assert/strict'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { isShoalError, RpcError, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

let net: TestNetwork
let web: ShoalNode

beforeEach(async () => {
  net = createTestNetwork({ seed: 1 })
  web = await net.node({ name: 'web' })
})
afterEach(() => net.close())

const caught = (error: unknown): unknown => error

it('WAIT_TIMEOUT of waitForServices lists the missing services', async () => {
  const error = await net.run(web.waitForServices(['users'], { timeout: 100 })).catch(caught)
  assert(isShoalError(error, 'WAIT_TIMEOUT'))
  expect(error.missing).toEqual(['users'])
})

it.each<[string, () => Promise<unknown>]>([
  ['until', () => net.until(() => false, { timeout: 100 })],
  ['run', () => net.run(new Promise(() => {}), { timeout: 100 })],
])('WAIT_TIMEOUT of net.%s has an empty list of missing services', async (_, wait) => {
  const error = await wait().catch(caught)
  assert(isShoalError(error, 'WAIT_TIMEOUT'))
  expect(error.missing).toEqual([])
})

it.each([
  ['NO_INSTANCES', 'nobody', 'get', 'no', 0],
  ['NO_METHOD', 'users', 'other', 'no', 1],
  ['REMOTE', 'users', 'fail', 'yes', 1],
  ['DEADLINE_EXCEEDED', 'users', 'wait', 'maybe', 1],
] as const)('%s has the fields of a failed call', async (code, service, method, executed, attempts) => {
  const provider = await net.node()
  await provider.provide('users', { fail: () => Promise.reject(new Error('no')), wait: () => net.sleep(1_000) })
  await net.settled()
  const error = await net.run(web.callCb(service, method, [], { timeout: 500 })).catch(caught)
  assert(isShoalError(error, code))
  expect([error.service, error.method, error.executed]).toEqual([service, method, executed])
  expect(error.attempts).toHaveLength(attempts)
})

it('CLOSED has the field executed only if a call failed', async () => {
  await web.close()
  const ofCall = await web.callCb('users', 'get', []).catch(caught)
  const ofProvide = await web.provide('users', {}).catch(caught)
  assert(isShoalError(ofCall, 'CLOSED') && isShoalError(ofProvide, 'CLOSED'))
  expect([ofCall.executed, ofProvide.executed]).toEqual(['no', undefined])
})

it('MEMBER_REFUSED names the member and its address', async () => {
  const strict = await net.node({ admitMember: ({ name }) => name !== 'late' || 'not wanted' })
  const faults: Error[] = []
  strict.on('fault', (fault) => faults.push(fault))
  await net.node({ name: 'late' })
  const refused = () => faults.find((fault) => isShoalError(fault, 'MEMBER_REFUSED'))
  await net.until(() => refused() !== undefined)
  expect([refused()?.member, refused()?.peer]).toEqual(['late', expect.stringMatching(/:\d+$/)])
})

it('RpcError says that its third argument is missing', () => {
  // @ts-expect-error A JavaScript program can omit the argument.
  expect(() => new RpcError('UNAVAILABLE', 'still loading')).toThrow(/third argument.*\{ executed: 'no' \}/)
})
