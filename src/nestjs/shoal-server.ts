/**
 * The server side of the Nest transport. Message patterns become methods of services, which callers without Nest can
 * call too. Event patterns become subscriptions.
 */
import { type CustomTransportStrategy, type MessageHandler, Server } from '@nestjs/microservices'
import { systemClock } from '../base/clock.ts'
import { invalidInput } from '../base/errors.ts'
import { checkOptions, nameRule, type Rules, unchecked, waitLimit } from '../base/options.ts'
import { within } from '../base/promises.ts'
import {
  currentCall,
  type DeliveryHandler,
  defineService,
  type EventDelivery,
  type Method,
  type MethodOptions,
  method,
  type NodeClock,
  type ProvideOptions,
  type Registration,
  type Stream,
  type SubscribeOptions,
  type Subscription,
  stream,
} from '../index.ts'
import { packException } from './exception-fields.ts'
import { untilFirstResponse } from './first-response.ts'
import { HandlerResponses } from './handler-responses.ts'
import { internalError } from './nest-failure.ts'
import { NodeHandle, type NodeSource, type ShoalEvents } from './node-handle.ts'
import {
  assertNamesService,
  DEFAULT_SERVICE,
  eventServiceOf,
  fromNats,
  methodNameOf,
  streamMethodOf,
  targetOf,
} from './pattern.ts'
import { plainCollections, unchanged } from './plain-data.ts'
import { ShoalContext } from './shoal-context.ts'

/** Options of {@link ShoalServer}. */
export interface ShoalServerOptions {
  /**
   * The options for `createNode`, or an existing node that you close yourself. A server and clients with equal options
   * share one node, which leaves the cluster when the last of them closes.
   */
  readonly node: NodeSource
  /**
   * The service name for patterns that do not contain one, such as `{ cmd: 'sum' }`. A server with such a message
   * pattern needs this option, and its clients must use the same value.
   */
  readonly service?: string | undefined
  /** Options passed to `node.provide` for each service, such as `version` and `healthCheck`. */
  readonly provide?: ProvideOptions | undefined
  /**
   * How long running handlers have to finish when the application closes, in ms. Default 25,000, which fits into the 30
   * s that Kubernetes allows by default.
   */
  readonly gracePeriod?: number | undefined
}

const OPTIONS: Rules<ShoalServerOptions> = {
  node: unchecked, // validated by `createNode`
  service: nameRule,
  provide: unchecked, // validated by `provide`
  gracePeriod: waitLimit,
}
const GRACE_MS = 25_000
const SHARED_OPTIONS = ['retries', 'timeout', 'maxInFlight'] as const

interface Handler {
  /** The pattern as a string, normalized by Nest. */
  readonly route: string
  readonly run: MessageHandler
}

interface Subscriber {
  readonly route: string
  readonly runs: MessageHandler[]
  readonly options: SubscribeOptions
}

type HandlerArguments = [
  run: MessageHandler,
  data: unknown,
  pattern: string,
  delivery?: EventDelivery | undefined,
  canUnpack?: boolean,
]

interface Service {
  readonly methods: Record<string, Method | Stream>
  readonly handlers: Record<string, (...args: readonly unknown[]) => unknown>
}

/**
 * A transport strategy for Nest microservices. Message patterns become methods of services, and event patterns become
 * subscriptions.
 *
 * @example
 * ```ts
 * const strategy = new ShoalServer({ node: { cluster: 'shop' } })
 * const app = await NestFactory.createMicroservice(AppModule, { strategy })
 * await app.listen()
 * ```
 */
export class ShoalServer extends Server<ShoalEvents> implements CustomTransportStrategy {
  /** Binds a handler to this transport only: `@MessagePattern('orders.get', Symbol.for('shoal'))`. */
  override transportId: symbol = Symbol.for('shoal')
  readonly #options: ShoalServerOptions
  readonly #handle: NodeHandle
  /** The event handlers. Nest would chain all handlers of one event, but here they can belong to different groups. */
  readonly #events: Handler[] = []
  readonly #services: Registration[] = []
  readonly #subscriptions: Subscription[] = []
  /** The latest start or stop, which `close` waits for. */
  #transition: Promise<void> = Promise.resolve()
  /** Set before the first handler runs. It is kept, because a handler can outlast the release of the node. */
  #clock: NodeClock | undefined

  constructor(options: ShoalServerOptions) {
    super()
    this.#options = checkOptions('ShoalServer', options, OPTIONS)
    this.#handle = new NodeHandle(options.node, true, (status) => this._status$.next(status))
  }

  override addHandler(
    pattern: unknown,
    run: MessageHandler,
    isEvent = false,
    extras: Record<string, unknown> = {},
  ): void {
    const route = fromNats(this.normalizePattern(pattern as string))
    Object.assign(run, { isEventHandler: isEvent, extras })
    if (isEvent) this.#events.push({ route, run })
    if (!isEvent || !this.messageHandlers.has(route)) this.messageHandlers.set(route, run)
  }

  override listen(callback: (error?: unknown) => void): void {
    this.#transition = this.#start()
    void this.#transition.then(() => callback(), callback)
  }

  /** Deregisters the services, waits for running handlers, and leaves the cluster unless the node is still in use. */
  override async close(): Promise<void> {
    // An earlier failure has already been reported to the caller of `listen` or `close`.
    this.#transition = this.#transition.catch(() => {}).then(() => this.#stop())
    await this.#transition
  }

  async #stop(): Promise<void> {
    const { gracePeriod: timeout = GRACE_MS } = this.#options
    const subscriptions = this.#subscriptions.splice(0).map((each) => each.stop())
    const services = this.#services.splice(0).map((each) => each.stop({ timeout }))
    await within(Promise.all(subscriptions), timeout, systemClock)
    await Promise.all(services)
    await this.#handle.release({ drain: 0 })
  }

  override on<Name extends keyof ShoalEvents>(event: Name, callback: ShoalEvents[Name]): void {
    this.#handle.on(event, callback)
  }

  /** Returns the underlying `ShoalNode`. Throws if the server is not listening. */
  override unwrap<T>(): T {
    return this.#handle.node as T
  }

  async #start(): Promise<void> {
    try {
      const node = await this.#handle.acquire()
      this.#clock = node.clock
      const { provide, service = DEFAULT_SERVICE } = this.#options
      const subscribers = subscribersOf(this.#events)
      for (const [name, { methods, handlers }] of this.#buildServices()) {
        // Another server on this node already provides the service for event patterns. This server's event handlers
        // then receive what clients `emit`, but not what they `send`.
        if (name === eventServiceOf(service) && name in node.health().services) continue
        this.#services.push(await node.provide(defineService(name, { version: '' }, methods), handlers, provide))
      }
      // One announcement covers all subscriptions. After a failure, `#stop` must know every one that has succeeded.
      const subscribing = subscribers.map(async ({ route, runs, options }) => {
        const handleEvent: DeliveryHandler = async (data, name, delivery) => {
          // A handler must not see what another one has changed, so all copies are made before the first handler runs.
          const copies = runs.map((_run, at) => (at === 0 ? data : plainCollections(data)))
          const running = runs.map((run, at) => this.#collectResponses(run, copies[at], name, delivery))
          // A failure must not end the delivery while another handler is running.
          await Promise.allSettled(running)
          return (await Promise.all(running)).flat()
        }
        this.#subscriptions.push(await node.subscribe(route, handleEvent, options))
      })
      await Promise.allSettled(subscribing)
      await Promise.all(subscribing)
    } catch (error) {
      await this.#stop()
      throw error
    }
  }

  /** Builds the methods and handlers that this application provides, by service name. */
  #buildServices(): ReadonlyMap<string, Service> {
    const { service: defaultService = DEFAULT_SERVICE } = this.#options
    const services = new Map<string, Service>()
    for (const [route, run] of this.messageHandlers) {
      const isEvent = run.isEventHandler === true
      if (!isEvent && this.#options.service === undefined) assertNamesService(route)
      const target = isEvent
        ? { service: eventServiceOf(defaultService), method: methodNameOf(route) }
        : targetOf(route, defaultService)
      const { methods, handlers } = services.getOrInsert(target.service, { methods: {}, handlers: {} })
      const { idempotent, timeout, loadShedding = true }: MethodOptions = run.extras ?? {}
      const all = streamMethodOf(target.method)
      methods[all] = stream({ idempotent, timeout, loadShedding })
      handlers[all] = (data, requestedPattern = route, canUnpack = false) => {
        const others = isEvent ? this.#events.filter((one) => one.route === route && one.run !== run) : []
        // Nest has logged their errors.
        for (const other of others)
          this.#collectResponses(other.run, plainCollections(data), String(requestedPattern)).catch(() => {})
        return this.#runHandler(run, data, String(requestedPattern), undefined, canUnpack === true)
      }
      if (isEvent) continue // an event handler receives `emit` through its subscription
      methods[target.method] = method({ idempotent, timeout, loadShedding })
      // The second argument is unused. It keeps the pattern in the position in which a client of 2.0.0 sends it.
      handlers[target.method] = async (data, _unused, requestedPattern = route) =>
        (await this.#collectResponses(run, data, String(requestedPattern))).at(-1)
    }
    return services
  }

  /** Collects all responses of a handler. Rejects if the call ends first. */
  async #collectResponses(...request: HandlerArguments): Promise<readonly unknown[]> {
    const signal = currentCall()?.signal
    const responses = await this.#runHandler(...request)
    // After the call has ended, an error from closing the generator can only be logged.
    const end = (): void => void responses.return().catch(internalError)
    signal?.addEventListener('abort', end, { once: true })
    if (signal?.aborted === true) end()
    const all: unknown[] = []
    try {
      for await (const response of responses) all.push(response)
    } finally {
      signal?.removeEventListener('abort', end)
    }
    signal?.throwIfAborted()
    return all
  }

  /** Runs a handler between Nest's start and end hooks, which tracing libraries use. */
  #runHandler(...[run, data, pattern, delivery, canUnpack]: HandlerArguments): Promise<HandlerResponses> {
    const call = currentCall()
    if (call === undefined) throw new Error(`the handler of '${pattern}' was invoked outside of a shoal call`)
    const context = new ShoalContext([call, pattern, delivery])
    const replace = canUnpack ? packException : unchanged
    const begin = this.onProcessingStartHook ?? ((_id, _context, done) => done()) // Nest 11.0 has no hooks
    return new Promise((resolve, reject) => {
      const work = async (): Promise<void> => {
        // The promise rejects only if an exception filter has thrown.
        const result: unknown = await run(data, context).catch(internalError)
        const responses = new HandlerResponses(result, replace, () =>
          this.onProcessingEndHook?.(this.transportId, context),
        )
        const first = responses.first()
        if (first !== undefined) await untilFirstResponse(first, call, this.#clock as NodeClock)
        resolve(responses)
      }
      Promise.resolve(begin(this.transportId, context, work)).catch(reject)
    })
  }
}

/**
 * Handlers with the same pattern and group share a subscription, because separate members would divide the events.
 * Their options must be equal, or the retries of one handler could repeat another handler that is not idempotent.
 */
function subscribersOf(handlers: readonly Handler[]): Subscriber[] {
  const subscribers = new Map<string, Subscriber>()
  for (const { route, run } of handlers) {
    // `queue` is the NATS name for a consumer group.
    const { queue, group = queue, ...extras }: SubscribeOptions & { queue?: string } = run.extras ?? {}
    const options = { group, retries: extras.retries, timeout: extras.timeout, maxInFlight: extras.maxInFlight }
    // A handler without a group has a key of its own.
    const key = JSON.stringify([route, group ?? subscribers.size])
    const shared = subscribers.get(key)
    if (shared === undefined) subscribers.set(key, { route, runs: [run], options })
    else if (SHARED_OPTIONS.every((name) => shared.options[name] === options[name])) shared.runs.push(run)
    else {
      throw invalidInput(
        `the handlers of '${route}' in the group '${group}' differ in retries, timeout or maxInFlight, so each would receive only some of the events; give them equal options or separate groups`,
      )
    }
  }
  return [...subscribers.values()]
}
