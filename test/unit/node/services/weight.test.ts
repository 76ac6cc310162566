/** Declaring and changing the weight of an instance, and how other nodes see it. */
import { afterEach, describe, expect, test } from 'vitest'
import type { Instance, ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

let net: TestNetwork
afterEach(() => net.close())

const methods = { get: () => 'ok' }

async function start(): Promise<[provider: ShoalNode, observer: ShoalNode]> {
  net = createTestNetwork({ latencyMs: 1 })
  return [await net.node({ name: 'provider' }), await net.node({ name: 'observer' })]
}

describe('the weight of an instance', () => {
  test.each([
    [undefined, 1],
    [0, 0],
    [-0, 0],
    [0.1, 0.1],
    [Number.MAX_VALUE, Number.MAX_VALUE],
  ])('given as %s is %s on every node, and does not appear in meta', async (given, weight) => {
    const [provider] = await start()
    await provider.provide('users', methods, { meta: { a: 1 }, ...(given === undefined ? {} : { weight: given }) })
    await net.node({ name: 'joined-later' })
    await net.settled()
    const seen = net.nodes().flatMap((node) => node.getInstances('users').map(({ weight, meta }) => [weight, meta]))
    expect(seen).toEqual(Array(3).fill([weight, { a: 1 }]))
  })

  test('changes on other nodes within 500 ms, with one update event and a new hash', async () => {
    const [provider, observer] = await start()
    const registration = await provider.provide('users', methods)
    await net.settled()
    const [before] = observer.getInstances('users')
    const events: unknown[] = []
    observer.on('service', ({ type, instance }) => events.push([type, instance.weight]))
    registration.setWeight(0.25)
    expect(provider.getInstances('users')[0]?.weight).toBe(0.25)
    await net.advance(500)
    expect(observer.getInstances('users')[0]?.hash).not.toBe(before?.hash)
    registration.setWeight(0.25)
    await net.advance(500)
    expect(events).toEqual([['update', 0.25]])
    registration.setWeight(1)
    await net.advance(500)
    expect(observer.getInstances('users')).toEqual([before])
  })

  test('stays through setMeta, pause and resume, and is known before large metadata arrives', async () => {
    const [provider, observer] = await start()
    const registration = await provider.provide('users', methods, { weight: 3 })
    await net.settled()
    const events: unknown[] = []
    observer.on('service', ({ instance }) => events.push([instance.weight, instance.metaPending]))
    registration.setMeta({ text: 'x'.repeat(5_000) })
    await net.advance(2_000)
    expect(events).toEqual([
      [3, true],
      [3, false],
    ])
    await net.run(registration.pause())
    registration.setWeight(4)
    await net.run(registration.resume())
    await net.advance(2_000)
    expect(observer.getInstances('users')).toMatchObject([{ weight: 4, meta: { text: 'x'.repeat(5_000) } }])
  })

  test('is passed to the where filter', async () => {
    const [provider, observer] = await start()
    await provider.provide('users', { get: () => 'canary' }, { weight: 0.1 })
    await observer.provide('users', { get: () => 'stable' })
    await net.settled()
    const where = (instance: object): boolean => (instance as Instance).weight < 1
    expect(await net.run(observer.callCb('users', 'get', [], { where }))).toBe('canary')
  })

  test.each([-1, Number.NaN, Number.POSITIVE_INFINITY, '2', null, 2n])('is rejected if it is %s', async (bad) => {
    const [provider] = await start()
    const error = { code: 'INVALID_ARGUMENT', message: expect.stringMatching(/weight must be a finite number.*got/) }
    await expect(provider.provide('users', methods, { weight: bad as number })).rejects.toMatchObject(error)
    const registration = await provider.provide('users', methods, { weight: 2 })
    expect(() => registration.setWeight(bad as number)).toThrow(expect.objectContaining(error))
    expect(provider.getInstances('users')[0]?.weight).toBe(2)
  })

  test('cannot be set to undefined, through meta, or after stop', async () => {
    const [provider] = await start()
    const registration = await provider.provide('users', methods)
    expect(() => registration.setWeight(undefined as never)).toThrow(/weight must be/)
    expect(() => registration.setMeta({ 'shoal.weight': 0 })).toThrow(/reserved key 'shoal.weight'/)
    await net.run(registration.stop())
    expect(() => registration.setWeight(2)).toThrow(expect.objectContaining({ code: 'CLOSED' }))
  })
})
