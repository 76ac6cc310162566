/** The thresholds that `doctor` and the service map share, so that they agree on what is a problem. */

/** Failures are a problem if they are at least this fraction of the calls. */
export const FAILING_SHARE = 0.05
/** A consumer group with fewer waiting events is not behind, because a small backlog is normal between deliveries. */
export const BACKLOG_MIN = 10

/** Whether too much load can cause a call to fail with this code. */
export function isLoadFailure(code: string): boolean {
  return code === 'OVERLOADED' || code === 'DEADLINE_EXCEEDED'
}
