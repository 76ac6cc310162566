/** Calls whose callers hold memory of the budget while they wait. */
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { ABANDONED } from '../../../../src/base/errors.ts'
import { budgetOf } from '../../../../src/base/memory-budget.ts'
import { currentCall, isRpcError, type ShoalNode } from '../../../../src/index.ts'
import type { IncomingCall } from '../../../../src/rpc/serving/incoming-call.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { MIB } from '../../../support/budgets.ts'
import { assumeHeapLimit } from '../../../support/heap-limit.ts'

/** A heap limit of 4 MiB gives a budget of 2 MiB, with a reserve of 512 KiB. */
const PAGE = 'p'.repeat(MIB / 8)
const CURSOR = 'c'.repeat(2_000)
const timeout = 60_000

let net: TestNetwork
let nodes: [ShoalNode, ShoalNode]
/** The errors of all calls that were refused, including nested calls. */
let refusals: string[]

/** A method, and the index of its node. */
type Hop = readonly [method: string, node: number]
const times = (count: number, ...hops: Hop[]): Hop[] => Array.from({ length: count }, () => hops).flat()
const depth = (): number => (currentCall() as IncomingCall).outerMethods.length

/** Calls the first hop, whose handler calls the next one. Resolves with the depth of the last call. */
async function follow(from: ShoalNode, [hop, ...rest]: Hop[], text: string, options = {}): Promise<unknown> {
  if (hop === undefined) return depth()
  try {
    return await from.remote('pages', hop[0], [rest, text], { nodes: [nodes[hop[1]]!.name], timeout, ...options })
  } catch (error) {
    if (isRpcError(error, 'OVERLOADED')) refusals.push(`${error.reason} ${error.executed}: ${error.message}`)
    throw error
  }
}

const endingOf = (call: Promise<unknown>): Promise<unknown> => call.catch((error) => error.code)
const runAll = (count: number, call: (index: number) => Promise<unknown>): Promise<unknown[]> =>
  net.run(Promise.all(Array.from({ length: count }, (_, index) => endingOf(call(index)))))

beforeEach(async () => {
  assumeHeapLimit(4)
  net = createTestNetwork({ seed: 1 })
  nodes = [await net.node(), await net.node()]
  refusals = []
  for (const node of nodes) {
    const next = (hops: Hop[], text: string) => net.sleep(50).then(() => follow(node, hops, text))
    const grow = (hops: Hop[]) => follow(node, hops, PAGE)
    const shrink = (hops: Hop[]) => follow(node, hops, '')
    const batch = (hops: Hop[]) => Promise.all(Array.from({ length: 30 }, () => follow(node, hops, PAGE)))
    const oneWay = (hops: Hop[], text: string) => follow(node, hops, text, { oneWay: true, timeout: undefined })
    const note = (): number => refusals.push(`depth ${depth()}`)
    await net.run(node.provide('pages', { a: next, b: next, c: next, grow, shrink, batch, oneWay, note }))
  }
  await net.settled()
})

afterEach(async () => {
  await net.advance(1_000)
  const used = nodes.map((node) => budgetOf(node).used)
  await net.close()
  vi.unstubAllEnvs()
  expect(used).toEqual([0, 0])
})

describe('the depth of a call', () => {
  it('counts the local and remote handlers that hold charged arguments, up to 15', async () => {
    const depthAfter = (hops: Hop[], text: string) => net.run(follow(nodes[0], hops, text))
    expect(await depthAfter(times(4, ['a', 0]), '')).toBe(0)
    expect(await depthAfter(times(2, ['a', 0], ['a', 1], ['b', 1]), CURSOR)).toBe(5)
    expect(await depthAfter([['a', 1], ['shrink', 1], ...times(3, ['a', 0], ['a', 1])], CURSOR)).toBe(2)
    expect(await depthAfter(times(10, ['a', 0], ['a', 1]), CURSOR)).toBe(15)
  })

  it('is 0 for a one-way call, for which no handler waits', async () => {
    await net.run(follow(nodes[0], [...times(3, ['a', 0]), ['oneWay', 0], ['note', 0]], CURSOR))
    expect(refusals).toEqual(['depth 0'])
  })
})

describe('outer calls that fill the budget', () => {
  it('leave memory for a method that calls itself', async () => {
    expect(await runAll(20, () => follow(nodes[1], times(4, ['a', 0]), PAGE))).toEqual(Array(20).fill(3))
  })

  it('leave memory for two nodes that call the same method on each other', async () => {
    const bounce = (at: number) => follow(nodes[at % 2]!, times(2, ['a', 1 - (at % 2)], ['a', at % 2]), PAGE)
    expect(await runAll(40, bounce)).toEqual(Array(40).fill(3))
  })

  it('leave memory for the calls of their handlers after their clients have abandoned them', async () => {
    const client = new AbortController()
    const hops: Hop[] = [...times(2, ['a', 0]), ['a', 1], ['note', 0]]
    const calls = Array.from({ length: 16 }, () => endingOf(follow(nodes[1], hops, PAGE, { signal: client.signal })))
    await net.advance(30)
    expect(budgetOf(nodes[0]).used).toBeGreaterThanOrEqual(1)
    client.abort(ABANDONED)
    expect(await net.run(Promise.all(calls))).toEqual(Array(16).fill('CANCELLED'))
    await net.advance(10_000)
    expect(refusals).toEqual(Array(16).fill('depth 3'))
  })
})

describe('a recursion that finds no memory', () => {
  const TOO_DEEP = /^too-deep no: .*the handlers of pages\.\w on .* hold \d MiB, and the memory budget is used up/

  it.each<[string, Hop[], string]>([
    ['at the maximum depth', times(60, ['a', 0]), PAGE.slice(0, 70_000)],
    ['on another node', times(40, ['a', 0], ['a', 1]), PAGE.slice(0, 70_000)],
    ['after many calls of other methods', [...times(15, ['b', 0]), ['grow', 0], ...times(30, ['a', 0])], CURSOR],
  ])('fails at once %s, and is not retried', async (_, hops, text) => {
    const startedAt = net.now()
    expect(await runAll(1, () => follow(nodes[0], hops, text))).toEqual(['REMOTE'])
    expect(refusals).toEqual([expect.stringMatching(TOO_DEEP)])
    expect(net.now() - startedAt).toBeLessThan(hops.length * 55)
  })

  it.each<[string, Hop[]]>([
    ['one method', times(20, ['a', 0])],
    ['three methods', times(7, ['a', 0], ['b', 0], ['c', 0])],
  ])('stops before huge arguments fill the heap, if it has %s', async (_, hops) => {
    const startedAt = net.now()
    const calls = Array.from({ length: 8 }, () => endingOf(follow(nodes[1], hops, PAGE + PAGE)))
    let mostUsed = 0
    for (let step = 0; step < 50; step++) {
      await net.advance(25)
      mostUsed = Math.max(mostUsed, budgetOf(nodes[0]).used)
    }
    expect(await net.run(Promise.all(calls))).toEqual(Array(8).fill('REMOTE'))
    expect(refusals).toEqual(Array(8).fill(expect.stringMatching(TOO_DEEP)))
    expect(mostUsed).toBeLessThan(1.6)
    expect(net.now() - startedAt).toBeLessThan(5_000)
  })

  it('does not queue behind other calls that wait for the memory of its caller', async () => {
    budgetOf(nodes[0]).charge('other work', 2.5 * MIB)
    const deep: Hop[] = [...times(15, ['b', 1]), ['grow', 1], ['a', 0]]
    const startedAt = net.now()
    const endings = await runAll(3, () => follow(nodes[1], [...deep, ['c', 1], ['a', 0]], CURSOR))
    expect(endings).toEqual(Array(3).fill('REMOTE'))
    expect(net.now() - startedAt).toBeLessThan(5_000)
    budgetOf(nodes[0]).charge('other work', -2.5 * MIB)
  })
})

describe('a nested call', () => {
  it('waits for memory at the maximum depth if it is not recursive', async () => {
    const hops: Hop[] = [...times(20, ['a', 0]), ['batch', 0], ['b', 1]]
    expect(await net.run(follow(nodes[0], hops, CURSOR))).toEqual(Array(30).fill(15))
  })

  it.each<[string, number, Hop[], string, unknown]>([
    ['succeeds if it is recursive and small', 1, times(5, ['a', 0]), CURSOR, 4],
    ['fails if it is recursive and large', 1, times(3, ['a', 0]), PAGE, 'REMOTE'],
    ['fails if it is recursive, and its own arguments would be too much', 0.45, times(3, ['a', 0]), PAGE, 'REMOTE'],
    ['succeeds if it is not recursive', 0.75, [...times(2, ['b', 1]), ['c', 0]], PAGE, 2],
    ['fails if the process is about to run out of memory', 1.5, [...times(2, ['b', 1]), ['c', 0]], PAGE, 'REMOTE'],
  ])('in an overdrawn budget %s', async (_, overdraftMib, hops, text, expected) => {
    const budget = budgetOf(nodes[0])
    const release = budget.holdBytes(`the handlers of pages.c on '${nodes[0].name}'`, (2 + overdraftMib) * MIB, 0)
    expect(await runAll(1, () => follow(nodes[1], hops, text))).toEqual([expected])
    release()
  })
})
