/**
 * Writes the line of a check that found no problem. The line speaks only for the nodes that the check has data from,
 * and names the other nodes, so that it cannot contradict what another check reports about them.
 */

import { isLive } from '../../membership/core/member.ts'
import { type Problem, quoteNames } from './finding.ts'
import type { Probe, Snapshot } from './snapshot.ts'

export interface Claim {
  /** Whether the check has data from a node that answered. By default, it has data from all of them. */
  readonly covers?: (probe: Probe) => boolean
  /** Returns the text. `node` is "node", "live node" or "other node". */
  readonly text: (node: string) => string
  /** Set if a node that does not answer would probably fail this check. The line is then a note instead of `ok`. */
  readonly needsAnswer?: boolean
}

/** Returns undefined if the check has nothing to say about any node. */
export function passed(snapshot: Snapshot, { covers = () => true, text, needsAnswer }: Claim): Problem | undefined {
  const { answered, members, present } = snapshot
  const unresponsive = snapshot.unresponsive.map(({ name }) => name)
  const namesOf = (probes: readonly Probe[]): string[] => probes.flatMap(({ own }) => own?.name ?? [])
  const covered = new Set(namesOf(answered.filter(covers)))
  // Two processes can have the same name, and the line must hold for both.
  for (const name of [...namesOf(answered.filter((probe) => !covers(probe))), ...unresponsive]) covered.delete(name)
  const live = [...members.values()].filter(isLive).map(({ name }) => name)
  const running = new Set([...present, ...live])
  const unchecked = [...running].filter((name) => !covered.has(name) && !unresponsive.includes(name))
  const exceptions = Object.entries({ 'no answer from': unresponsive, 'not checked:': unchecked })
    .filter(([, names]) => names.length > 0)
    .map(([label, names]) => `${label} ${quoteNames(names)}`)
  const remark = needsAnswer === true && unresponsive.length > 0
  if (covered.size === 0) return remark ? { text: exceptions.join('; '), remark } : undefined
  const hasDead = members.values().some(({ name, state }) => state === 'dead' && !present.has(name))
  const node = exceptions.length > 0 ? 'other node' : hasDead ? 'live node' : 'node'
  return { text: [...exceptions, text(node)].join('; '), ...(remark && { remark }) }
}
