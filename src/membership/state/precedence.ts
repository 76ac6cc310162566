/**
 * Decides whether an update about a member overrides the known state (SWIM 4.2; memberlist's aliveNode, suspectNode and
 * deadNode). Updates about this node follow the rules in `local-node.ts` instead.
 */
import type { MemberState } from '../core/member.ts'

/**
 * Updates above this incarnation are dropped, because the member could not refute them. Boot times reach it in 2097.
 */
export const INCARNATION_MAX = 0xf000_0000

interface Status {
  readonly state: MemberState
  readonly incarnation: number
}

/**
 * | update \ known | alive | suspect | dead | left |
 * |---|---|---|---|---|
 * | alive(i) | i > known | i > known | i > known | i > known |
 * | suspect(i) | i >= known | confirms, i >= known | never | never |
 * | dead(i) | i >= known | i >= known | never | never |
 * | left(i) | i >= known | i >= known | i >= known | never |
 *
 * memberlist ignores left(i) for a dead member. shoal accepts it, because that frees the name for a node that has
 * crashed and restarts at another address.
 */
export function supersedes(update: Status, known: Status): boolean {
  switch (update.state) {
    case 'alive':
      return update.incarnation > known.incarnation
    case 'left':
      return update.incarnation >= known.incarnation && known.state !== 'left'
    case 'suspect':
    case 'dead':
      return update.incarnation >= known.incarnation && (known.state === 'alive' || known.state === 'suspect')
  }
}

/**
 * Whether an `alive` message may give a member another address. The member must have left, or have been dead for long
 * enough. The incarnation does not matter, because a memberlist node starts at 1 again after a restart.
 */
export function mayMove(
  known: { state: MemberState; stateChangedAt: number },
  reclaimMs: number,
  now: number,
): boolean {
  if (known.state === 'left') return true
  return known.state === 'dead' && reclaimMs > 0 && now - known.stateChangedAt >= reclaimMs
}
