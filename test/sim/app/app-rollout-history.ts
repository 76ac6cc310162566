/** What happened while two releases were rolled forward and back, and the checks that it must pass. */
import { type Check, checkOperations, type Operation } from '../../soak/checker.ts'
import type { CallStyle, Counter, Routing } from './app-counters.ts'
import type { ProcessRecord } from './app-history.ts'
import type { Release, VersionedService } from './app-rollout-plan.ts'

export interface VersionedCall extends Operation {
  readonly caller: ProcessRecord
  readonly service: VersionedService
  readonly style: CallStyle
  /** A call by name has no contract, so no version is promised to its caller. */
  readonly routing: Routing
  /** The release of the caller. */
  readonly release: Release
  /** The release of each execution, in the order of `executors`. */
  readonly ranOn: Release[]
  /** The remote attempts, and whether the caller listed the target with another version when the attempt began. */
  readonly attempts: { readonly node: string; readonly knewOtherVersion: boolean }[]
  readonly expectedCents: number
  /** The result or the items of the stream, as the caller's contract reads them. */
  readonly receivedCents: number[]
  /** Whether the call was made after the rollback, when the cluster had recovered. */
  readonly mustSucceed: boolean
}

export interface VersionWarning {
  readonly process: ProcessRecord
  readonly service: VersionedService
  readonly kind: 'older-provider' | 'other-major'
}

export interface RolloutHistory {
  readonly calls: VersionedCall[]
  readonly warnings: VersionWarning[]
}

/** Returns a sentence for each broken promise. */
export function checkRollout({ calls, warnings }: RolloutHistory): string[] {
  const forbid = (rule: string, isViolation: (call: VersionedCall) => boolean): Check => ({
    rule,
    violations: calls.filter(isViolation).map(describeCall),
  })
  const forbidWarning = (rule: string, isViolation: (warning: VersionWarning, index: number) => boolean): Check => ({
    rule,
    violations: warnings
      .filter(isViolation)
      .map(({ process, service, kind }) => `${process.process} reported ${kind} for ${service.name}`),
  })
  const survivors = new Set(calls.map(({ caller }) => caller).filter(({ exit }) => exit?.how !== 'crash'))
  const checks = [
    ...checkOperations(calls, survivors),
    forbid('Nothing ran twice that a provider calls non-idempotent', (call) => {
      return call.ranOn.length > 1 && hasNonIdempotentRun(call)
    }),
    forbid("'compatible' gave no wrong answer and reached no incompatible version", (call) => {
      return isRestricted(call) && (isWrong(call) || hasIncompatibleRun(call))
    }),
    forbid("'any' gave no wrong answer without a warning", (call) => {
      if (call.routing !== 'any version' || !isWrong(call) || hasUndiscoveredChange(call)) return false
      return !warnings.some((warning) => explains(warning, call))
    }),
    forbid('Calls succeeded after the rollback', (call) => {
      return call.mustSucceed && (call.answer?.outcome !== 'ok' || isWrong(call))
    }),
    forbidWarning('Every warning had a cause', (warning) => !calls.some((call) => explains(warning, call))),
    forbidWarning('A node warned only once about each service', ({ process, service }, index) => {
      return warnings.slice(0, index).some((other) => other.process === process && other.service === service)
    }),
  ]
  return checks.flatMap(({ rule, violations }) => violations.map((violation) => `${rule}, but: ${violation}`))
}

export function* countersOfRollout({ calls, warnings }: RolloutHistory): Generator<Counter> {
  for (const { kind } of warnings) yield `rollout: warning ${kind}`
  for (const call of calls) {
    const { service, style, routing, release, ranOn, answer } = call
    const numbering = service.old.version.startsWith('0.') ? '0.x' : '1.x'
    if (ranOn.some((each) => each !== release)) {
      yield `rollout: reached the other release: ${style}`
      yield `rollout: reached the other release: ${routing}`
    }
    if (routing === 'any version' && isWrong(call)) yield `rollout: wrong answer from any version: ${numbering}`
    if (isRestricted(call) && answer?.code === 'NO_INSTANCES') yield `rollout: no compatible instance: ${numbering}`
    if (new Set(ranOn).size > 1) yield 'rollout: call ran on both releases'
    // The caller's contract alone would allow a second run of these calls.
    const isDisputed = routing !== 'by name' && service[release].isIdempotent && hasNonIdempotentRun(call)
    if (!isDisputed) continue
    yield `rollout: only the caller says idempotent: ${release === 'new' ? 'gained' : 'lost'}`
    if (style === 'hedged call') yield 'rollout: only the caller says idempotent: hedged'
    if (answer?.outcome === 'maybe') yield 'rollout: only the caller says idempotent: no reply'
    if (!service.hasOtherIdempotentMethod) yield 'rollout: only the caller says idempotent: no method options'
  }
}

function isRestricted({ routing }: VersionedCall): boolean {
  return routing === 'compatible node' || routing === 'compatible contract'
}

function isWrong({ expectedCents, receivedCents }: VersionedCall): boolean {
  return receivedCents.some((cents) => cents !== expectedCents)
}

/**
 * A caller cannot warn about a provider that has changed its version until gossip reports that change. This excuses a
 * call only if all of its attempts began before that report. A node always knows the version of its local instance.
 */
function hasUndiscoveredChange({ executors, ranOn, release, attempts }: VersionedCall): boolean {
  if (attempts.some(({ knewOtherVersion }) => knewOtherVersion)) return false
  const targets = attempts.map(({ node }) => node)
  const others = executors.filter((_, index) => ranOn[index] !== release)
  return others.length > 0 && others.every(({ process }) => targets.includes(process.replace(/#.*/, '')))
}

function hasNonIdempotentRun({ service, ranOn }: VersionedCall): boolean {
  return ranOn.some((release) => !service[release].isIdempotent)
}

function hasIncompatibleRun(call: VersionedCall): boolean {
  return mismatchOf(call) !== undefined && call.ranOn.some((each) => each !== call.release)
}

/** Returns why the other release cannot serve this call, or undefined if it can. */
function mismatchOf({ service: { change }, release }: VersionedCall): VersionWarning['kind'] | undefined {
  if (change === 'break') return 'other-major'
  return change === 'addition' && release === 'new' ? 'older-provider' : undefined
}

/** The call need not have run, because a node warns when it sends a call. */
function explains({ process, service, kind }: VersionWarning, call: VersionedCall): boolean {
  return (
    call.caller === process && call.service === service && call.routing === 'any version' && mismatchOf(call) === kind
  )
}

function describeCall(call: VersionedCall): string {
  const { id, style, routing, service, caller, release, ranOn, executors, answer } = call
  const contract = (of: Release): string => `${service[of].version}${service[of].isIdempotent ? ', idempotent' : ''}`
  const runs = ranOn.map((each, index) => `${executors[index]?.process} (${contract(each)})`)
  return (
    `${style} ${id} (${routing}) from ${caller.process} (${contract(release)}) ran on ${runs.join(' and ') || 'no process'}, ` +
    `answered ${answer?.code ?? answer?.outcome}, and paid [${call.receivedCents}] for ${call.expectedCents} cents`
  )
}
