/** Events that the `authorize` hook of a group's members denies. Virtual time. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { DeadLetter, ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

type Options = NonNullable<Parameters<TestNetwork['node']>[0]>

let net: TestNetwork
let faults: string[]
let deadLetters: DeadLetter[]

beforeEach(() => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
  faults = []
  deadLetters = []
})
afterEach(() => net.close())

async function start(options: Options = {}): Promise<ShoalNode> {
  const node = await net.node(options)
  node.on('fault', ({ message }) => faults.push(message))
  node.onDeadLetter((letter) => deadLetters.push(letter))
  return node
}

describe('a group whose members deny an event', () => {
  let handled: unknown[]
  let banned: Set<string | undefined>
  let denials: number

  beforeEach(() => {
    handled = []
    banned = new Set(['banned'])
    denials = 0
  })

  function authorize({ headers }: { readonly headers: Readonly<Record<string, string>> }): boolean {
    const isAllowed = !banned.has(headers['tenant'])
    if (!isAllowed) denials++
    return isAllowed
  }

  async function startMember(options: Options = { authorize }): Promise<ShoalNode> {
    const node = await start(options)
    await net.run(node.subscribe('invoice', (tenant) => void handled.push(tenant), { group: 'billing', retries: 1 }))
    await net.settled()
    return node
  }

  /** Publishes one event for each tenant, and then lets `ms` pass. */
  async function publish(node: ShoalNode, tenants: readonly string[], ms = 2_000): Promise<void> {
    for (const tenant of tenants) {
      await net.run(node.publish('invoice', tenant, { headers: { tenant } }))
      await net.advance(5)
    }
    await net.advance(ms)
  }

  it('lets later events pass a denied event, which expires without using a retry', async () => {
    const publisher = await start()
    await startMember()
    await publish(publisher, ['banned', 'a', 'b'])
    expect(handled).toEqual(['a', 'b'])
    await net.advance(302_000)
    expect(deadLetters).toMatchObject([{ data: 'banned', reason: 'no-member', attempts: 0 }])
  })

  it('delivers an event that was set aside once the hook allows it', async () => {
    const publisher = await start()
    await startMember()
    await publish(publisher, ['banned', 'a'])
    banned.clear()
    await net.advance(1_100)
    expect(handled).toEqual(['a', 'banned'])
  })

  it('does not flood a hook that denies every event', async () => {
    const publisher = await start()
    await startMember()
    await publish(publisher, Array(100).fill('banned'), 5_000)
    expect(denials).toBeLessThan(50)
  })

  it('reports the number of denied events, and not the empty main queue', async () => {
    const publisher = await start()
    await startMember()
    await publish(publisher, ['banned'], 65_000)
    expect(faults).toEqual([expect.stringContaining("holds 1 'invoice' events for it; its members refuse")])
    expect(faults[0]).toContain('UNAUTHORIZED')
  })

  it('keeps a later event for the full time while an older denied event expires', async () => {
    const publisher = await start()
    const member = await startMember()
    await publish(publisher, ['banned'], 290_000)
    await net.run(member.shutdown())
    await publish(publisher, ['a'], 20_000)
    await startMember()
    await net.advance(2_000)
    expect(handled).toEqual(['a'])
  })

  it('keeps a denied event out of a hand-over, in which the other events are split by tenant', async () => {
    const publisher = await start()
    const member = await startMember()
    await publish(publisher, ['banned'])
    await publish(publisher, ['a'])
    await net.run(member.shutdown())
    // The adopter would accept the event that was set aside, but denies another one.
    await start({ authorize: ({ headers }) => headers['tenant'] !== 'foreign' })
    await net.settled()
    await publish(publisher, ['b', 'foreign', 'c'])
    await net.run(publisher.shutdown({ drain: 100 }))
    await startMember({})
    await net.advance(2_000)
    expect(handled.sort()).toEqual(['a', 'b', 'c'])
    expect(deadLetters.map(({ data }) => data)).toEqual(['banned', 'foreign'])
  })

  it('turns a denied event into a dead letter if the publisher leaves', async () => {
    const publisher = await start()
    await startMember()
    await publish(publisher, ['banned', 'a'])
    await start()
    await net.settled()
    await net.run(publisher.shutdown({ drain: 100 }))
    expect(deadLetters).toMatchObject([{ data: 'banned', reason: 'closed' }])
  })

  it('hands over no later event if the last delivery was denied', async () => {
    const publisher = await start()
    const member = await startMember()
    await publish(publisher, ['banned'])
    await net.run(member.shutdown())
    await start()
    await net.settled()
    await publish(publisher, ['a'])
    await net.run(publisher.shutdown({ drain: 100 }))
    expect(deadLetters.map(({ data }) => data)).toEqual(['banned', 'a'])
  })
})
