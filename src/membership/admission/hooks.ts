/**
 * Calls the user's admission hooks, which keep nodes out of the cluster. Only `true` admits a node. A hook that throws,
 * rejects or returns anything else refuses it. `pending.ts` limits how long a hook may take.
 */
import { isThenable } from '../../base/promises.ts'
import type { MergeRequest, Question } from '../core/effects.ts'
import type { Member } from '../core/member.ts'

/** `true` admits the node. `false` refuses it, and so does a string, which is the reason. */
export type HookVerdict = boolean | string

export interface AdmissionHooks {
  /**
   * Decides whether a node may enter the member list. Called for a node that is new, has returned, or has changed its
   * tags or address. A refused node is not gossiped further, and the hook is not called for it again for 30 s. If the
   * hook does not answer within 5 s, the node is refused.
   */
  readonly admitMember?: (member: Member) => HookVerdict | PromiseLike<HookVerdict>
  /**
   * Called on both sides of a join, before the two member lists are merged. A refusal leaves both lists unchanged, and
   * the join fails with the reason. If the hook does not answer within 5 s, the join is refused. If a seed is slow, the
   * join is retried on a second connection, and the hook may be called again.
   *
   * This hook is not access control, because a peer can exchange state without marking the exchange as a join. Use
   * `admitMember`, `allow` or `keys` for that.
   */
  readonly admitMerge?: (merge: MergeRequest) => HookVerdict | PromiseLike<HookVerdict>
}

/** The reason for a refusal, or undefined if the node is admitted. */
export type Refusal = string | undefined

interface HookParts {
  readonly hooks: AdmissionHooks
  readonly settle: (refusal: Refusal) => void
  readonly failed: (hook: keyof AdmissionHooks, cause: unknown) => void
}

/**
 * Calls the hook for this question, and then calls `settle` exactly once. That is synchronous unless the hook returns a
 * promise.
 */
export function askAdmissionHook(question: Question, { hooks, settle, failed }: HookParts): void {
  const hook = question.kind === 'member' ? 'admitMember' : 'admitMerge'
  const fail = (cause: unknown): void => {
    failed(hook, cause)
    settle(`the hook ${hook} failed`)
  }
  try {
    const verdict =
      question.kind === 'member' ? hooks.admitMember?.(question.member) : hooks.admitMerge?.(question.merge)
    if (isThenable(verdict)) verdict.then((late) => settle(refusalOf(late, hook)), fail)
    else settle(refusalOf(verdict, hook))
  } catch (cause) {
    fail(cause)
  }
}

function refusalOf(verdict: unknown, hook: string): Refusal {
  if (verdict === true) return undefined
  if (typeof verdict === 'string') return verdict
  return verdict === false ? `${hook} returned false` : `${hook} returned neither true, false nor a reason`
}
