/** Calls with a `key`: every node routes a key to the same instance, as long as that instance responds. */
import { afterEach, beforeEach, expect, it } from 'vitest'
import { currentCall, defineService, method, RpcError, type ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

const KEY = 'customer-7'
let net: TestNetwork
let shops: ShoalNode[]
let callers: ShoalNode[]
/** The instance that owns the key, and the other instances. */
let owner: ShoalNode
let others: ShoalNode[]
/** Extra work that each instance does before it returns its name. */
let work: (shop: ShoalNode) => unknown

beforeEach(async () => {
  net = createTestNetwork({ seed: 3 })
  work = () => undefined
  shops = []
  for (const name of ['a', 'b', 'c']) {
    const shop = await net.node({ name })
    const add = async (): Promise<string> => {
      await work(shop)
      return name
    }
    await shop.provide('carts', { add }, { maxInFlight: 2, version: '1.0.0' })
    shops.push(shop)
  }
  callers = [await net.node({ name: 'web-1' }), await net.node({ name: 'web-2' })]
  for (const caller of callers) await caller.waitForServices(['carts'], { min: 3 })
  const name = await add(callers[0])
  owner = shops.find((shop) => shop.name === name) as ShoalNode
  others = shops.filter((shop) => shop !== owner)
})
afterEach(() => net.close())

const add = (from: ShoalNode | undefined, options = {}): Promise<unknown> =>
  (from as ShoalNode).callCb('carts', 'add', [], { key: KEY, ...options })
const outcome = (call: Promise<unknown>): Promise<unknown> => call.catch((error: RpcError) => error.code)

it('every node routes a key to the same instance, even a node that provides the service itself', async () => {
  for (const node of [...callers, ...shops]) expect(await add(node)).toBe(owner.name)
})

it('a contract that prefers the local instance does not move a key', async () => {
  const Carts = defineService('carts', { version: '1.0.0', localFirst: true }, { add: method<[], string>() })
  for (const node of shops) expect(await node.callCb(Carts, 'add', [], { key: KEY })).toBe(owner.name)
})

it('a burst waits for its own instance while others are idle, and excess calls do not spill over', async () => {
  let ran = 0
  work = () => {
    ran++
    return net.sleep(100)
  }
  const burst = callers.flatMap((caller) => Array.from({ length: 10 }, () => add(caller)))
  const elsewhere = others.map((shop) => (callers[0] as ShoalNode).callCb('carts', 'add', [], { nodes: [shop.name] }))
  await net.advance(110)
  expect(await Promise.all(elsewhere)).toEqual(others.map(({ name }) => name))
  await net.advance(3_000)
  expect(new Set(await Promise.all(burst))).toEqual(new Set([owner.name]))
  expect(ran).toBe(22)

  const late = Array.from({ length: 30 }, () => outcome(add(callers[0], { timeout: 500 })))
  await net.advance(1_000)
  const outcomes = await Promise.all(late)
  expect(outcomes.filter((each) => each === owner.name).length).toBeGreaterThanOrEqual(8)
  for (const { name } of others) expect(outcomes).not.toContain(name)
})

it('calls wait only for the instance of their own key', async () => {
  work = (shop) => (shop === owner ? net.sleep(5_000) : undefined)
  const stuck = Array.from({ length: 5 }, () => add(callers[0]))
  await net.advance(100)
  const keys = Array.from({ length: 30 }, (_, n) => `other-${n}`)
  const calls = keys.map((key) => add(callers[0], { key, timeout: 1_000 }).catch(() => owner.name))
  await net.advance(50)
  const settled = new Set<unknown>()
  for (const call of calls) void call.then((name) => settled.add(name))
  await net.advance(1)
  expect([...settled].sort()).toEqual(others.map(({ name }) => name))
  await net.advance(20_000)
  await Promise.all([...stuck, ...calls])
})

it('timeouts do not move a key to another instance', async () => {
  work = () => net.sleep(300)
  for (let n = 0; n < 8; n++) {
    const late = outcome(add(callers[0], { timeout: 100 }))
    await net.advance(400)
    expect(await late).toBe('DEADLINE_EXCEEDED')
  }
  work = () => undefined
  for (const caller of callers) expect(await add(caller)).toBe(owner.name)
})

it('a refused call fails over to the same second instance from every node, and the key does not move', async () => {
  work = (shop) => {
    if (shop === owner) throw new RpcError('UNAVAILABLE', 'the database is away', { executed: 'no' })
  }
  const seconds = new Set<unknown>()
  for (const caller of callers) for (let n = 0; n < 10; n++) seconds.add(await add(caller))
  expect(seconds.size).toBe(1)
  expect(seconds.has(owner.name)).toBe(false)
  work = () => undefined
  for (const caller of callers) expect(await add(caller)).toBe(owner.name)
})

it('a key moves while its instance is unresponsive, and returns when the instance recovers', async () => {
  net.partition([owner])
  await net.advance(5_000)
  const during = await net.run(Promise.all(callers.map((caller) => add(caller, { timeout: 5_000 }))))
  expect(during).not.toContain(owner.name)
  expect(new Set(during).size).toBe(1)
  net.heal()
  await net.until(() => callers.every((node) => node.getInstances('carts').length === 3), { timeout: 60_000 })
  await net.advance(5_000)
  for (const caller of callers) expect(await net.run(add(caller))).toBe(owner.name)
})

it('only the keys of an instance that leaves move to other instances', async () => {
  const keys = Array.from({ length: 60 }, (_, n) => `key-${n}`)
  const ownersOfKeys = async (): Promise<unknown[]> => Promise.all(keys.map((key) => add(callers[0], { key })))
  const before = await ownersOfKeys()
  await net.run(owner.leave())
  const after = await ownersOfKeys()
  for (const [n, name] of before.entries()) if (name !== owner.name) expect(after[n]).toBe(name)
  expect(after).not.toContain(owner.name)
})

it('a key function that uses currentCall fails its call with the remedy, and leaves other code unaffected', async () => {
  const key = (id: string) => `${currentCall()?.headers['tenant']}:${id}`
  const Carts = defineService('carts', { version: '1.0.0' }, { add: method<[id: string], string>({ key }) })
  const stub = (callers[0] as ShoalNode).stub(Carts)
  const error = await stub.add('a').catch((reason: unknown) => reason)
  expect(error).toMatchObject({
    code: 'INVALID_ARGUMENT',
    message: expect.stringContaining('from the arguments alone'),
  })
  expect(error).not.toBeInstanceOf(RpcError) // A gateway would blame its client for an RpcError with this code.
  expect(currentCall()).toBeUndefined()
  expect(await stub.$with({ key: KEY }).add('a')).toBe(owner.name)
})
