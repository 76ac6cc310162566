/**
 * The `names`, `views` and `zones` checks of `doctor`: duplicate names, disagreement about membership, and zones with
 * one node.
 */

import { splitBy } from '../../base/group-by.ts'
import { isLive } from '../../membership/core/member.ts'
import { TAG_ZONE } from '../../membership/wire/tags.ts'
import { passed } from './coverage.ts'
import { hasReportedOtherKeys, KEYS_FIX } from './faults.ts'
import { type Finding, type Problem, quoteNames, toFindings } from './finding.ts'
import { bootKey, type Probe, type Snapshot } from './snapshot.ts'

export function nameFindings(snapshot: Snapshot): Finding[] {
  const named = snapshot.answered.flatMap(({ own, address }) =>
    own === undefined ? [] : [{ name: own.name, address }],
  )
  const problems = splitBy(named, ({ name }) => name)
    .filter(({ length }) => length > 1)
    .map((duplicates) => ({
      text: `${duplicates.length} nodes are called '${duplicates[0].name}', at ${duplicates.map(({ address }) => address).join(' and ')}: give each node a unique 'name'`,
      recheckKey: `name ${duplicates[0].name}`,
    }))
  return toFindings('names', problems, passed(snapshot, { text: (node) => `every ${node} has a unique name` }))
}

/** Groups the nodes by the live members that they see, and reports each group that differs from the largest group. */
export function viewFindings(snapshot: Snapshot): Finding[] {
  const { answered, members } = snapshot
  // A death or a leave takes a moment to spread, so disagreement about such members is not a network problem.
  const isSeen = (name: string): boolean => !['dead', 'left'].includes(members.get(name)?.state ?? '')
  const seenBy = (probe: Probe): Map<string, string> =>
    new Map(
      probe.members
        .filter((member) => isLive(member) && isSeen(member.name))
        .map((member) => [bootKey(member), member.name]),
    )
  const views = answered.filter(({ own }) => isSeen(own?.name ?? '')).map((probe) => ({ probe, seen: seenBy(probe) }))
  const [largest, ...others] = splitBy(views, ({ seen }) => [...seen.keys()].sort().join('\n')).sort(
    (a, b) => b.length - a.length,
  )
  const problems = others.flatMap((group) => (largest === undefined ? [] : [viewProblem(group, largest)]))
  const count = largest?.[0].seen.size ?? 0
  const ok = passed(snapshot, {
    covers: ({ own }) => isSeen(own?.name ?? ''),
    text: (node) => `all ${node}s see the same ${count} live ${count === 1 ? 'member' : 'members'}`,
  })
  return toFindings('views', problems, ok)
}

interface View {
  readonly probe: Probe
  /** The names of live members, by `bootKey`. */
  readonly seen: ReadonlyMap<string, string>
}

function viewProblem(group: readonly [View, ...View[]], largest: readonly [View, ...View[]]): Problem {
  const [{ seen }, { seen: known }] = [group[0], largest[0]]
  const [names, others] = [namesOf(group), namesOf(largest)]
  const lacks = [...known].filter(([key]) => !seen.has(key)).map(([, name]) => name)
  const adds = [...seen].filter(([key]) => !known.has(key)).map(([, name]) => name)
  const recheckKey = `view ${group.map(({ probe }) => probe.address).sort()[0]} ${[...lacks, ...adds].sort()[0]}`
  const fix = [...group, ...largest].some(({ probe }) => hasReportedOtherKeys(probe))
    ? KEYS_FIX
    : "give all nodes the same 'seeds', and allow TCP and UDP between them"
  if (adds.length === seen.size) return { text: `${names} and ${others} do not know each other: ${fix}`, recheckKey }
  const differences = Object.entries({ 'does not see': lacks, sees: adds }).filter(([, nodes]) => nodes.length > 0)
  const parts = differences.map(([verb, nodes]) => `${verb} ${quoteNames(nodes)}`)
  return { text: `${names} ${parts.join(' and ')}, unlike ${others}: check the network between them`, recheckKey }
}

function namesOf(views: readonly View[]): string {
  return quoteNames(views.map(({ probe: { own, address } }) => own?.name ?? address))
}

/**
 * A node that is alone in its zone may have a typo in the zone name, unless every node is alone or the zone's other
 * nodes are gone. That is only a guess, so it produces a note.
 */
export function zoneFindings({ members }: Snapshot): Finding[] {
  const zoned = [...members.values()].filter(({ tags }) => tags[TAG_ZONE] !== undefined)
  const zones = splitBy(zoned.filter(isLive), ({ tags }) => tags[TAG_ZONE] ?? '')
  const isShared = zones.some(({ length }) => length > 1)
  const problems = zones
    .filter(({ length }) => isShared && length === 1)
    .map(([{ name, tags }]) => {
      const alone = `'${name}' is the only node in zone '${tags[TAG_ZONE]}'`
      const gone = zoned.filter((other) => !isLive(other) && other.tags[TAG_ZONE] === tags[TAG_ZONE])
      const typo = `${alone}: check its 'zone' option (SHOAL_ZONE) for a typo, or start a second node there`
      const loss = `${alone}, which has lost ${quoteNames(gone.map((other) => other.name))}: start a second node there`
      return { text: gone.length === 0 ? typo : loss, remark: true }
    })
  return toFindings('zones', problems, zones.length === 0 ? undefined : { text: `${zones.length} in use` })
}
