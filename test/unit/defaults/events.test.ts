/** Denied events and events of a closed node, with and without the option `defaults`. Virtual time. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { DeadLetter, ShoalNode } from '../../../src/index.js'
import { processShutdown } from '../../../src/node/shutdown/process-shutdown.js'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.js'

const WITH = { defaults: '1.5' } as const
const WITHOUT = {}
type Options = NonNullable<Parameters<TestNetwork['node']>[0]>

let net: TestNetwork
let faults: string[]
let deadLetters: DeadLetter[]

beforeEach(() => {
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
  faults = []
  deadLetters = []
})
afterEach(() => {
  processShutdown.mustExit = false
  return net.close()
})

async function start(options: Options): Promise<ShoalNode> {
  const node = await net.node(options)
  node.on('fault', ({ message }) => faults.push(message))
  node.onDeadLetter((letter) => deadLetters.push(letter))
  return node
}

describe('setsDeniedEventsAside', () => {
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
    const publisher = await start(WITH)
    await startMember()
    await publish(publisher, ['banned', 'a', 'b'])
    expect(handled).toEqual(['a', 'b'])
    await net.advance(302_000)
    expect(deadLetters).toMatchObject([{ data: 'banned', reason: 'no-member', attempts: 0 }])
  })

  it('keeps later events behind a denied event if only the subscriber has the option', async () => {
    const publisher = await start(WITHOUT)
    await startMember({ ...WITH, authorize })
    await publish(publisher, ['banned'], 0)
    await publish(publisher, ['a', 'b', 'c'], 5_000)
    expect(handled).not.toContain('c')
  })

  it('delivers an event that was set aside once the hook allows it', async () => {
    const publisher = await start(WITH)
    await startMember()
    await publish(publisher, ['banned', 'a'])
    banned.clear()
    await net.advance(1_100)
    expect(handled).toEqual(['a', 'banned'])
  })

  it('does not flood a hook that denies every event', async () => {
    const publisher = await start(WITH)
    await startMember()
    await publish(publisher, Array(100).fill('banned'), 5_000)
    expect(denials).toBeLessThan(50)
  })

  it('reports the number of denied events, and not the empty main queue', async () => {
    const publisher = await start(WITH)
    await startMember()
    await publish(publisher, ['banned'], 65_000)
    expect(faults).toEqual([expect.stringContaining("holds 1 'invoice' events for it; its members refuse")])
  })

  it('keeps a later event for the full time while an older denied event expires', async () => {
    const publisher = await start(WITH)
    const member = await startMember()
    await publish(publisher, ['banned'], 290_000)
    await net.run(member.shutdown())
    await publish(publisher, ['a'], 20_000)
    await startMember()
    await net.advance(2_000)
    expect(handled).toEqual(['a'])
  })

  it('keeps a denied event out of a hand-over, in which the other events are split by tenant', async () => {
    const publisher = await start(WITH)
    const member = await startMember()
    await publish(publisher, ['banned'])
    await publish(publisher, ['a'])
    await net.run(member.shutdown())
    // The adopter would accept the event that was set aside, but denies another one.
    await start({ authorize: ({ headers }) => headers['tenant'] !== 'foreign' })
    await net.settled()
    await publish(publisher, ['b', 'foreign', 'c'])
    await net.run(publisher.shutdown({ drain: 100 }))
    await startMember(WITHOUT)
    await net.advance(2_000)
    expect(handled.sort()).toEqual(['a', 'b', 'c'])
    expect(deadLetters.map(({ data }) => data)).toEqual(['banned', 'foreign'])
  })

  it('hands over no later event if the last delivery was denied', async () => {
    const publisher = await start(WITH)
    const member = await startMember()
    await publish(publisher, ['banned'])
    await net.run(member.shutdown())
    await start(WITHOUT)
    await net.settled()
    await publish(publisher, ['a'])
    await net.run(publisher.shutdown({ drain: 100 }))
    expect(deadLetters.map(({ data }) => data)).toEqual(['banned', 'a'])
  })
})

describe('rejectsPublishAfterClose', () => {
  /** Sets the state in which `closeOnSignal` ends the process after the node has closed. */
  function markAsExiting(node: ShoalNode): void {
    processShutdown.mustExit = true
    processShutdown.nodes.add(node)
  }

  async function outcomeOf(published: Promise<unknown>): Promise<unknown> {
    let outcome: unknown = 'pending'
    void published.catch((error) => error.code).then((result) => (outcome = result))
    await net.advance(1_000)
    return outcome
  }

  it('rejects on a closed node, and gives the remedy', async () => {
    const node = await start(WITH)
    await net.run(node.shutdown())
    await expect(node.publish('tick', 1)).rejects.toMatchObject({
      code: 'CLOSED',
      executed: 'no',
      message: expect.stringContaining('stop the code that publishes it'),
    })
  })

  it('resolves with 0 without the option', async () => {
    const node = await start(WITHOUT)
    await net.run(node.shutdown())
    expect(await outcomeOf(node.publish('tick', 1))).toBe(0)
  })

  it('stays pending and reports the loss if a signal is about to end the process', async () => {
    const node = await start(WITH)
    markAsExiting(node)
    await net.run(node.shutdown())
    expect(await outcomeOf(node.publish('tick', 1))).toBe('pending')
    expect(faults).toEqual([expect.stringContaining('published after this node was closed')])
  })

  it('still rejects with `handled` if a signal is about to end the process', async () => {
    const node = await start(WITH)
    markAsExiting(node)
    await net.run(node.shutdown())
    expect(await outcomeOf(node.publish('tick', 1, { handled: true }))).toBe('CLOSED')
  })

  it.each([false, true])('gives a dead-letter hook the count of subscribers (exiting: %s)', async (isExiting) => {
    const [node, other] = [await start(WITH), await start(WITH)]
    const counts: number[] = []
    node.onDeadLetter(async () => counts.push(await node.publish('heard', 1), await node.publish('unheard', 1)))
    await net.run(other.subscribe('heard', () => {}))
    await net.run(other.subscribe('invoice', () => net.sleep(1_000), { group: 'billing', retries: 1 }))
    await net.settled()
    await net.run(node.publish('invoice', 1))
    if (isExiting) markAsExiting(node)
    await net.run(node.close())
    expect(counts).toEqual([1, 0])
    expect(await outcomeOf(node.publish('heard', 1))).toBe(isExiting ? 'pending' : 'CLOSED')
  })
})
