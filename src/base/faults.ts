/**
 * Lists the reasons of the fault codes that cover several causes, and creates those faults. Like codes, these reasons
 * are covered by semantic versioning. `test/docs/reference.test.ts` compares them with the error reference.
 */
import { ShoalError } from './errors.js'

/** The values of `reason` for each code. */
export interface FaultReasons {
  readonly STALLED: 'pause' | 'sustained-lag' | 'suspended'
  readonly OWN_ADDRESS: 'loopback' | 'gone' | 'offline' | 'elsewhere' | 'missing' | 'found'
  readonly OTHER_KEYS: 'bad-seal' | 'encrypted' | 'plaintext'
  readonly HOOK_FAILED: 'admit-member' | 'admit-merge' | 'authorize' | 'dead-letter' | 'dead-letter-timeout'
  readonly CALLER_REFUSED:
    | 'wrong-cluster'
    | 'wrong-node'
    | 'wrong-version'
    | 'wrong-codec'
    | 'tls-plaintext'
    | 'tls-to-plaintext'
    | 'tls-wrong-key'
    | 'tls-without-key'
    | 'tls-no-certificate'
    | 'tls-untrusted'
    | 'tls-expired'
    | 'tls-wrong-name'
    | 'tls-distrusted'
    | 'tls-broken-off'
    | 'tls-version'
    | 'tls-resumed'
    | 'tls-timeout'
    | 'tls-too-long'
    | 'tls-failed'
    | `cast-${string}`
  readonly TLS_EXPIRES: 'cert' | 'ca' | 'crl'
  readonly REMOTE: 'handler-bug' | 'one-way-failed' | 'event-failed' | 'invalid-result'
  readonly EVENT_LOST: 'not-delivered' | 'given-up' | 'socket-io-full' | 'socket-io-unsendable'
  readonly SERVICE_FAILED:
    | 'start-failed'
    | 'start-timeout'
    | 'start-cancelled'
    | 'stop-timeout'
    | 'unhealthy'
    | 'handler-overdue'
    | 'drain-hook-failed'
    | 'leave-hook-failed'
    | 'leave-hook-timeout'
    | 'after-close-failed'
    | 'after-close-timeout'
    | 'records-unauthorized'
    | 'records-refused'
    | 'records-dropped'
    | 'records-not-handed-over'
    | 'records-lost'
    | 'worker-failed'
    | 'election-failed'
    | 'run-ids-dropped'
    | 'run-ids-not-handed-over'
    | 'run-ids-unreadable'
    | 'socket-io-unreachable'
  readonly NOT_RUN: 'aborted' | 'lost' | 'not-repeated' | 'no-quorum' | 'too-late' | 'leaving' | 'drained' | 'overlap'
  readonly RUN_INTERRUPTED: 'aborted' | 'lost'
}

/** Creates an error whose code needs a reason. */
export function createFault<Code extends keyof FaultReasons>(
  code: Code,
  reason: FaultReasons[Code],
  message: string,
  cause?: unknown,
): ShoalError {
  return new ShoalError(code, message, cause === undefined ? { reason } : { cause, reason })
}
