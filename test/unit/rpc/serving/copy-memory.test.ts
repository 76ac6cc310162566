/** The memory of the copies that calls make of their arguments and results. */
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { budgetOf } from '../../../../src/base/memory-budget.ts'
import { isRpcError, type ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { MIB, newBudget } from '../../../support/budgets.ts'
import { assumeHeapLimit } from '../../../support/heap-limit.ts'

const FILE = Buffer.alloc(MIB / 8, 1)
const TEXT = 't'.repeat(MIB / 8)

let net: TestNetwork

/** In a container of 6 MiB, the heap and the memory outside it may take 2 MiB together. */
async function nodeIn(containerMib: number): Promise<ShoalNode> {
  vi.spyOn(process, 'constrainedMemory').mockReturnValue(containerMib * MIB)
  const node = await net.node()
  node.on('fault', () => {})
  return node
}

const endingOf = (call: Promise<unknown>): Promise<unknown> =>
  call.catch((error) => (isRpcError(error) ? `${error.code} ${error.executed}: ${error.message}` : error))
const times = <T>(count: number, call: (index: number) => Promise<T>): Promise<T[]> =>
  Promise.all(Array.from({ length: count }, (_, index) => call(index)))

beforeEach(() => {
  assumeHeapLimit(16)
  net = createTestNetwork({ seed: 1 })
})

afterEach(async () => {
  await net.close()
  vi.unstubAllEnvs()
  vi.restoreAllMocks()
})

it.each([
  [256, 85.4],
  [512, 288],
  [4_096, 2_731],
])('in a container of %i MiB, the heap and the memory outside it may take %i MiB together', (mib, sharedMib) => {
  const budget = newBudget(mib * 0.4, mib)
  budget.charge('work', (0.31 * sharedMib - 1) * MIB, 0.69 * sharedMib * MIB)
  expect(budget.used).toBeLessThan(1)
  budget.charge('work', 2 * MIB)
  expect(budget.used).toBeGreaterThan(1)
  budget.charge('work', 0, (mib / 12) * MIB)
  expect([budget.admits('work'), budget.admits('other work')]).toEqual([false, true])
})

describe("the caller's serialized copy of the arguments", () => {
  const save = (): Promise<string> => net.sleep(1_000).then(() => 'saved')

  it.each([{}, { oneWay: true }])('is charged for a local call with the options %o', async (options) => {
    const node = await nodeIn(6)
    await net.run(node.provide('files', { save }))
    const calls = times(4, () => node.callCb('files', 'save', [FILE], options))
    expect(budgetOf(node).used).toBeCloseTo(0.5, 1)
    await net.run(Promise.all([calls, net.sleep(2_000)]))
    expect(budgetOf(node).used).toBe(0)
  })

  it.each(['local', 'remote'])('is charged once for a %s call that has waited for a slot', async (where) => {
    const node = await nodeIn(6)
    const provider = where === 'local' ? node : await nodeIn(1_024)
    await net.run(provider.provide('files', { save }, { maxInFlight: 1 }))
    await net.settled()
    const calls = times(2, () => node.callCb('files', 'save', [FILE]))
    await net.advance(1_500)
    expect(budgetOf(node).used * 16).toBeCloseTo(where === 'local' ? 2 : 1, 0)
    expect(await net.run(calls)).toEqual(['saved', 'saved'])
  })
})

describe('a burst of local results', () => {
  /** A sixteenth of the heap limit holds 8 such results. */
  async function start(containerMib: number, result: () => unknown): Promise<ShoalNode> {
    const node = await nodeIn(containerMib)
    await net.run(node.provide('prices', { list: result }))
    return node
  }

  async function countBeforeNextTurn(calls: Promise<unknown>[]): Promise<number> {
    let count = 0
    for (const call of calls) void call.then(() => count++)
    for (let step = 0; step < 1_000; step++) await undefined
    return count
  }

  it('is copied at once up to a sixteenth of the heap, and later with the state at each call', async () => {
    const state = { version: 0, text: TEXT, bytes: Buffer.from('a'), at: new Date(0) }
    const node = await start(1_024, () => Object.assign(state, { version: state.version + 1 }))
    const calls = Array.from({ length: 30 }, () => node.callCb('prices', 'list', []))
    expect(await countBeforeNextTurn(calls)).toBe(8)
    expect(budgetOf(node).used).toBeGreaterThan(0)
    const results = await net.run(Promise.all(calls))
    expect(results).toStrictEqual(calls.map((_, at) => ({ ...state, version: at + 1 })))
    expect(budgetOf(node).used).toBe(0)
  })

  it('does not delay calls that are awaited one by one', async () => {
    const node = await start(1_024, () => TEXT)
    const inOrder = async (): Promise<void> => {
      for (let count = 0; count < 20; count++) await node.callCb('prices', 'list', [])
    }
    expect(await countBeforeNextTurn([inOrder()])).toBe(1)
  })

  it('does not delay binary results, which would only be kept twice', async () => {
    const node = await start(1_024, () => FILE)
    expect(await countBeforeNextTurn(Array.from({ length: 30 }, () => node.callCb('prices', 'list', [])))).toBe(30)
  })

  it('fails the calls whose results do not fit into the budget, and does not repeat them', async () => {
    let runs = 0
    const node = await start(6, () => ++runs && TEXT)
    const endings = await net.run(times(30, () => endingOf(node.remote('prices', 'list', [], { idempotent: true }))))
    const refused = endings.filter((ending) => ending !== TEXT)
    expect(refused).toEqual(
      Array(5).fill(expect.stringMatching(/^OVERLOADED yes: .*the unread results of local calls/)),
    )
    expect([runs, budgetOf(node).used]).toEqual([30, 0])
  })
})
