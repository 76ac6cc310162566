/**
 * The only differences that the simulation accepts under faults. Each is a corrected result, or a break that
 * the upgrade steps name. An exclusion excuses only certain calls, and all other calls are still compared.
 */
import type { Method } from '../../dependencies/program.js'
import type { CallOutcome, FaultProgram } from './program.js'

export interface FaultExclusion {
  readonly name: string
  readonly releases: readonly string[]
  /** Only this share of the seeds may need the exclusion. */
  readonly shareOfSeedsMax: number
  readonly excuses: (call: CallOutcome, program: FaultProgram) => boolean
}

const BEFORE_1_2 = ['1.0.0', '1.1.0']
/** The time until the first health check, and between the checks of an instance that has not been healthy yet. */
const CHECK_MS = 1_000
/** If the first check hangs, the second check starts at most this much later. */
const HUNG_CHECK_MS = 10_000
const GOSSIP_MS = 500
/** At lower rates, a service's own retry budget must be enough. */
const PEAK_CALLS_PER_SECOND_MIN = 80

export const FAULT_EXCLUSIONS: readonly FaultExclusion[] = [
  {
    name: 'remaining break: calls to other services do not refill the retry budget of a service',
    releases: BEFORE_1_2,
    shareOfSeedsMax: 0.1,
    excuses: ({ flow, atMs, errorCode }, { application, incident }) =>
      flow.method.service === application.sick &&
      flow.perSecond >= PEAK_CALLS_PER_SECOND_MIN &&
      errorCode === 'UNAVAILABLE' &&
      atMs <= incident.durationMs,
  },
  {
    name: 'corrected result: an instance whose first health check fails is delisted until its checks pass',
    releases: BEFORE_1_2,
    shareOfSeedsMax: 0.05,
    excuses: ({ flow, replacementAgeMs }, program) => {
      const { healthCheck, coldStart } = program
      if (healthCheck === undefined || healthCheck.failures !== undefined || coldStart.durationMs < CHECK_MS)
        return false
      if (replacementAgeMs === undefined || !waitsForSickService(flow.method, program)) return false
      const failingMs = coldStart.fault === 'hangs' ? HUNG_CHECK_MS : coldStart.durationMs
      return replacementAgeMs <= failingMs + (healthCheck.successes ?? 1) * CHECK_MS + GOSSIP_MS
    },
  },
]

/** A method also waits if it shares its `maxInFlight` with a method that calls the sick service. */
function waitsForSickService(method: Method, { application: { sick, methods } }: FaultProgram): boolean {
  const { service } = method
  const sharing = service.hasSharedLimit ? methods.filter((each) => each.service === service) : [method]
  return service === sick || sharing.flatMap((each) => each.dependencies).some((call) => call.method.service === sick)
}
