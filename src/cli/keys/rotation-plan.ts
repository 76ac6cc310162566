/**
 * Plans the next step of a key rotation: add the new key everywhere, use it everywhere, then remove the old keys. The
 * step depends only on the current keys of all nodes. An interrupted rotation therefore resumes where it stopped, and a
 * node that has joined or restarted catches up before the other nodes proceed.
 */
import type { KeyState } from '../../node/diagnostics/control.ts'
import type { NodeResult } from '../control-client.ts'
import type { Suggest } from '../suggestion.ts'
import { formatNames } from '../text.ts'

/** All keys are given as fingerprints. */
export interface RotationGoal {
  readonly newKey: string
  /** Only these keys are removed, because any other key may belong to a concurrent rotation by another operator. */
  readonly oldKeys: readonly string[]
  readonly ignoresDead: boolean
}

export type RotationStep =
  | { readonly type: 'add' | 'use' | 'remove'; readonly nodes: readonly string[] }
  /** `stop` is final. After `unsettled`, a new survey may succeed. */
  | { readonly type: 'stop' | 'unsettled'; readonly reason: string }
  | { readonly type: 'done' }

export function nextRotationStep(
  survey: readonly NodeResult<KeyState>[],
  { newKey, oldKeys, ignoresDead }: RotationGoal,
  suggest: Suggest,
): RotationStep {
  const failed = survey.filter(({ error }) => error !== undefined)
  if (failed.length > 0) {
    const isFinal = failed.some(({ error }) => error?.code === 'OLDER' || error?.code === 'UNAUTHORIZED')
    const names = formatNames(failed.map(({ node }) => node))
    return { type: isFinal ? 'stop' : 'unsettled', reason: `${names} cannot take part in the rotation` }
  }
  const asked = new Set(survey.map(({ node }) => node))
  const unasked = (state: 'live' | 'dead'): string[] =>
    [...new Set(survey.flatMap(({ value }) => value?.[state] ?? []))].filter((name) => !asked.has(name))
  const unknown = unasked('live')
  if (unknown.length > 0)
    return {
      type: 'unsettled',
      reason: `nodes disagree about whether these members are alive: ${formatNames(unknown)}`,
    }
  const lacking = (lacks: (keys: readonly string[]) => boolean): string[] =>
    survey.filter(({ value }) => lacks(value?.keys ?? [])).map(({ node }) => node)
  const rounds = [
    { type: 'add', nodes: lacking((keys) => !keys.includes(newKey)) },
    { type: 'use', nodes: lacking((keys) => keys[0] !== newKey) },
    { type: 'remove', nodes: lacking((keys) => keys.some((key) => oldKeys.includes(key))) },
  ] as const
  const round = rounds.find(({ nodes }) => nodes.length > 0)
  if (round === undefined) return { type: 'done' }
  const dead = ignoresDead ? [] : unasked('dead')
  const [first] = dead
  if (first === undefined) return round
  const fix = `if they are permanently gone, pass --ignore-dead or forget each of them; to forget '${first}', ${suggest('forget', first)}`
  return {
    type: 'stop',
    reason: `dead members may only be frozen or partitioned, and would be locked out: ${formatNames(dead)}; ${fix}`,
  }
}
