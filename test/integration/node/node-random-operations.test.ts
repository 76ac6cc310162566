/**
 * Applies random life-cycle operations to a service and its node in virtual time, with hooks and health checks that
 * fail at random. Every promise must settle, every successful start must be followed by one stop, and the service must
 * be usable again at the end.
 */
import { afterEach, expect, it } from 'vitest'
import { type Random, seededRandom } from '../../../src/base/random.ts'
import { isShoalError, type ProvideOptions, type Registration, type ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

const STEPS = 25
const SETTLED_MS = 90_000

let net: TestNetwork
afterEach(() => net.close())

/** A service whose hooks are slow and sometimes fail. `balance` counts the starts that no stop has followed yet. */
function flakyService(random: Random) {
  const state = { balance: 0, starting: 0, maxConcurrentStarts: 0 }
  const start = async ({ signal }: { readonly signal: AbortSignal }): Promise<void> => {
    state.maxConcurrentStarts = Math.max(state.maxConcurrentStarts, ++state.starting)
    await Promise.race([net.sleep(300 * random()), new Promise((resolve) => signal.addEventListener('abort', resolve))])
    state.starting--
    if (signal.aborted || random() < 0.2) throw new Error('it does not start')
    state.balance++
  }
  const stop = async (): Promise<void> => {
    await net.sleep(300 * random())
    state.balance--
    if (random() < 0.2) throw new Error('it does not stop well')
  }
  const check = (): Promise<boolean> => net.sleep(50 * random()).then(() => random() < 0.7)
  const healthCheck = { check, interval: 200, failures: 2, delay: 50, timeout: 100 }
  const options: ProvideOptions = { start, stop, startTimeout: 20_000, ...(random() < 0.5 ? { healthCheck } : {}) }
  return { state, options, get: () => net.sleep(400 * random()) }
}

type Operation = (registration: Registration, node: ShoalNode, random: Random) => Promise<unknown>

const OPERATIONS: readonly Operation[] = [
  (registration) => registration.pause('by chance'),
  (registration) => registration.resume(),
  (registration) => registration.resume(),
  (registration, _node, random) => registration.deactivate({ timeout: 500 * random() }),
  (registration, _node, random) => registration.drain({ timeout: 500 * random() }),
  (registration, _node, random) => registration.stop({ timeout: 500 * random() }),
  (_registration, node, random) => node.leave({ drain: 500 * random() }),
  (_registration, node) => node.join([]),
  async (registration) => registration.setMeta({ at: 1 }),
]

const SEEDS = Array.from({ length: 20 }, (_, index) => index + 1)

it.each(SEEDS)('a service can be provided and called again after random operations (seed %i)', async (seed) => {
  const random = seededRandom(seed)
  net = createTestNetwork({ seed })
  const [a, b] = [await net.node({ name: 'a' }), await net.node({ name: 'b' })]
  const { state, options, get } = flakyService(random)
  let registration = await net.run(a.provide('users', { get }, options)).catch(() => undefined)
  const pending = new Set<Promise<unknown>>()
  const unexpected: unknown[] = []
  const track = (operation: Promise<unknown>): void => {
    pending.add(operation)
    const settled = (): unknown => pending.delete(operation)
    operation.then(settled, (error) => settled() && !isShoalError(error) && unexpected.push(error))
  }
  for (let i = 0; i < STEPS; i++) {
    const chance = random()
    if (chance < 0.3) await net.advance(500 * random())
    else if (chance < 0.4) track(b.callCb('users', 'get', [], { nodes: ['a'], timeout: 1_000 }))
    else if (chance < 0.45 || registration === undefined)
      track(a.provide('users', { get }, options).then((provided) => (registration = provided)))
    else track((OPERATIONS[Math.floor(random() * OPERATIONS.length)] as Operation)(registration, a, random))
  }
  await net.advance(SETTLED_MS)
  expect([pending.size, unexpected, state.maxConcurrentStarts <= 1]).toEqual([0, [], true])
  await net.run(a.join([]))
  await net.run((registration as Registration | undefined)?.stop() ?? Promise.resolve())
  expect(state.balance).toBe(0)
  await net.run(a.provide('users', { get: () => 1 }))
  await net.settled()
  expect(await net.run(b.callCb('users', 'get', []))).toBe(1)
})
