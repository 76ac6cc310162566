import { describe, expect, it } from 'vitest'
import { randomInt, seededRandom } from '../../../src/base/random.ts'
import { HealthTracker, resolveHealthCheck } from '../../../src/registry/health-check.ts'
import {
  firstStep,
  type LifecycleInput,
  type LifecycleState,
  type LifecycleStep,
  nextStep,
} from '../../../src/registry/lifecycle.ts'

/** Returns the sequence of statuses, with `+hook` where a hook must run. */
function path(first: LifecycleStep, inputs: readonly LifecycleInput[]): string {
  const steps = [first]
  for (const input of inputs) steps.push(nextStep((steps.at(-1) as LifecycleStep).state, input))
  return steps.map(({ state, hook }) => (hook === undefined ? state.status : `${state.status}+${hook}`)).join(' ')
}

/** Like `path`, but starting from a running service. */
const started = (...inputs: LifecycleInput[]): string =>
  path(firstStep(false), ['started', ...inputs]).replace('starting+start ', '')

describe('a service', () => {
  it('runs its start hook before it runs', () => {
    expect(path(firstStep(false), ['started'])).toBe('starting+start running')
  })

  it('that starts paused is neither started nor listed until it is activated', () => {
    expect(path(firstStep(true), ['activate', 'started'])).toBe('paused starting+start running')
  })

  it('that is paused stays started, and resumes without a hook', () => {
    expect(started('pause', 'idle', 'activate')).toBe('running pausing paused running')
    expect(started('pause', 'activate', 'idle')).toBe('running pausing running running')
  })

  it('that is deactivated runs its stop hook, and its start hook when it is activated again', () => {
    expect(started('deactivate', 'stopped', 'activate', 'started')).toBe(
      'running stopping+stop stopped starting+start running',
    )
  })

  it('that failed to start is retried only while its requested state is active', () => {
    const failed = ['start-failed', 'retry', 'start-failed'] as const
    expect(path(firstStep(false), failed)).toBe('starting+start failed starting+start failed')
    expect(path(firstStep(false), ['start-failed', 'pause', 'retry'])).toBe('starting+start failed failed failed')
    expect(path(firstStep(false), ['start-failed', 'deactivate', 'retry'])).toBe(
      'starting+start failed stopped stopped',
    )
  })

  it('applies a command that was given during a hook when the hook has finished', () => {
    expect(path(firstStep(false), ['pause', 'started'])).toBe('starting+start starting pausing')
    expect(path(firstStep(false), ['deactivate', 'started'])).toBe('starting+start starting stopping+stop')
    expect(path(firstStep(false), ['deactivate', 'start-failed'])).toBe('starting+start starting stopped')
    expect(started('deactivate', 'activate', 'stopped')).toBe('running stopping+stop stopping starting+start')
  })

  it('that is unhealthy recovers only through its health checks, but still accepts commands', () => {
    expect(started('unhealthy', 'activate', 'healthy')).toBe('running failed failed running')
    expect(started('unhealthy', 'deactivate')).toBe('running failed stopping+stop')
    expect(started('pause', 'unhealthy')).toBe('running pausing pausing')
    expect(path(firstStep(false), ['start-failed', 'healthy'])).toBe('starting+start failed failed')
  })

  it('that is unhealthy stays failed after pause and resume, but not after a restart', () => {
    expect(started('unhealthy', 'pause', 'idle', 'activate', 'healthy')).toBe(
      'running failed pausing paused failed running',
    )
    expect(started('unhealthy', 'drain', 'activate')).toBe('running failed draining failed')
    expect(started('unhealthy', 'deactivate', 'stopped', 'activate', 'started')).toBe(
      'running failed stopping+stop stopped starting+start running',
    )
  })

  it('whose start was cancelled by a pause becomes paused', () => {
    expect(path(firstStep(false), ['pause', 'start-failed', 'activate'])).toBe(
      'starting+start starting paused starting+start',
    )
  })

  it('that is draining stays so until it is resumed or stopped', () => {
    expect(started('drain', 'idle', 'unhealthy', 'activate')).toBe('running draining draining draining running')
    expect(started('drain', 'deactivate')).toBe('running draining stopping+stop')
  })

  it('that is drained before it has started runs only after it is activated', () => {
    expect(path(firstStep(false), ['drain', 'started', 'activate'])).toBe('starting+start starting pausing running')
    expect(path(firstStep(false), ['start-failed', 'drain', 'retry', 'activate'])).toBe(
      'starting+start failed failed failed starting+start',
    )
    expect(started('deactivate', 'activate', 'drain', 'stopped')).toBe(
      'running stopping+stop stopping stopping stopped',
    )
    expect(path(firstStep(true), ['drain'])).toBe('paused paused')
  })

  it('is never listed during a hook or before it has started, for random sequences of inputs', () => {
    const inputs: LifecycleInput[] = [
      'activate',
      'pause',
      'deactivate',
      'drain',
      'retry',
      'started',
      'start-failed',
      'stopped',
      'idle',
      'unhealthy',
      'healthy',
    ]
    const random = seededRandom(7)
    let running = 0
    for (let run = 0; run < 500; run++) {
      let state: LifecycleState = firstStep(random() < 0.5).state
      let hook = state.status === 'starting' ? 'start' : undefined
      for (let i = 0; i < 40; i++) {
        const step = nextStep(state, inputs[randomInt(random, inputs.length)] as LifecycleInput)
        // Only one hook runs at a time: no hook starts before the previous one has been reported as finished.
        if (step.hook !== undefined) expect(['starting', 'stopping']).toContain(step.state.status)
        if (state.status === 'starting' && step.state.status === 'starting') expect(step.hook).toBeUndefined()
        if (step.state.status === 'running') {
          running++
          expect(step.state).toMatchObject({ isStarted: true, isHealthy: true, admin: 'active' })
        }
        state = step.state
        hook = step.hook
      }
      expect(hook === undefined || state.status === 'starting' || state.status === 'stopping').toBe(true)
    }
    expect(running).toBeGreaterThan(250)
  })
})

const isTrue = (): boolean => true

describe('health checks', () => {
  it('change the health only after the configured number of consecutive failures or successes', () => {
    const tracker = new HealthTracker({ failures: 3, successes: 2 })
    const verdicts = [false, false, true, false, false, false, false, true, false, true, true].map((passed) =>
      tracker.take(passed),
    )
    expect(verdicts.map((verdict) => verdict ?? '-').join(' ')).toBe('- - - - - unhealthy - - - - healthy')
  })

  it('default to an interval of 10 s, a timeout of 5 s and three failures', () => {
    const check = isTrue
    expect(resolveHealthCheck(check)).toEqual({
      check,
      interval: 10_000,
      timeout: 5_000,
      failures: 3,
      successes: 1,
      delay: 1_000,
    })
    expect(resolveHealthCheck({ check, interval: 200 }).timeout).toBe(200)
  })

  it.each([
    [{ check: 'yes' }, /must be a function/],
    [{ check: isTrue, interval: 0 }, /interval must .* got 0/],
    [{ check: isTrue, failures: 1.5 }, /failures must .* got 1.5/],
    [{ check: isTrue, delay: -1 }, /delay must .* got -1/],
  ])('reject invalid options by name: %o', (options, message) => {
    expect(() => resolveHealthCheck(options as never)).toThrow(message)
  })
})
