/**
 * The permitted state transitions of a member in one observer's member list: SWIM 4.2, with memberlist's `left` state
 * and the rule that an incarnation never decreases. The table is written from the protocol's description and not from
 * the code, so that it can contradict the code. Any transition that is not in the table is a violation.
 */
import { type Checker, Findings, viewKey } from './findings.ts'
import type { MemberObservation, Observation } from './observation.ts'

type Known = 'unknown' | MemberObservation['state']

interface Rule {
  readonly from: Known
  readonly event: MemberObservation['event']
  readonly to: Known
  /** How the incarnation after the transition must compare with the incarnation before it. */
  readonly incarnation: 'any' | 'higher' | 'not lower' | 'equal'
}

const RULES: readonly Rule[] = [
  // The first record of a name is accepted with any incarnation.
  { from: 'unknown', event: 'join', to: 'alive', incarnation: 'any' },
  // alive(i) overrides alive(j) and suspect(j) only if i > j. A change of metadata needs a higher incarnation too.
  { from: 'alive', event: 'raise', to: 'alive', incarnation: 'higher' },
  { from: 'alive', event: 'update', to: 'alive', incarnation: 'higher' },
  { from: 'suspect', event: 'alive', to: 'alive', incarnation: 'higher' },
  // suspect(i) overrides alive(j) if i >= j, and suspect(j) if i > j.
  { from: 'alive', event: 'suspect', to: 'suspect', incarnation: 'not lower' },
  { from: 'suspect', event: 'raise', to: 'suspect', incarnation: 'higher' },
  // dead(i) and left(i) override alive(j) and suspect(j) if i >= j.
  { from: 'alive', event: 'dead', to: 'dead', incarnation: 'not lower' },
  { from: 'suspect', event: 'dead', to: 'dead', incarnation: 'not lower' },
  { from: 'alive', event: 'leave', to: 'left', incarnation: 'not lower' },
  { from: 'suspect', event: 'leave', to: 'left', incarnation: 'not lower' },
  // left(i) overrides dead(j) if i >= j, which frees the name.
  { from: 'dead', event: 'leave', to: 'left', incarnation: 'not lower' },
  // Only a newer alive message revives a dead member. Other messages can merely raise its incarnation.
  { from: 'dead', event: 'join', to: 'alive', incarnation: 'higher' },
  { from: 'left', event: 'join', to: 'alive', incarnation: 'higher' },
  { from: 'dead', event: 'raise', to: 'dead', incarnation: 'higher' },
  { from: 'left', event: 'raise', to: 'left', incarnation: 'higher' },
  { from: 'dead', event: 'reap', to: 'unknown', incarnation: 'equal' },
  { from: 'left', event: 'reap', to: 'unknown', incarnation: 'equal' },
]

/** Names a row of the table, so that a sweep can count how often the transition occurred. */
export type Transition = `${Known} ${MemberObservation['event']}`

export const TRANSITIONS: readonly Transition[] = RULES.map(nameOf)

interface Held {
  readonly state: Known
  readonly incarnation: number
  readonly event: MemberObservation['event'] | undefined
}

const UNKNOWN: Held = { state: 'unknown', incarnation: -1, event: undefined }

/** Checks every change of every member list against the table. `counts` says how often each row occurred. */
export function transitionsLegal(): Checker & { readonly counts: Readonly<Partial<Record<Transition, number>>> } {
  const findings = new Findings()
  const views = new Map<string, Held>()
  const counts: Partial<Record<Transition, number>> = {}
  const check = (observation: MemberObservation): void => {
    const { at, observer, member, event, state, incarnation } = observation
    const key = viewKey(observation)
    const held = views.get(key) ?? UNKNOWN
    if (event === 'conflict' || isSecondEventOfRefutation(observation, held)) return
    const to = event === 'reap' ? 'unknown' : state
    const rule = RULES.find((each) => each.from === held.state && each.event === event && each.to === to)
    const fits =
      rule !== undefined && (isRejoinedMemberlistNode(observation) || compares(rule, held.incarnation, incarnation))
    if (rule === undefined || !fits) {
      const [before, after] = [`${held.state}(${held.incarnation})`, `${to}(${incarnation})`]
      findings.add(at, `${observer} took ${member} from ${before} to ${after} by ${event}`)
    } else counts[nameOf(rule)] = (counts[nameOf(rule)] ?? 0) + 1
    if (to === 'unknown') views.delete(key)
    else views.set(key, { state: to, incarnation, event })
  }
  return {
    name: 'a member changes only as the protocol says',
    violations: findings.violations,
    counts,
    observe(observation: Observation) {
      if (observation.type === 'member') check(observation)
    },
  }
}

/**
 * Whether this is the second of the two events that one alive message causes when it both refutes a suspicion and
 * changes metadata.
 */
function isSecondEventOfRefutation({ event, incarnation }: MemberObservation, held: Held): boolean {
  return event === 'update' && held.event === 'alive' && incarnation === held.incarnation
}

/**
 * Whether a plain memberlist node has rejoined. Such a node restarts at incarnation 1 and may take over its free name
 * at any incarnation (memberlist's aliveNode). A shoal node, which has a boot ID, must exceed its former incarnation.
 */
export function isRejoinedMemberlistNode({ event, boot }: MemberObservation): boolean {
  return event === 'join' && boot === ''
}

function compares({ incarnation }: Rule, before: number, after: number): boolean {
  if (incarnation === 'any') return true
  if (incarnation === 'equal') return after === before
  return incarnation === 'higher' ? after > before : after >= before
}

function nameOf({ from, event }: Rule): Transition {
  return `${from} ${event}`
}
