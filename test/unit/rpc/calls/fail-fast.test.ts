/** The option `failFastAfter`, which ends the wait for a service that has been absent for some time. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { Client, ShoalNode, StubOptions } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

let net: TestNetwork
let provider: ShoalNode

beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  provider = await net.node({ name: 'provider' })
})
afterEach(() => net.close())

const provide = () => provider.provide('payments', { charge: () => 'charged' }, { version: '1.0.0' })

/** Returns the result or the error code of a call, and its duration in whole seconds. */
async function charge(caller: Pick<Client, 'stub'>, options: StubOptions = {}): Promise<[string, number]> {
  const startedAt = net.now()
  const answer = caller.stub<{ charge(): string }>('payments', options).charge()
  const outcome = await net.run(answer.catch(({ code }) => code))
  return [outcome, Math.round((net.now() - startedAt) / 1_000)]
}

describe.each(['node', 'client'] as const)('a %s', (kind) => {
  it('waits for the rest of failFastAfter, then fails at once, and recovers when the service returns', async () => {
    const registration = await provide()
    const caller = await net[kind]({ failFastAfter: 5_000 })
    await net.advance(6_000)
    await net.run(registration.stop())
    expect(await charge(caller)).toEqual(['NO_INSTANCES', 5])
    expect(await charge(caller)).toEqual(['NO_INSTANCES', 0])
    await provide()
    await net.settled()
    expect(await charge(caller)).toEqual(['charged', 0])
  })

  it('bridges each gap that is shorter than failFastAfter', async () => {
    let registration = await provide()
    const caller = await net[kind]({ failFastAfter: 3_000 })
    for (let gap = 0; gap < 3; gap++) {
      await net.advance(2_000)
      await net.run(registration.stop())
      const restarted = net.sleep(2_000).then(provide)
      expect(await charge(caller)).toEqual(['charged', 2])
      registration = await restarted
    }
  })

  it('waits until its retries end without the option', async () => {
    const caller = await net[kind]()
    await net.advance(60_000)
    expect(await charge(caller)).toEqual(['NO_INSTANCES', 12])
  })

  it('lets a call override its option', async () => {
    const caller = await net[kind]({ failFastAfter: 5_000 })
    expect(await charge(caller, { failFastAfter: 2_000 })).toEqual(['NO_INSTANCES', 2])
    expect(await charge(caller, { failFastAfter: Number.POSITIVE_INFINITY })).toEqual(['NO_INSTANCES', 12])
  })

  it('keeps waiting if only a filter excludes the running instances', async () => {
    await provide()
    const caller = await net[kind]({ failFastAfter: 0 })
    expect(await charge(caller, { version: '^2' })).toEqual(['NO_INSTANCES', 12])
  })

  it('rejects a negative value', async () => {
    await expect(net[kind]({ failFastAfter: -1 })).rejects.toThrow(/failFastAfter must be .*got -1/)
  })
})

it('a node fails its first call at once if the service has been absent for long enough', async () => {
  const caller = await net.node({ failFastAfter: 3_000 })
  await net.advance(3_000)
  expect(await charge(caller)).toEqual(['NO_INSTANCES', 0])
})

it('a client does not count the time in which it was idle as an absence', async () => {
  const client = await net.client({ failFastAfter: 3_000 })
  const registration = await provide()
  await net.advance(60_000)
  await net.run(registration.stop())
  void net.sleep(2_000).then(provide)
  expect(await charge(client)).toEqual(['charged', 2])
})

it('callCb takes failFastAfter among its retry options', async () => {
  const startedAt = net.now()
  const answer = provider.callCb('payments', 'charge', [], { retry: { failFastAfter: 0 } })
  await expect(net.run(answer)).rejects.toMatchObject({ code: 'NO_INSTANCES', executed: 'no' })
  expect(net.now()).toBe(startedAt)
})
