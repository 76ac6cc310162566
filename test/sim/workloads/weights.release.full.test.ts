/** The share of calls that a weighted instance gets, in virtual time. */
import { afterEach, describe, expect, test } from 'vitest'
import { createGateway } from '../../../src/http/index.ts'
import { defineService, method, type Registration, type ShoalNode, type StubOptions } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const Work = defineService('work', { version: '1.0.0' }, { run: method<[], null>({ http: 'GET /work' }) })
/** With this many calls, 2 percentage points are more than three standard deviations of a fair random choice. */
const CALLS = 2_400
/** The numbers of calls in flight. */
const LOADS = { idle: 1, busy: 60 }

interface Provider {
  readonly weight: number
  readonly zone?: string
}

let net: TestNetwork
let registrations: Registration[]
let counts: number[]
afterEach(() => net.close())

/** Starts a node for each provider, and returns a further node in the zone `near`, if zones are used. */
async function start(providers: readonly Provider[]): Promise<ShoalNode> {
  net = createTestNetwork({ latencyMs: 1 })
  registrations = []
  for (const [index, { weight, ...zone }] of providers.entries()) {
    const run = async (): Promise<null> => {
      counts[index] = (counts[index] ?? 0) + 1
      await net.sleep(5)
      return null
    }
    const node = await net.node(zone)
    registrations.push(await node.provide(Work, { run }, { weight }))
  }
  const caller = await net.node(providers[0]?.zone === undefined ? {} : { zone: 'near' })
  await net.settled()
  return caller
}

/** Returns providers of which the first has a tenth of the total weight. */
function withCanary(count: number): Provider[] {
  return Array.from({ length: count }, (_, index) => ({ weight: index === 0 ? (count - 1) / 9 : 1 }))
}

/** Returns the share of each provider in percent. */
async function shares(call: () => Promise<unknown>, inFlight: number, calls = CALLS): Promise<number[]> {
  counts = registrations.map(() => 0)
  let left = calls
  const work = async (): Promise<void> => {
    while (left-- > 0) await call()
  }
  await net.run(Promise.all(Array.from({ length: inFlight }, work)))
  return counts.map((count) => (100 * count) / calls)
}

async function expectTenth(call: () => Promise<unknown>): Promise<void> {
  for (const [load, inFlight] of Object.entries(LOADS)) {
    const [share] = await shares(call, inFlight)
    expect.soft(share, load).toBeGreaterThanOrEqual(8)
    expect.soft(share, load).toBeLessThanOrEqual(12)
  }
}

function stubCall(node: ShoalNode, options: StubOptions = {}): () => Promise<unknown> {
  const stub = node.stub(Work, options)
  return () => stub.run()
}

describe('an instance with a tenth of the total weight gets 8 to 12 % of the calls, idle and busy', () => {
  for (const policy of [undefined, 'random', 'round-robin', 'least-pending'] as const) {
    test.each([2, 3, 20])(`among %i instances, with the policy ${policy ?? 'unset'}`, async (count) => {
      await expectTenth(stubCall(await start(withCanary(count)), policy === undefined ? {} : { policy }))
    })
  }

  test('for calls by name', async () => {
    const caller = await start(withCanary(3))
    await expectTenth(() => caller.callCb('work', 'run', []))
  })

  test('behind the gateway', async () => {
    const gateway = createGateway(await start(withCanary(3)), [Work])
    await expectTenth(() => gateway.fetch(new Request('http://localhost/work')))
  })

  test.each([1e-300, 1.9e307])('if the weights are multiples of %d', async (unit) => {
    await expectTenth(stubCall(await start([{ weight: unit }, { weight: 9 * unit }])))
  })

  test('after its weight has changed from 1, and from 0', async () => {
    const call = stubCall(await start([{ weight: 1 }, { weight: 1 }]))
    for (const before of [1, 0]) {
      registrations[0]?.setWeight(before)
      await net.advance(500)
      expect((await shares(call, LOADS.busy, 600))[0]).toBeCloseTo(50 * before, -1)
      registrations[0]?.setWeight(1 / 9)
      await net.advance(500)
      await net.run(call())
      await net.advance(10_000) // An instance that had no calls may get a slow start.
      await expectTenth(call)
    }
  })

  test("within the caller's zone, whatever the weights in other zones are", async () => {
    const near = withCanary(3).map((provider) => ({ ...provider, zone: 'near' }))
    await expectTenth(stubCall(await start([...near, { weight: 100, zone: 'far' }])))
    expect(counts[3]).toBe(0)
  })

  test('on its own node with localFirst: false, and all of them with local-first', async () => {
    await start(withCanary(3))
    const own = net.nodes()[0] as ShoalNode
    await expectTenth(stubCall(own, { localFirst: false }))
    expect(await shares(stubCall(own), LOADS.busy, 300)).toEqual([100, 0, 0])
  })
})
