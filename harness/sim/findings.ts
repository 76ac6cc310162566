/** The interface of the simulator's invariant checkers, and the list in which a checker records violations. */
import type { MemberObservation, Observation } from './observation.ts'

export interface Checker {
  readonly name: string
  readonly violations: readonly string[]
  observe(observation: Observation): void
}

/** The most violations that one checker keeps, since one bug may violate an invariant on every node. */
const KEPT_MAX = 20

export class Findings {
  readonly violations: string[] = []

  add(at: number, text: string): void {
    if (this.violations.length < KEPT_MAX) this.violations.push(`${Math.round(at)} ms: ${text}`)
  }
}

/** Identifies one member in the member list of one observer process. */
export function viewKey({ observer, observerLife, member }: MemberObservation): string {
  return `${observer}/${observerLife} ${member}`
}
