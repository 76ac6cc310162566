/**
 * Checks of one snapshot of a cluster, for what all nodes must agree on after the faults have ended. Each check returns
 * its violations as sentences.
 */

import type { ClusterSnapshot, MemberSeen, NodeSnapshot } from '../../../harness/sim/observation.ts'
import type { DropReason } from '../../../src/membership/core/swim-contract.ts'

/**
 * Every running node lists exactly the running nodes as alive, each with its latest boot ID. A crashed node is dead or
 * reaped, and a node that left is `left`. Without `strictLeft`, a missed leave may also appear as a death.
 */
export function viewsAgree({ nodes }: ClusterSnapshot, strictLeft: boolean = true): string[] {
  const running = nodes.filter((node) => node.phase === 'running')
  return running.flatMap((observer) => {
    const seen = new Map(observer.members.map((member) => [member.name, member]))
    return nodes.flatMap((node) => {
      const violation = violationOf(node, seen.get(node.name), strictLeft)
      return violation === undefined ? [] : [`${observer.name} sees ${node.name} ${violation}`]
    })
  })
}

function violationOf(node: NodeSnapshot, seen: MemberSeen | undefined, strictLeft: boolean): string | undefined {
  const state = seen?.state ?? 'not at all'
  switch (node.phase) {
    case 'running':
      if (state !== 'alive') return `${state}, but it runs`
      return seen?.boot === node.boot ? undefined : `alive in an earlier boot ${seen?.boot}`
    case 'crashed':
      return state === 'alive' || state === 'suspect' ? `${state}, but it crashed` : undefined
    case 'left':
      if (state === 'left' || seen === undefined) return undefined
      return state === 'dead' && !strictLeft ? undefined : `${state}, but it left`
  }
}

/** Every running node lists exactly the services that running nodes provide. */
export function registryAgrees({ nodes }: ClusterSnapshot): string[] {
  const running = nodes.filter((node) => node.phase === 'running')
  const expected = new Set(running.flatMap(({ name, provided }) => provided.map((service) => `${service}@${name}`)))
  return running.flatMap((observer) => {
    const listed = new Set<string>()
    for (const [service, names] of observer.services) for (const name of names) listed.add(`${service}@${name}`)
    return [
      ...[...expected].filter((one) => !listed.has(one)).map((one) => `${observer.name} does not list ${one}`),
      ...[...listed].filter((one) => !expected.has(one)).map((one) => `${observer.name} lists ${one}, which is gone`),
    ]
  })
}

/** No node dropped a message from another node, except for the reasons in `accepted`. */
export function nothingDropped({ nodes }: ClusterSnapshot, accepted: readonly DropReason[] = []): string[] {
  return nodes.flatMap(({ name, stats }) => {
    if (stats === undefined) return []
    const drops = Object.entries(stats.swim.drops).filter(
      ([reason, count]) => count > 0 && !accepted.includes(reason as DropReason),
    )
    const found = drops.map(([reason, count]) => `${name} dropped ${count} messages as ${reason}`)
    if (stats.registryDrops > 0) found.push(`${name}'s registry dropped ${stats.registryDrops} messages`)
    if (stats.swim.queued.dropped > 0) found.push(`${name} dropped ${stats.swim.queued.dropped} broadcasts`)
    return found
  })
}

/** No suspicion or broadcast is pending. One that remains after a long time without faults would never end. */
export function nothingPending({ nodes }: ClusterSnapshot): string[] {
  return nodes.flatMap(({ name, stats }) => {
    if (stats === undefined) return []
    const { suspicions, queued } = stats.swim
    const found = suspicions > 0 ? [`${name} still suspects ${suspicions} members`] : []
    if (queued.rumours + queued.userMessages > 0) found.push(`${name} still has queued broadcasts`)
    return found
  })
}
