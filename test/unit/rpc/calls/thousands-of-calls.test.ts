/** When thousands of calls settle at once, they do so in batches, so that the caller's event loop is not blocked. */
import { afterEach, describe, expect, it } from 'vitest'
import type { ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { itInFullSuite } from '../../../support/suite-size.ts'

const CALLS = 2_000
/** The most calls that settle in one turn of the event loop. */
const AT_ONCE = 64
/** The same limit while new calls replace the settled ones, which makes the batches grow. */
const AT_ONCE_MAX = 1_024

let net: TestNetwork
afterEach(() => net.close())

async function scene(): Promise<{ web: ShoalNode; shop: ShoalNode }> {
  net = createTestNetwork({ seed: 5 })
  const [web, shop] = [await net.node({ name: 'web' }), await net.node({ name: 'shop' })]
  await shop.provide('shop', { wait: (ms: number) => net.sleep(ms), echo: (id: unknown) => id })
  await net.settled()
  return { web, shop }
}

/** Makes the calls, and returns their outcomes and the most calls that settled in one turn. */
async function outcomes(make: (item: number) => Promise<unknown>, count = CALLS) {
  const ends = new Map<string, number>()
  let [inTurn, most, isOver] = [0, 0, false]
  const turn = (): void => {
    inTurn = 0
    if (!isOver) setImmediate(turn)
  }
  turn()
  const calls = Array.from({ length: count }, (_, item) =>
    make(item)
      .then(
        () => 'ok',
        ({ code, executed }) => `${code} ${executed}`,
      )
      .then((end) => {
        ends.set(end, (ends.get(end) ?? 0) + 1)
        most = Math.max(most, ++inTurn)
      }),
  )
  await net.run(Promise.all(calls))
  isOver = true
  return { ends: Object.fromEntries(ends), most }
}

describe('thousands of calls settle in batches', () => {
  it('when their connection is lost', async () => {
    const { web, shop } = await scene()
    void net.sleep(500).then(() => net.crash(shop))
    const { ends, most } = await outcomes(() => web.callCb('shop', 'wait', [20_000]))
    expect(ends).toEqual({ 'CONNECTION_LOST maybe': CALLS })
    expect(most).toBeLessThanOrEqual(AT_ONCE)
  })

  it('when their deadline passes', async () => {
    const { web } = await scene()
    const { ends, most } = await outcomes(() => web.callCb('shop', 'wait', [20_000], { timeout: 500 }))
    expect(ends).toEqual({ 'DEADLINE_EXCEEDED maybe': CALLS })
    expect(most).toBeLessThanOrEqual(AT_ONCE)
  })

  it('when their common signal is aborted', async () => {
    const { web } = await scene()
    const controller = new AbortController()
    void net.sleep(500).then(() => controller.abort())
    const { signal } = controller
    const { ends, most } = await outcomes(() => web.callCb('shop', 'wait', [20_000], { signal }))
    expect(ends).toEqual({ 'CANCELLED maybe': CALLS })
    expect(most).toBeLessThanOrEqual(AT_ONCE)
  })
})

itInFullSuite(
  'all calls are answered when the connection opens, even if they exceed the limit of its queue',
  async () => {
    const { web } = await scene()
    net.partition(['web'], ['shop'])
    void net.sleep(3_000).then(() => net.heal())
    const { ends, most } = await outcomes((item) => web.callCb('shop', 'echo', [item]), 12_000)
    expect(ends).toEqual({ ok: 12_000 })
    expect(most).toBeLessThanOrEqual(AT_ONCE_MAX)
  },
)
