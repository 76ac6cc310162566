/** The contracts, middleware, service handlers and event handlers that each member of a generated program runs. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { z } from 'zod'
import type { Middleware, OutgoingMiddleware, ShoalNode } from '../../../src/index.ts'
import type { TestNetwork } from '../../../src/testing/index.ts'
import type { Shoal } from './builds.ts'
import type { Observations } from './observations.ts'
import { type Program, SCHEMA_NAMES, type SchemaName, type Subscriber } from './program.ts'
import { createSchemas } from './schemas.ts'

/** One run of a program on one build. */
export interface Run {
  readonly shoal: Shoal
  readonly net: TestNetwork
  readonly program: Program
  readonly observations: Observations
}

/** The argument of each call, and the data of each event. */
export interface Message {
  readonly id: string
  readonly activity: number
  readonly startedAt: number
  readonly handlerMs: number
  /** A number in [0, 1), from which handlers take decisions that must be equal on every build. */
  readonly draw: number
  readonly payload: string
  /** The node that published the event. */
  readonly publisher?: string
  /** Whether the call may run more than once, because it is hedged or goes to all instances. */
  readonly mayRepeat?: boolean
}

type Contract = ReturnType<Shoal['defineService']>

export const tenants: AsyncLocalStorage<string | undefined> = new AsyncLocalStorage()

const addTenant: OutgoingMiddleware = (call, next) => {
  const tenant = tenants.getStore()
  if (tenant !== undefined) call.setHeader('tenant', tenant)
  return next()
}

const restoreTenant: Middleware = (call, next) => tenants.run(call.headers['tenant'], next)

export function middlewareOf({ middleware }: Program): { use: Middleware[]; useOutgoing: OutgoingMiddleware[] } {
  return {
    use: middleware === 'client and server' ? [restoreTenant] : [],
    useOutgoing: middleware === 'none' ? [] : [addTenant],
  }
}

export const methodOf = (schema: SchemaName): string => `validate_${schema.replace(' ', '_')}`

export function feedsContract({ defineService, method, stream }: Shoal): Contract {
  return defineService('feeds', { version: '1.0.0' }, { download: stream(), upload: method() })
}

/** Provides the services and starts the subscriptions that the program assigns to `member`. */
export async function installHandlers(run: Run, node: ShoalNode, member: string): Promise<void> {
  const { providers, otherMembers, subscribers, maxInFlight } = run.program
  if (member === otherMembers.at(-1)) await node.provide('store', { get: worker(run, node, 'store') })
  if (providers.includes(member)) {
    await node.provide('front', callHandlers(run, node))
    await node.provide(feedsContract(run.shoal), streamHandlers(run))
    await node.provide('limited', callHandlers(run, node), { maxInFlight })
    await provideValidation(run, node)
  }
  for (const subscriber of subscribers) {
    if (subscriber.members.includes(member)) await subscribe(run, node, subscriber)
  }
}

function observeHandler(run: Run, node: ShoalNode, observer: string, message: Message): void {
  const call = run.shoal.currentCall()
  const sender = call?.caller.node
  const isAdopted = message.publisher !== undefined && sender !== message.publisher
  const observation = {
    activity: message.activity,
    observer,
    result: `${message.payload.length} characters`,
    latencyMs: run.net.now() - message.startedAt,
    route: isAdopted ? 'adopted' : sender === node.name ? 'local' : 'remote',
    headers: { ...call?.headers },
    context: tenants.getStore(),
  } as const
  run.observations.add(message.id, observation, message.mayRepeat)
}

function worker(run: Run, node: ShoalNode, observer: string): (message: Message) => Promise<object> {
  return async (message) => {
    observeHandler(run, node, observer, message)
    await run.net.sleep(message.handlerMs)
    return { id: message.id, payload: message.payload, createdAt: new Date(0), tags: new Map([['draw', message.draw]]) }
  }
}

function callHandlers(run: Run, node: ShoalNode): Record<string, (message: Message) => unknown> {
  const work = worker(run, node, 'handler')
  const relay = (message: Message): Promise<unknown> => node.remote('store', 'get', [message])
  return {
    work,
    relay,
    workInBatch: work,
    relayInBatch: relay,
    async publish(message) {
      await node.publish('orders.placed', { ...message, publisher: node.name })
      return work(message)
    },
    async fail(message) {
      await work(message)
      throw Object.assign(new RangeError(`${message.id} is out of stock`), { code: 'OUT_OF_STOCK' })
    },
  }
}

function streamHandlers({ net }: Run): object {
  return {
    async *download({ payload, handlerMs }: Message, items: number) {
      for (let index = 0; index < items; index++) {
        if (index % 100 === 0) await net.sleep(handlerMs)
        yield { index, payload }
      }
    },
    async upload({ handlerMs }: Message, items: AsyncIterable<{ index: number }>) {
      const indexes = []
      for await (const { index } of items) {
        if (index % 100 === 0) await net.sleep(handlerMs)
        indexes.push(index)
      }
      return indexes
    },
  }
}

async function provideValidation({ shoal, observations }: Run, node: ShoalNode): Promise<void> {
  const counts = observations.schemaCallbacks
  const schemas = createSchemas((name) => counts.set(name, (counts.get(name) ?? 0) + 1))
  const methods = Object.fromEntries(
    SCHEMA_NAMES.map((name) => [methodOf(name), shoal.method({ input: schemas[name], output: z.unknown() })]),
  )
  const handlers = Object.fromEntries(SCHEMA_NAMES.map((name) => [methodOf(name), (value: unknown) => value]))
  await node.provide(shoal.defineService('validated', { version: '1.0.0' }, methods), handlers)
}

async function subscribe(run: Run, node: ShoalNode, subscriber: Subscriber): Promise<void> {
  const { name, kind, pattern, handlerMs, maxInFlight, failingShare, followUp } = subscriber
  const { net, program, observations } = run

  async function handleOrder(order: Message, eventName: string): Promise<void> {
    const isFailing = order.draw < failingShare
    // During a deploy, the old and the new process both subscribe, and an adopted event is delivered again.
    const mayRepeat = isFailing || order.mayRepeat === true || program.deploy.members.length > 0
    const isFirstAttempt = !observations.byId.has(`${order.id} at ${name}`)
    observeHandler(run, node, name, { ...order, mayRepeat })
    await net.sleep(handlerMs)
    if (isFailing && isFirstAttempt) throw new Error('the first attempt fails')
    if (eventName === 'orders.placed') await runFollowUp({ ...order, mayRepeat: true })
    observations.add(order.id, { activity: order.activity, observer: `the end of ${name}` }, true)
  }

  async function runFollowUp({ publisher: _, ...order }: Message): Promise<void> {
    const message = { ...order, id: `${order.id} from ${name}`, payload: '' }
    if (followUp === 'call') await node.remote('store', 'get', [message])
    if (followUp === 'publish') await node.publish('orders.checked', { ...message, publisher: node.name })
  }

  await node.subscribe(pattern, handleOrder, {
    ...(kind !== 'plain' && { group: name }),
    ...(kind === 'group with retries' && { retries: 5 }),
    ...(maxInFlight !== undefined && { maxInFlight }),
  })
}
