/**
 * Runs the life of one provided service: its hooks, health checks and retries. `registry/lifecycle.ts` decides which state
 * follows which. The registry lists the service by this state, and rpc admits calls by it; a service is always delisted
 * before anything it needs is taken away.
 */
import type { Clock, Timer } from '../../base/clock.js'
import { asError, ShoalError } from '../../base/errors.js'
import {
  firstStep,
  type LifecycleInput,
  type LifecycleState,
  type LifecycleStep,
  nextStep,
  type Registry,
  type ResolvedHealthCheck,
  type ServiceStatus,
} from '../../registry/index.js'
import type { Rpc } from '../../rpc/index.js'
import { HealthProbe } from './health-probe.js'
import { type ServiceHook, ServiceHooks } from './service-hooks.js'

export interface ServiceLifeParts {
  readonly service: string
  readonly clock: Clock
  readonly registry: Registry
  readonly rpc: Rpc
  readonly start: ServiceHook | undefined
  readonly stop: ServiceHook | undefined
  readonly healthCheck: ResolvedHealthCheck | undefined
  /** Limit for one run of the start hook. */
  readonly startTimeoutMs: number
  readonly paused: boolean
  /** Whether an operator has drained the service, or its node. */
  readonly isDrained: () => boolean
  /** Sends out what the registry has to say. */
  readonly flush: () => void
  readonly onWithdrawn: () => void
  /** A hook or a health check failed. */
  readonly onFault: (error: Error) => void
}

export interface OrderDetails {
  readonly reason?: string | undefined
  /** How long running calls may take to finish before the stop hook runs. */
  readonly finishMs?: number
}

/** Pause between two runs of a start hook that fails. */
const RETRY_MS = 5_000
/** A stop hook that takes longer is not waited for. */
export const STOP_HOOK_MS = 10_000
const FINISH_MS = 5_000
/** In these the provider wants no more calls, and waits for those that run. */
const ENDING: ReadonlySet<ServiceStatus> = new Set(['pausing', 'paused', 'draining', 'stopping', 'stopped'])
const DRAINED = 'drained by an operator'

export class ServiceLife {
  readonly #parts: ServiceLifeParts
  readonly #hooks: ServiceHooks
  readonly #probe: HealthProbe | undefined
  #state: LifecycleState
  /** Why the service is paused or failed. */
  #reason: string | undefined
  #isWithdrawn = false
  /** Set when the node leaves or closes. */
  #end: Promise<void> | undefined
  #retryTimer: Timer | undefined
  /** The current or last run of the start hook. */
  #starting: Promise<void> | undefined
  /** The current or last stop: the wait for calls to finish, which `#hurry` ends, then the stop hook. */
  #stopping: Promise<void> | undefined
  #hurry = (): void => {}
  #finishMs = FINISH_MS
  #startError: Error | undefined
  #unhealthyReason: string | undefined
  /** Callers of `change`. */
  readonly #waiting = new Set<() => void>()

  constructor(parts: ServiceLifeParts) {
    this.#parts = parts
    this.#state = firstStep(parts.paused).state
    this.#hooks = new ServiceHooks({ ...parts, stopTimeoutMs: STOP_HOOK_MS })
    const { healthCheck: options, service, clock } = parts
    if (options === undefined) return
    this.#probe = new HealthProbe({ service, clock, options, onChange: (health, why) => this.#judge(health, why) })
  }

  get state(): LifecycleState {
    return this.#state
  }

  /** As callers see it. An operator's drain only hides a running service: the provider's orders and checks go on beneath it. */
  get status(): ServiceStatus {
    return this.#isHidden(this.#state) ? 'draining' : this.#state.status
  }

  get reason(): string | undefined {
    return this.#isHidden(this.#state) ? DRAINED : this.#reason
  }

  /** Withdrawn, or ended with its node: it will not run again. */
  get isOver(): boolean {
    return this.#isWithdrawn || this.#end !== undefined
  }

  get isWithdrawn(): boolean {
    return this.#isWithdrawn
  }

  begin(): void {
    this.#enter(firstStep(this.#parts.paused), undefined)
  }

  /** Carries out an order of the provider, now or as soon as the hook that runs has ended. Ignored once its node ends it. */
  order(input: LifecycleInput, { reason, finishMs = this.#finishMs }: OrderDetails = {}): void {
    if (this.#end !== undefined) return
    this.#finishMs = finishMs
    const wasStarting = this.#state.status === 'starting'
    this.#apply(input, input === 'activate' && !this.#state.isHealthy ? this.#unhealthyReason : reason)
    if (wasStarting && this.#state.admin !== 'active') this.#hooks.cancelStart()
  }

  /** `isDrained` has changed. */
  handleDrain(): void {
    if (this.isOver || this.#state.status !== 'running') return
    this.#list(this.#state, this.#reason)
  }

  /** Resolves at the next change of state, or after `limitMs`. */
  change(limitMs?: number): Promise<void> {
    return new Promise((resolve) => {
      const done = (): void => {
        this.#parts.clock.clearTimer(timer)
        this.#waiting.delete(done)
        resolve()
      }
      const timer = limitMs === undefined ? undefined : this.#parts.clock.setTimeout(done, limitMs)
      this.#waiting.add(done)
    })
  }

  startFailed(what: string): ShoalError {
    const why = this.#startError === undefined ? '' : `: ${this.#startError.message}`
    return new ShoalError('SERVICE_FAILED', `service '${this.#parts.service}' ${what}${why}`, {
      cause: this.#startError,
    })
  }

  /** Takes the service away from registry and rpc at once. No hooks are run. */
  withdraw(): void {
    if (this.#isWithdrawn) return
    this.#isWithdrawn = true
    const { service, clock, registry, rpc, flush, onWithdrawn } = this.#parts
    clock.clearTimer(this.#retryTimer)
    this.#probe?.stop()
    this.#hooks.cancelStart()
    this.#state = { ...this.#state, admin: 'inactive', status: 'stopped', isStarted: false }
    registry.withdraw(service, clock.wallMs())
    flush()
    rpc.services.remove(service)
    onWithdrawn()
    this.#wake()
  }

  /** The node leaves or closes: runs the stop hook, if the service was started. Never rejects. */
  end(): Promise<void> {
    this.#end ??= this.#runEnd()
    return this.#end
  }

  /** Resolves when `end` has finished; at once if it was never called. */
  async ended(): Promise<void> {
    await this.#end
  }

  async #runEnd(): Promise<void> {
    this.#parts.clock.clearTimer(this.#retryTimer)
    this.#probe?.stop()
    this.#hooks.finish()
    this.#wake()
    await this.#starting
    const { isStarted, status } = this.#state
    if (status === 'stopping') {
      this.#hurry()
      await this.#stopping
    } else if (isStarted) await this.#hooks.stop()
  }

  #apply(input: LifecycleInput, reason: string | undefined): void {
    const step = nextStep(this.#state, input)
    const changes = step.state.status !== this.#state.status || step.hook !== undefined
    if (changes || (input === 'pause' && reason !== undefined)) {
      this.#enter(step, reason)
      return
    }
    this.#state = step.state // the order is obeyed later, or changes nothing
    this.#wake()
  }

  #enter(step: LifecycleStep, reason: string | undefined): void {
    const { service, rpc } = this.#parts
    const { state, hook } = this.#withoutHook(step)
    const isIdle = state.status === 'pausing' && rpc.services.running(service) === 0
    this.#list(isIdle ? nextStep(state, 'idle').state : state, reason)
    this.#follow(hook)
    this.#wake()
  }

  /** The registry comes first because it may throw: what it lists and what rpc admits must not differ. */
  #list(next: LifecycleState, reason: string | undefined): void {
    const { service, clock, registry, rpc, flush } = this.#parts
    const listed = this.#isHidden(next)
      ? ({ status: 'draining', reason: DRAINED } as const)
      : { status: next.status, reason }
    registry.setStatus(service, { ...listed, at: clock.wallMs() })
    this.#state = next
    this.#reason = reason
    flush()
    rpc.services.setDraining(ENDING.has(listed.status), service)
  }

  #isHidden({ status }: LifecycleState): boolean {
    return status === 'running' && this.#parts.isDrained()
  }

  /** Skips a hook that the provider did not give. A stop still has to wait for running calls. */
  #withoutHook(step: LifecycleStep): LifecycleStep {
    const { hook } = step
    if (hook === undefined || this.#parts[hook] !== undefined) return step
    if (hook === 'stop' && this.#parts.rpc.services.running(this.#parts.service) > 0) return step
    return this.#withoutHook(nextStep(step.state, hook === 'start' ? 'started' : 'stopped'))
  }

  /** Starts what belongs to the new state: checks, a hook, a wait or a retry. */
  #follow(hook: 'start' | 'stop' | undefined): void {
    const { status, isStarted, admin } = this.#state
    this.#parts.clock.clearTimer(this.#retryTimer)
    const isChecked = status === 'running' || (status === 'failed' && isStarted)
    if (!isChecked) this.#probe?.stop()
    else if (this.#probe?.isOn === false) this.#probe.start(this.#state.isHealthy)
    if (hook === 'start') this.#starting = this.#runStart()
    else if (hook === 'stop') this.#stopping = this.#runStop()
    else if (status === 'pausing') void this.#waitIdle()
    else if (status === 'failed' && !isStarted && admin === 'active')
      this.#retryTimer = this.#parts.clock.setTimeout(() => this.#apply('retry', undefined), RETRY_MS)
  }

  async #runStart(): Promise<void> {
    try {
      const isStarted = await this.#hooks.start()
      this.#startError = undefined
      if (this.#isWithdrawn && isStarted) await this.#hooks.stop()
      this.#report(isStarted ? 'started' : 'start-failed', this.#state.admin === 'pause' ? this.#reason : undefined)
      if (!isStarted) this.#report('retry', undefined) // starts again if it was resumed after the cancelling order
    } catch (thrown) {
      this.#startError = asError(thrown)
      this.#parts.onFault(this.#startError)
      this.#report('start-failed', this.#startError.message)
    }
  }

  async #runStop(): Promise<void> {
    const hurried = new Promise<void>((resolve) => {
      this.#hurry = resolve
    })
    await Promise.race([this.#parts.rpc.drain(this.#parts.service, this.#finishMs), hurried])
    await this.#hooks.stop()
    this.#report('stopped', undefined)
  }

  async #waitIdle(): Promise<void> {
    const { service, rpc } = this.#parts
    while (!this.isOver && this.#state.status === 'pausing') {
      await rpc.services.idle(service)
      if (rpc.services.running(service) === 0) this.#report('idle', this.#reason)
    }
  }

  /** A hook may end after the service was withdrawn. */
  #report(input: LifecycleInput, reason: string | undefined): void {
    if (!this.#isWithdrawn) this.#apply(input, reason)
  }

  #judge(health: 'healthy' | 'unhealthy', why: string | undefined): void {
    this.#unhealthyReason = why
    if (health === 'unhealthy') {
      const message = `service '${this.#parts.service}' is unhealthy: ${why ?? 'its health check failed'}`
      this.#parts.onFault(new ShoalError('SERVICE_FAILED', message))
    }
    this.#report(health, why)
  }

  #wake(): void {
    for (const done of [...this.#waiting]) done()
  }
}
