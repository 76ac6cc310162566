/** Runs the manual's workflow for two orders that compete for two couriers, with a fault at one step. Virtual time. */
import { defineService, method, type ShoalNode } from '../../../src/index.ts'
import { type KeyedStore, keyedState, memoryStore, withAlarms } from '../../../src/keyed/index.ts'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { recipeText, runCode } from './recipe.ts'

export const WORKFLOW: string = recipeText('keyed-recipes', 'type Order = ')

export type Fault = 'a crash of its node' | 'a crash of all owners' | 'a delay in a partition' | 'an error'

export interface Outcome {
  /** The points before and after each save and each call that the run has reached. */
  readonly steps: string[]
  readonly problems: string[]
}

const ORDERS = ['pizza', 'sushi']
const COURIERS = ['ada', 'bob']
/** Long enough for the keys to move, and shorter than the time limit of an alarm's handler. */
const DELAY_MS = 20_000
const logger = { debug() {}, info() {}, warn() {}, error() {} }

export async function runWorkflow(code: string, fault?: Fault, faultyStep?: string): Promise<Outcome> {
  const net = createTestNetwork({ latencyMs: 1, seed: 1 })
  const stores = { orderStore: memoryStore(), courierStore: memoryStore() }
  const saved = new Map<string, { order?: string | null; courier?: string | null; $alarms?: object }>()
  const steps = new Set<string>()
  const problems = new Set<string>()
  const instances = new Set<ShoalNode>()
  let phase = 'assigning'
  let delay: Promise<unknown> = Promise.resolve()

  async function reach(node: ShoalNode, point: string): Promise<void> {
    const step = `${phase}: ${point}`
    const isFaulty = step === faultyStep && !steps.has(step)
    if (instances.has(node)) steps.add(step)
    if (isFaulty && instances.has(node)) {
      if (fault === 'an error') throw new Error('the connection was lost')
      if (fault === 'a delay in a partition') {
        net.partition([node]) // Both sides still reach the store, and both act as the owner.
        delay = net.sleep(DELAY_MS).then(() => net.heal())
        await delay
      } else {
        for (const victim of fault === 'a crash of its node' ? [node] : [...instances]) {
          instances.delete(victim)
          net.crash(victim)
          void startInstance()
        }
      }
    }
    if (!instances.has(node)) await new Promise(() => {})
  }

  async function around<Result>(node: ShoalNode, name: string, action: () => Result): Promise<Awaited<Result>> {
    await reach(node, `before ${name}`)
    const result = await action()
    await reach(node, `after ${name}`)
    return result
  }

  /** Checks after every save that each order's courier is reserved for that order, and thus for no other order. */
  const observed = (node: ShoalNode, store: KeyedStore): KeyedStore => ({
    ...store,
    save: (key, next, previous) =>
      around(node, `saving ${key} as ${next.json?.replace(/\d{13}/, 'later')}`, async () => {
        const isSaved = await store.save(key, next, previous)
        if (isSaved) saved.set(key, JSON.parse(next.json ?? '{}'))
        for (const order of ORDERS) {
          const courier = saved.get(order)?.courier
          if (courier && saved.get(courier)?.order !== order) problems.add('an order has lost its courier')
        }
        return isSaved
      }),
  })

  async function startInstance() {
    const node: ShoalNode = await net.node({
      logger,
      useOutgoing: [(call, next) => (call.method === 'confirm' ? around(node, `confirm(${call.args})`, next) : next())],
    })
    instances.add(node)
    const scope = {
      ...{ node, defineService, method, keyedState, withAlarms },
      pause: (id: string, order: string) => reach(node, `before the handler of ${id} updates for ${order}`),
      ...{ orderStore: observed(node, stores.orderStore), courierStore: observed(node, stores.courierStore) },
    }
    // A long delay in a call or a save becomes a timeout, so only this step lets an old answer reach the update.
    const program = code.replace('await update(', 'await pause(id, order)\n$&')
    return runCode(`const start = async () => {${program}\nreturn { Orders, Couriers } }`, 'start()', scope)
  }

  async function repeatUntil(isDone: () => boolean, calls: () => Promise<unknown>[], problem: string): Promise<void> {
    for (let round = 0; round < 30 && !isDone(); round++) {
      for (const call of calls()) call.catch(() => {})
      await net.advance(2_000)
    }
    await net.run(delay)
    await net.advance(1_000)
    if (!isDone()) problems.add(problem)
  }

  try {
    const row = { json: '{"status":"open"}', version: 1, shape: 0, dueAt: null, alarms: null }
    for (const order of ORDERS) await stores.orderStore.save(order, row, undefined)
    const dispatcher = await net.node({ logger })
    const [{ Orders, Couriers }] = await net.run(Promise.all([startInstance(), startInstance()]))
    await net.settled()
    const reserve = (order: string) =>
      COURIERS.map((id) => dispatcher.remote(Couriers.name, 'reserve', [id, order], { key: id }))
    const waiting = () => ORDERS.filter((order) => !saved.get(order)?.courier)
    await repeatUntil(
      () => waiting().length === 0,
      () => waiting().flatMap(reserve),
      'an order gets no courier',
    )

    phase = 'closing'
    const close = (id: string) => dispatcher.remote(Orders.name, 'close', [id], { key: id })
    const isFree = (id: string) => !saved.get(id)?.order && Object.keys(saved.get(id)?.$alarms ?? {}).length === 0
    const areAllFree = () => COURIERS.every(isFree)
    const open = () => ORDERS.filter((order) => saved.get(order)?.courier !== null)
    await repeatUntil(areAllFree, () => open().map(close), 'a courier stays reserved')

    // Duplicates of earlier requests arrive late, and one request names an order that does not exist.
    phase = 'late'
    for (const order of ['pizza', 'unknown']) {
      await net.run(Promise.allSettled(reserve(order)))
      await repeatUntil(areAllFree, () => [], 'a courier stays reserved')
    }
    return { steps: [...steps], problems: [...problems] }
  } finally {
    await net.close()
  }
}
