/** Checks the ledger against a model, and real nodes against the rule that every account returns to zero. */
import * as fc from 'fast-check'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { budgetOf, type Cache } from '../../src/base/memory-budget.ts'
import { randomInt, seededRandom } from '../../src/base/random.ts'
import { currentCall, defineService, isRpcError, method, type ShoalNode, stream } from '../../src/index.ts'
import { createTestNetwork } from '../../src/testing/index.ts'
import { MIB, newBudget } from '../support/budgets.ts'
import { assumeHeapLimit } from '../support/heap-limit.ts'
import { seeds, TEST_SEED } from '../support/suite-size.ts'

afterEach(() => void vi.unstubAllEnvs())

describe('the ledger', () => {
  const ACCOUNTS = ['a', 'b', 'c', {}]
  const step = fc.oneof(
    fc.record({ type: fc.constant('work'), account: fc.nat(3), heap: fc.nat(4 * MIB), outside: fc.nat(8 * MIB) }),
    fc.record({ type: fc.constant('value'), account: fc.nat(3), value: fc.anything({ withTypedArray: true }) }),
    fc.record({ type: fc.constant('cache'), cache: fc.nat(1), bytes: fc.integer({ min: 1, max: 3 * MIB }) }),
    fc.record({ type: fc.constant('release'), index: fc.nat() }),
  )

  it('bounds work and caches, admits an empty account, and returns to zero in any order of releases', async () => {
    const seen = { refusals: 0, evictions: 0 }
    await fc.assert(
      fc.property(fc.array(step, { minLength: 50, maxLength: 300 }), (steps) => {
        const budget = newBudget(64, 96)
        const releases: (() => void)[] = []
        const entries: number[][] = [[], []]
        const caches: Cache[] = entries.map((sizes, index) => ({
          evictOldest: () => {
            seen.evictions++
            budget.chargeCache(caches[index]!, -sizes.shift()!)
          },
        }))
        for (const each of steps) {
          if (each.type === 'release') releases.splice(each.index % (releases.length || 1), 1)[0]?.()
          else if (each.type === 'cache') {
            entries[each.cache]!.push(each.bytes)
            budget.chargeCache(caches[each.cache]!, each.bytes)
          } else if (!budget.admits(ACCOUNTS[each.account]!)) seen.refusals++
          else if (each.type === 'value') releases.push(budget.hold(ACCOUNTS[each.account]!, each.value))
          else {
            budget.charge(ACCOUNTS[each.account]!, each.heap, each.outside)
            releases.push(() => budget.charge(ACCOUNTS[each.account]!, -each.heap, -each.outside))
          }
          expect(budget.admits('an account that holds nothing')).toBe(true)
          // The limit of 32 MiB has a reserve of 8 MiB, and each account can exceed it by its last item.
          expect(budget.used).toBeLessThan((40 + 4 * 4.2) / 32)
          expect(entries.flat().reduce((sum, bytes) => sum + bytes, 0)).toBeLessThanOrEqual(32 * MIB)
        }
        for (const release of releases) release()
        expect([budget.used, ...ACCOUNTS.map((account) => budget.heldBy(account))]).toEqual([0, 0, 0, 0, 0])
      }),
      { seed: TEST_SEED, numRuns: 60 },
    )
    expect(Math.min(seen.refusals, seen.evictions)).toBeGreaterThan(20)
  })

  it.each([
    [64, 32],
    [256, 155],
    [2_048, 1_792],
    [4_096, 3_584],
  ])('gives a heap limit of %i MiB a budget of %i MiB', (heapMib, budgetMib) => {
    const budget = newBudget(heapMib)
    budget.charge('work', MIB)
    expect(Math.round(1 / budget.used)).toBe(budgetMib)
  })

  it('shrinks the largest cache first when work needs the heap, and leaves the caches a sixteenth of it', () => {
    const budget = newBudget(64)
    const sizes = { small: 0, large: 0 }
    const cacheOf = (name: keyof typeof sizes, mib: number): void => {
      const change = (by: number): void => {
        sizes[name] += by
        budget.chargeCache(cache, by * MIB)
      }
      const cache = { evictOldest: () => change(-1) }
      change(mib)
    }
    cacheOf('small', 2)
    cacheOf('large', 40)
    expect(sizes).toEqual({ small: 2, large: 30 })
    budget.charge('work', 20 * MIB)
    expect(sizes).toEqual({ small: 2, large: 10 })
    budget.charge('work', 20 * MIB)
    expect(sizes).toEqual({ small: 2, large: 2 })
  })
})

describe('nodes with a small heap', () => {
  type Args = [text: string, ms: number, fails: boolean]
  const Work = defineService(
    'work',
    { version: '1.0.0' },
    {
      run: method<Args, string>(),
      limited: method<Args, string>({ maxInFlight: 2 }),
      repeatable: method<Args, string>({ idempotent: true }),
      items: stream<Args, unknown>(),
    },
  )
  const TEXT = 'x'.repeat(1_500_000)

  /** Returns how the calls ended, the highest use of a budget, and the use of each budget at the end. */
  async function scenario(seed: number) {
    assumeHeapLimit(20)
    const random = seededRandom(seed)
    const pick = <T>(choices: readonly T[]): T => choices[randomInt(random, choices.length)]!
    await using net = createTestNetwork({ seed, latencyMs: 2 })
    const authorize = (): Promise<boolean> => net.sleep(5).then(() => random() > 0.05)
    const nodes = [await net.node(), await net.node({ authorize }), await net.node()]
    const run = async (_text: string, ms: number, fails: boolean): Promise<string> => {
      await net.sleep(ms)
      if (fails) throw new Error('failed')
      return TEXT.slice(0, 100_000)
    }
    async function* items(text: string) {
      for (let count = 0; count < 4; count++) yield { count, text: text.slice(0, 20_000), more: Array(500).fill({}) }
      await run(text, 500, currentCall()!.remaining() < 1_000)
    }
    const methods = { run, limited: run, repeatable: run, items }
    const provided = await net.run(Promise.all(nodes.slice(1).map((node) => node.provide(Work, methods))))
    for (const node of nodes) node.on('fault', () => {})
    await net.settled()

    const call = async (node: ShoalNode): Promise<void> => {
      const signal = random() < 0.3 ? abortedAfter(randomInt(random, 300)) : undefined
      const options = { timeout: pick([50, 2_000, 20_000]), signal }
      const args: Args = [
        TEXT.slice(0, pick([10, 5_000, 600_000, 1_500_000])),
        pick([0, 300, 3_000, 15_000]),
        random() < 0.4,
      ]
      const kind = pick(['run', 'run', 'limited', 'hedged', 'one-way', 'all', 'items', 'absent'])
      if (kind === 'hedged') await node.remote(Work, 'repeatable', args, { ...options, hedge: 20 })
      else if (kind === 'one-way') await node.callCb(Work, pick(['run', 'limited']), args, { oneWay: true })
      else if (kind === 'all') await node.callCbAll(Work, 'run', args, options)
      else if (kind === 'absent') await node.remote('absent', 'run', args, options)
      else if (kind !== 'items') await node.remote(Work, kind as 'run', args, options)
      else for await (const _ of node.streamCb(Work, 'items', args, options)) if (random() < 0.2) break
    }
    const abortedAfter = (ms: number): AbortSignal => {
      const controller = new AbortController()
      void net.sleep(ms).then(() => controller.abort())
      return controller.signal
    }
    const calls: Promise<string>[] = []
    let mostUsed = 0
    for (let step = 0; step < 200; step++) {
      const codeOf = (error: unknown): string => (isRpcError(error) ? error.code : String(error))
      calls.push(call(pick(nodes)).then(() => 'ok', codeOf))
      if (step === 100) net.partition([nodes[0]!], nodes.slice(1))
      if (step === 130) net.heal()
      if (step === 150) void provided[1]!.stop()
      if (step === 180) void pick(nodes).close()
      await net.advance(pick([0, 0, 10, 100]))
      mostUsed = Math.max(mostUsed, ...nodes.map((node) => budgetOf(node).used))
    }
    const endings = await net.run(Promise.all(calls))
    await net.advance(200_000)
    return { endings, mostUsed, used: nodes.map((node) => budgetOf(node).used) }
  }

  it.each(seeds(20, 2))('release all memory, however their calls end (seed %i)', async (seed) => {
    const { endings, mostUsed, used } = await scenario(seed)
    expect(used).toEqual([0, 0, 0])
    expect(mostUsed).toBeGreaterThan(1)
    expect(endings).toEqual(expect.arrayContaining(['ok', 'REMOTE', 'CANCELLED', 'DEADLINE_EXCEEDED']))
    expect(endings.filter((ending) => !/^(ok|[A-Z_]+)$/.test(ending))).toEqual([])
  })

  it('make the same decisions in each run with the same seed', async () => {
    expect(await scenario(3)).toEqual(await scenario(3))
  })
})

describe('graphs of nested calls', () => {
  /** One call of a graph. Its handler works for `ms`, and then makes the calls of `next` at the same time. */
  interface Step {
    readonly node: number
    readonly method: string
    readonly bytes: number
    readonly ms: number
    readonly next: readonly Step[]
  }
  const TIMEOUT_MS = 120_000
  /** A heap limit of 4 MiB gives a budget of 2 MiB, with a reserve of 512 KiB. */
  const HEAP_MIB = 4
  const TEXT = 'x'.repeat(300_000)

  async function scenario(seed: number) {
    assumeHeapLimit(HEAP_MIB)
    const random = seededRandom(seed)
    const pick = <T>(choices: readonly T[]): T => choices[randomInt(random, choices.length)]!
    await using net = createTestNetwork({ seed, latencyMs: 1 })
    const nodes = [await net.node(), await net.node(), await net.node()].slice(0, 1 + (seed % 3))
    const methods = ['a', 'b', 'c', 'd'].slice(0, 1 + (seed % 4))
    const sizes = [10, 2_000, 60_000, pick([60_000, 150_000, 300_000]), 150_000]
    const plan = (levels: number): Step => ({
      node: randomInt(random, nodes.length),
      method: pick(methods),
      bytes: pick(sizes),
      ms: pick([0, 20, 50]),
      next: Array.from({ length: levels === 0 ? 0 : levels < 4 ? pick([1, 1, 2]) : 1 }, () => plan(levels - 1)),
    })

    const steps: Step[] = []
    const endings = new Set<string>()
    let mostUsed = 0
    const call = async (from: ShoalNode, step: Step): Promise<void> => {
      const args = [steps.push(step) - 1, TEXT.slice(0, step.bytes)]
      const answer = from.callCb('graph', step.method, args, { nodes: [nodes[step.node]!.name], timeout: TIMEOUT_MS })
      endings.add(await answer.then(() => 'ok', endingOf))
    }
    const endingOf = (error: unknown): string => {
      if (!isRpcError(error, 'OVERLOADED')) return String(error)
      return error.reason ?? (/cannot wait for an instance/.test(error.message) ? 'cannot wait' : error.message)
    }
    const balances = nodes.map((node) => {
      const held = new Map<unknown, number>()
      const budget = budgetOf(node)
      const charge = budget.charge.bind(budget)
      budget.charge = (account, heapBytes, outsideBytes = 0) => {
        held.set(account, (held.get(account) ?? 0) + heapBytes + outsideBytes)
        charge(account, heapBytes, outsideBytes)
        mostUsed = Math.max(mostUsed, budget.used)
      }
      return held
    })
    for (const node of nodes) {
      const run = async (id: number): Promise<void> => {
        await net.sleep(steps[id]!.ms)
        await Promise.all(steps[id]!.next.map((step) => call(node, step)))
      }
      await net.run(node.provide('graph', Object.fromEntries(methods.map((name) => [name, run]))))
    }
    await net.settled()

    const startedAt = net.now()
    const roots = Array.from({ length: 25 * nodes.length }, () => plan(pick([1, 1, 2, 2, 3, 3, 6, 30])))
    await net.run(Promise.all(roots.map((root) => call(pick(nodes), root))))
    const ms = net.now() - startedAt
    await net.advance(1_000)
    return {
      endings,
      mostUsed,
      ms,
      unreleased: balances.flatMap((held) => [...held].filter(([, bytes]) => bytes !== 0)),
    }
  }

  it.each(seeds(12, 2))('finish or are refused at once, and release every account (seed %i)', async (seed) => {
    const { endings, mostUsed, ms, unreleased } = await scenario(seed)
    expect([...endings].filter((ending) => ending !== 'too-deep' && ending !== 'cannot wait')).toEqual(['ok'])
    expect(ms).toBeLessThan(TIMEOUT_MS / 4)
    expect(mostUsed).toBeGreaterThan(1)
    expect(mostUsed).toBeLessThan(2) // The budget is half of this heap.
    expect(unreleased).toEqual([])
  })
})
