/**
 * The state machine of one locally provided service. From the operator's commands and from reported events, it derives
 * the service's status and the hook to run next. It is pure: the node runs the hooks and owns the timers.
 */
import { unreachable } from '../base/errors.ts'
import type { ServiceStatus } from './records/record.ts'

/**
 * The requested state of a service: `active` runs it, `pause` keeps it started but rejects calls, and `inactive` stops
 * it.
 */
export type AdminStatus = 'active' | 'pause' | 'inactive'

/** Input to a service's life cycle: the first five are commands, the rest report what happened. */
export type LifecycleInput =
  | 'activate'
  | 'pause'
  | 'deactivate'
  | 'drain'
  | 'retry'
  | 'started'
  | 'start-failed'
  | 'stopped'
  | 'idle' // The service's last running call has finished.
  | 'unhealthy'
  | 'healthy'

export interface LifecycleState {
  readonly admin: AdminStatus
  readonly status: ServiceStatus
  /** True from the end of the start hook to the end of the stop hook. */
  readonly isStarted: boolean
  /** False after failed health checks, until they pass again or the service is stopped. */
  readonly isHealthy: boolean
}

export interface LifecycleStep {
  readonly state: LifecycleState
  /** The hook to run now. The caller reports its result as `started`, `start-failed` or `stopped`. */
  readonly hook: 'start' | 'stop' | undefined
}

/**
 * Returns the initial step of a new service. With `paused`, the service is neither started nor listed until `activate`.
 */
export function firstStep(paused: boolean): LifecycleStep {
  if (paused) return withoutHook({ admin: 'pause', status: 'paused', isStarted: false, isHealthy: true })
  return starting('active')
}

/**
 * Applies one input according to this transition table, in which "-" means no change.
 *
 * | status | activate | pause | deactivate | drain |
 * |---|---|---|---|---|
 * | starting | - | deferred | deferred | as pause |
 * | running | - | pausing | stopping | draining |
 * | pausing | running | - | stopping | draining |
 * | paused, started | running | - | stopping | draining |
 * | paused, not started | starting | - | stopped | - |
 * | draining | running | pausing | stopping | - |
 * | stopping | deferred | deferred | - | cancels a deferred command |
 * | stopped | starting | starting, then paused | - | - |
 * | failed, not started | starting | suspends retries | stopped | as pause |
 * | failed, started | - | pausing | stopping | draining |
 *
 * A deferred command takes effect when the running hook has finished. The other inputs cause these transitions:
 *
 * - `started`: from starting to running, unless a command was deferred.
 * - `start-failed`: from starting to failed, unless a command was deferred.
 * - `stopped`: from stopping to stopped, unless a command was deferred.
 * - `retry`: from failed and not started to starting.
 * - `idle`: from pausing to paused.
 * - `unhealthy` and `healthy`: from running to failed, and back.
 *
 * A service whose health checks have failed becomes failed wherever the table says running, because only passing checks
 * restore it. Draining a service that has not started keeps it from starting during the drain.
 */
export function nextStep(state: LifecycleState, input: LifecycleInput): LifecycleStep {
  switch (input) {
    case 'activate':
      return activate({ ...state, admin: 'active' })
    case 'pause':
      return pause({ ...state, admin: 'pause' })
    case 'deactivate':
      return deactivate({ ...state, admin: 'inactive' })
    case 'drain':
      return drain(state)
    case 'retry':
      return state.status === 'failed' && !state.isStarted && state.admin === 'active'
        ? starting(state.admin)
        : withoutHook(state)
    case 'started':
      return state.status === 'starting'
        ? applyAdminStatus({ ...state, isStarted: true, status: 'running' })
        : withoutHook(state)
    case 'start-failed':
      return withoutHook(
        state.status === 'starting' ? { ...state, status: STATUS_AFTER_FAILED_START[state.admin] } : state,
      )
    case 'stopped':
      return state.status === 'stopping'
        ? applyAdminStatus({ ...state, isStarted: false, isHealthy: true, status: 'stopped' })
        : withoutHook(state)
    case 'idle':
      return withoutHook(state.status === 'pausing' ? { ...state, status: 'paused' } : state)
    case 'unhealthy':
      return withoutHook(state.status === 'running' ? { ...state, status: 'failed', isHealthy: false } : state)
    case 'healthy':
      return withoutHook(
        state.status === 'failed' && state.isStarted ? { ...state, status: 'running', isHealthy: true } : state,
      )
    default:
      return unreachable(input)
  }
}

/** The status after a failed start hook, for each requested state. */
const STATUS_AFTER_FAILED_START: Readonly<Record<AdminStatus, ServiceStatus>> = {
  active: 'failed',
  pause: 'paused',
  inactive: 'stopped',
}

/** True while a hook is running. Commands are deferred until the hook has finished. */
export function isInTransition({ status }: LifecycleState): boolean {
  return status === 'starting' || status === 'stopping'
}

/** Applies the operator's latest command after a hook has finished. */
function applyAdminStatus(state: LifecycleState): LifecycleStep {
  if (state.admin === 'active') return activate(state)
  return state.admin === 'pause' ? pause(state) : deactivate(state)
}

function activate(state: LifecycleState): LifecycleStep {
  if (isInTransition(state) || state.status === 'running') return withoutHook(state)
  if (!state.isStarted) return starting(state.admin)
  return withoutHook({ ...state, status: state.isHealthy ? 'running' : 'failed' })
}

function pause(state: LifecycleState): LifecycleStep {
  if (isInTransition(state) || state.status === 'paused' || state.status === 'pausing') return withoutHook(state)
  if (state.isStarted) return withoutHook({ ...state, status: 'pausing' })
  return state.status === 'stopped' ? starting(state.admin) : withoutHook(state)
}

function deactivate(state: LifecycleState): LifecycleStep {
  if (isInTransition(state) || state.status === 'stopped') return withoutHook(state)
  return state.isStarted
    ? { state: { ...state, status: 'stopping' }, hook: 'stop' }
    : withoutHook({ ...state, status: 'stopped' })
}

function drain(state: LifecycleState): LifecycleStep {
  if (state.status === 'stopping') return withoutHook({ ...state, admin: 'inactive' })
  if (state.isStarted) return withoutHook({ ...state, status: 'draining' })
  return withoutHook(state.admin === 'active' ? { ...state, admin: 'pause' } : state)
}

function starting(admin: AdminStatus): LifecycleStep {
  return { state: { admin, status: 'starting', isStarted: false, isHealthy: true }, hook: 'start' }
}

function withoutHook(state: LifecycleState): LifecycleStep {
  return { state, hook: undefined }
}
