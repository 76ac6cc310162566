/**
 * Accompanies the calls of a client. While calls or streams are open, one timer keeps the process alive and refreshes
 * the view. An idle client has no such timer and sends nothing, so its next call may have to wait for a new view.
 */
import { outsideCalls } from '../base/async-context.js'
import type { Clock, Timer } from '../base/clock.js'
import { retryScope } from '../base/error-codes.js'
import { isRpcError, RpcError } from '../base/errors.js'
import { messageOf } from '../base/names.js'
import { within } from '../base/promises.js'
import type { RegistryEvent } from '../registry/index.js'
import type { OutgoingContext, Rpc } from '../rpc/index.js'
import type { ClusterClient } from './cluster-client.js'

const TICK_MS = 50
/** The age of the view at which it is refreshed: after a failure, in the background, and before a call is sent. */
const AGE_MS = { failed: 250, old: 5_000, stale: 10_000 } as const
/** After this wait, a call uses the view that it has, because instances may answer although gossip ports do not. */
const VIEW_WAIT_MS = 2_000
const CLOSE_WAIT_MS = 5_000

export class ClientCalls {
  /** Called after each refresh with the changes of the services, and with the cause if the refresh has failed. */
  onRefresh: (events: readonly RegistryEvent[], failure: string | undefined) => void = () => {}
  readonly #cluster: ClusterClient
  readonly #rpc: Rpc
  readonly #clock: Clock
  readonly #pending = new Set<Promise<unknown>>()
  #timer: Timer | undefined
  /** When the last refresh ended. This is wall-clock time, because monotonic time stops while a machine sleeps. */
  #refreshedAt: number
  #refreshing: Promise<void> | undefined
  #refreshFailure: string | undefined
  #hasFailed = false
  #closing: Promise<void> | undefined

  constructor(cluster: ClusterClient, rpc: Rpc, clock: Clock) {
    this.#clock = clock
    this.#refreshedAt = clock.wallMs()
    this.#cluster = cluster
    this.#rpc = rpc
    const attempted = (_call: unknown, error: RpcError | undefined): void => {
      if (error === undefined || error.code === 'OVERLOADED') return
      this.#hasFailed ||= retryScope(error.code) === 'soon' || error.executed === 'maybe'
    }
    rpc.observe({ attempted, called: () => {}, served: () => {} })
  }

  /** The outgoing middleware of the client. */
  run(call: OutgoingContext, next: () => Promise<unknown>): Promise<unknown> {
    if (this.#closing !== undefined)
      throw new RpcError('CLOSED', 'the client is closed, so the call was not sent', { executed: 'no' })
    this.#timer ??= this.#clock.setInterval(() => this.#tick(), TICK_MS)
    const answer = this.#send(call, next)
    this.#pending.add(answer)
    return answer.finally(() => this.#pending.delete(answer))
  }

  /** A stalled node stays suspect while its OS accepts connections. A view that cannot be refreshed proves nothing. */
  isBusy(node: string): boolean {
    const member = this.#cluster.members.find(({ name }) => name === node)
    return member?.state === 'suspect' && this.#refreshFailure === undefined
  }

  /** Refreshes the view now. Resolves with the cause if that fails. */
  refresh(): Promise<string | undefined> {
    return this.#refresh().then(() => this.#refreshFailure)
  }

  close(waitMs: number = CLOSE_WAIT_MS): Promise<void> {
    this.#closing ??= this.#close(waitMs)
    return this.#closing
  }

  async #close(waitMs: number): Promise<void> {
    const endAt = this.#clock.monotonicMs() + waitMs
    await within(Promise.allSettled(this.#pending), waitMs, this.#clock)
    await this.#rpc.drainAll(endAt - this.#clock.monotonicMs())
    this.#clock.clearTimer(this.#timer)
    await Promise.all([this.#rpc.close(), this.#cluster.close()])
  }

  async #send(call: OutgoingContext, next: () => Promise<unknown>): Promise<unknown> {
    const { forwarded } = this.#cluster
    // A call to all instances is not retried, so it cannot profit from a later refresh.
    const needsCurrentView = call.all || !this.#cluster.mayProvide(call.service)
    if (this.#ageMs() >= (needsCurrentView ? AGE_MS.failed : AGE_MS.stale))
      await within(this.#refresh(), Math.min(VIEW_WAIT_MS, call.remaining() / 2), this.#clock)
    else this.#refreshIfOld()
    const elsewhere = forwarded?.elsewhere(call.service)
    if (elsewhere !== undefined) throw new RpcError('NO_INSTANCES', elsewhere, { executed: 'no' })
    try {
      return await next()
    } catch (error) {
      if (isRpcError(error) && error.executed === 'no') this.#addAdvice(error)
      throw error
    }
  }

  #addAdvice(error: RpcError): void {
    const isDirect = this.#cluster.forwarded === undefined
    const isUnreachable = [error, ...error.attempts].some(({ code }) => code === 'UNREACHABLE')
    let advice = isUnreachable || error.code === 'NO_INSTANCES' ? this.#refreshFailure : undefined
    if (isDirect && isUnreachable && error.reason === undefined)
      advice ??= "if this machine cannot reach the address that the node advertises, forward its RPC port and set 'via'"
    if (!isDirect && error.code === 'NOT_PROVIDED') advice = 'forward the RPC port of a node that provides the service'
    if (advice === undefined) return
    const message = `${error.message}; ${advice}`
    Object.assign(error, { stack: error.stack?.replace(error.message, () => message), message })
  }

  #ageMs(): number {
    return Math.abs(this.#clock.wallMs() - this.#refreshedAt)
  }

  #tick(): void {
    const { peers, retryPauses } = this.#rpc.stats()
    if (this.#pending.size + peers.inFlight + peers.streams === 0) {
      this.#clock.clearTimer(this.#timer)
      this.#timer = undefined
    } else this.#refreshIfOld(retryPauses > 0)
  }

  #refreshIfOld(isRetrying = false): void {
    if (this.#ageMs() >= (this.#hasFailed || isRetrying ? AGE_MS.failed : AGE_MS.old)) void this.#refresh()
  }

  /** Concurrent callers share one refresh. Never rejects. */
  #refresh(): Promise<void> {
    this.#refreshing ??= outsideCalls(async () => {
      // A NAT or the peer may have dropped the connections unnoticed, and a call that is sent there has an unknown outcome.
      if (this.#ageMs() >= AGE_MS.stale) this.#rpc.renewConnections()
      this.#hasFailed = false
      this.#refreshFailure = await this.#cluster.refresh().then(
        () => undefined,
        (error) => messageOf(error, 'no answer'),
      )
      this.#refreshedAt = this.#clock.wallMs()
      this.#refreshing = undefined
      const events = this.#cluster.serviceEvents()
      if (this.#closing === undefined) this.onRefresh(events, this.#refreshFailure)
      for (const { type, instance } of events) if (type !== 'down') this.#rpc.handleInstance(instance.service)
      for (const { name, state } of this.#cluster.members) if (state === 'dead') this.#rpc.probe(name)
    })
    return this.#refreshing
  }
}
