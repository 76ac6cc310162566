/** The warning about events that do not fit the contract of a subscriber, in virtual time. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { type ContractEvent, defineService, event, type ShoalError, type ShoalNode } from '../../../src/index.js'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.js'

let net: TestNetwork
let shop: ShoalNode
let ledger: ShoalNode
let faults: ShoalError[]
let received: unknown[]

beforeEach(async () => {
  net = createTestNetwork({ latencyMs: 1 })
  faults = []
  received = []
  shop = await net.node({ name: 'shop' })
  ledger = await net.node({ name: 'ledger' })
  ledger.on('fault', (fault) => faults.push(fault as ShoalError))
})
afterEach(() => net.close())

function paid(version: string, input?: z.ZodType, groups?: string[]): ContractEvent {
  const definition = input === undefined ? event<unknown>({ groups }) : event({ input, groups })
  return defineService('payments', { version }, { paid: definition }).events.paid
}

async function subscribe(own: ContractEvent, retries = 0): Promise<void> {
  await net.run(ledger.subscribe(own, (data) => void received.push(data), { group: 'ledger', retries }))
  await net.settled()
}

async function publish(ref: ContractEvent | string, data: unknown, count = 3): Promise<void> {
  await net.run(Promise.all(Array.from({ length: count }, () => shop.publish(ref as ContractEvent, data))))
  await net.advance(1_000)
}

const reasons = (): unknown[] => faults.map(({ reason }) => reason)
const Amount = z.object({ amount: z.number() })
const Cents = z.object({ cents: z.number() })
const numeric = z.string().transform(Number)

describe('a subscriber with a contract', () => {
  it.each([
    ['1.0.0', '2.0.0', ['event-version']],
    ['2.0.0', '1.9.0', ['event-version']],
    ['0.1.0', '0.2.0', ['event-version']],
    ['0.1.0', '0.1.5', []],
    ['1.0.0', '1.4.0', []],
  ])('of version %s receives events of version %s with the warnings %j', async (own, other, expected) => {
    await subscribe(paid(own))
    await publish(paid(other), 5)
    expect(reasons()).toEqual(expected)
    expect(received).toEqual([5, 5, 5])
  })

  it.each([
    ['in the same version', Amount, paid('1.0.0', Cents)],
    ['by a publisher without a schema', Amount, paid('1.1.0')],
    ['by a publisher without a contract', Amount, 'payments.paid'],
    ['beside a transformed field', Amount.extend({ fee: numeric }), paid('1.1.0', Cents.extend({ fee: numeric }))],
    [
      'in an async schema',
      Amount.refine(async () => true),
      paid(
        '1.1.0',
        Cents.loose().refine(async () => true),
      ),
    ],
  ])('warns once about a field that was renamed %s', async (_name, own, other) => {
    await subscribe(paid('1.0.0', own), 2)
    await publish(other, { cents: 500, fee: '1' })
    expect(faults).toMatchObject([{ code: 'CONTRACT_MISMATCH', reason: 'event-data' }])
    expect(faults[0]?.message).toMatch(/'payments.paid' from node 'shop'.*data\.amount/)
    expect(received).toHaveLength(3)
  })

  it.each<[string, z.ZodType, () => unknown, unknown]>([
    ['changes the type of many items', z.array(numeric), () => Array(300).fill('1'), Array(300).fill(1)],
    ['renames a field', Amount.transform(({ amount }) => ({ cents: amount })), () => ({ amount: 5 }), { cents: 5 }],
    [
      'leaves its own range',
      z
        .number()
        .max(9)
        .transform((euros) => euros * 100),
      () => 5,
      500,
    ],
    ['transforms asynchronously', z.string().transform(async (text) => text.length), () => 'ab', 2],
    ['throws on its own output', z.any().transform((text) => text.trim().length), () => 'ab', 2],
    ['modifies its input', z.any().refine((list) => list.push(1)), () => [], [1]],
  ])('does not warn or change the data if the schema %s', async (_name, schema, given, expected) => {
    await subscribe(paid('1.0.0', schema))
    await publish(paid('1.1.0', schema), given(), 1)
    expect(faults).toEqual([])
    expect(received).toEqual([expected])
  })

  it('does not warn about an added field, even if its schema is strict', async () => {
    await subscribe(paid('1.0.0', Amount.strict()))
    await publish(paid('1.1.0', Amount.extend({ note: z.string() })), { amount: 5, note: 'new' })
    expect(faults).toEqual([])
  })

  it.each([
    ['throws', (): boolean => JSON.parse('')],
    ['never finishes', () => new Promise<boolean>(() => {})],
  ])('receives events although its schema %s', async (_name, refine) => {
    await subscribe(paid('1.0.0', z.number().refine(refine)))
    await publish(paid('1.0.0'), 5)
    expect(faults).toEqual([])
    expect(received).toEqual([5, 5, 5])
  })

  it('validates only a sample of a burst, and still finds a mismatch that starts later', async () => {
    let runs = 0
    await subscribe(
      paid(
        '1.0.0',
        Amount.refine(() => ++runs),
      ),
    )
    await publish('payments.paid', { amount: 5 }, 500)
    expect(runs).toBeLessThan(110)
    await publish('payments.paid', { cents: 5 })
    expect(reasons()).toEqual(['event-data'])
  })

  it('warns about events that another node has adopted', async () => {
    await net.settled()
    await publish(paid('2.0.0', Cents, ['ledger']), { cents: 5 })
    await publish(paid('1.1.0', Cents, ['ledger']), { cents: 5 })
    await net.run(shop.shutdown())
    await subscribe(paid('1.0.0', Amount))
    await net.advance(3_000)
    expect(reasons().sort()).toEqual(['event-data', 'event-version'])
  })

  it('receives events with malformed stamps', async () => {
    await subscribe(paid('1.0.0', Amount))
    for (const stamp of [7, [], [{}, 3], ['2'.repeat(600)]])
      await net.run(shop.callCb('shoal.events', 'deliver', ['payments.paid', 5, ['ledger'], 'id', null, stamp]))
    expect(faults).toEqual([])
    expect(received).toHaveLength(4)
  })
})
