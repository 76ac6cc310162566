/**
 * Invariants that must hold at every instant, whatever the network does. Each checker receives the observations of a
 * run and records those that violate its invariant, without knowing how nodes work inside. `harness/sim/transitions.ts`
 * checks the order of member states.
 */
import { type Checker, Findings, viewKey } from '../../../harness/sim/findings.ts'
import { isRejoinedMemberlistNode } from '../../../harness/sim/transitions.ts'

/**
 * The incarnation that an observer holds for a member never decreases. Unless packets are forged, only the member
 * itself raises it.
 */
export function incarnationsIncrease({ byOwnerAlone = true }: { byOwnerAlone?: boolean } = {}): Checker {
  const findings = new Findings()
  const seen = new Map<string, number>()
  const issued = new Map<string, number>()
  return {
    name: 'incarnations only increase, and only by their owner',
    violations: findings.violations,
    observe(observation) {
      if (observation.type === 'own') {
        const { at, node, life, incarnation } = observation
        const before = issued.get(`${node}/${life}`) ?? 0
        if (incarnation < before) findings.add(at, `${node} went back from ${before} to ${incarnation}`)
        issued.set(`${node}/${life}`, incarnation)
        issued.set(node, Math.max(issued.get(node) ?? 0, incarnation))
      }
      if (observation.type !== 'member') return
      const { at, observer, member, incarnation } = observation
      const key = viewKey(observation)
      const before = isRejoinedMemberlistNode(observation) ? 0 : (seen.get(key) ?? 0)
      if (incarnation < before) findings.add(at, `${observer} saw ${member} go from ${before} to ${incarnation}`)
      if (observation.event === 'reap') seen.delete(key)
      else seen.set(key, incarnation)
      const highest = issued.get(member) ?? 0
      if (byOwnerAlone && incarnation > highest)
        findings.add(at, `${observer} sees ${member} at ${incarnation}, it issued ${highest}`)
    },
  }
}

/** A process that an observer declared dead returns only with a higher incarnation. */
export function deadStayDead(): Checker {
  const findings = new Findings()
  const died = new Map<string, { boot: string; incarnation: number }>()
  const lastIssued = new Map<string, number>()
  const crashed = new Set<string>()
  return {
    name: 'a dead member returns only with a higher incarnation',
    violations: findings.violations,
    observe(observation) {
      if (observation.type === 'own') lastIssued.set(observation.boot, observation.incarnation)
      if (observation.type === 'crash') crashed.add(observation.boot)
      if (observation.type !== 'member') return
      const { at, observer, event, member, boot, incarnation } = observation
      const key = viewKey(observation)
      if (event === 'dead' || event === 'leave') died.set(key, { boot, incarnation })
      if (event === 'reap') died.delete(key) // A reaped member is forgotten, including its death.
      if (event !== 'join' && event !== 'alive' && event !== 'suspect') return
      const death = died.get(key)
      if (death === undefined || death.boot !== boot) return
      const end = lastIssued.get(boot) ?? Number.POSITIVE_INFINITY
      if (incarnation <= death.incarnation || (crashed.has(boot) && death.incarnation >= end)) {
        findings.add(at, `${observer} saw ${member} (${boot}) at ${incarnation} after its end at ${death.incarnation}`)
      }
    },
  }
}

/** A node lists itself as alive until it leaves. */
export function localNodeStaysAlive(): Checker {
  const findings = new Findings()
  const leaving = new Set<string>()
  const check = (at: number, node: string, state: string): void => {
    if (state !== 'alive' && !leaving.has(node)) findings.add(at, `${node} sees itself ${state}`)
  }
  return {
    name: 'a node lists itself as alive',
    violations: findings.violations,
    observe(observation) {
      if (observation.type === 'leave') leaving.add(observation.node)
      if (observation.type === 'boot') leaving.delete(observation.node)
      if (observation.type === 'own') check(observation.at, observation.node, observation.state)
      if (observation.type !== 'member' || observation.member !== observation.observer) return
      check(observation.at, observation.observer, observation.state)
      if (observation.boot !== observation.observerBoot)
        findings.add(observation.at, `${observation.observer} holds another boot of itself`)
    },
  }
}

/**
 * An observer that lists a member as alive holds the address and metadata that the member announced with that
 * incarnation. Suspects are exempt, because a suspect message raises the incarnation without carrying either. Two
 * processes may announce the same incarnation after a restart within one second, but one process may not announce two
 * identities with it.
 */
export function oneIdentityPerIncarnation(): Checker {
  const findings = new Findings()
  const issued = new Map<string, Map<string, number>>()
  return {
    name: 'one identity for each incarnation',
    violations: findings.violations,
    observe(observation) {
      if (observation.type === 'own') {
        const { at, node, life, incarnation, identity } = observation
        const key = `${node} ${incarnation}`
        const lives = issued.get(key) ?? new Map<string, number>()
        issued.set(key, lives)
        for (const [other, owner] of lives)
          if (owner === life && other !== identity) findings.add(at, `${node} issued ${incarnation} for two identities`)
        lives.set(identity, life)
      }
      if (observation.type !== 'member' || observation.state !== 'alive' || observation.event === 'conflict') return
      const { at, observer, member, incarnation, identity } = observation
      if (issued.get(`${member} ${incarnation}`)?.has(identity) === true) return
      findings.add(at, `${observer} holds ${member} at ${incarnation} with an identity that it never had then`)
    },
  }
}

/** A node sends nothing after it has crashed, or has left and closed. */
export function closedNodesSendNothing(): Checker {
  const findings = new Findings()
  const ended = new Set<string>()
  return {
    name: 'a closed node sends nothing',
    violations: findings.violations,
    observe(observation) {
      if (observation.type === 'crash' || observation.type === 'gone')
        ended.add(`${observation.node}/${observation.life}`)
      if (observation.type !== 'packet' || !ended.has(`${observation.node}/${observation.life}`)) return
      findings.add(observation.at, `${observation.node} sent ${observation.bytes} bytes after its end`)
    },
  }
}

/** No datagram exceeds the size limit. */
export function packetsFit(bytesMax: number): Checker {
  const findings = new Findings()
  return {
    name: 'packets keep to their budget',
    violations: findings.violations,
    observe(observation) {
      if (observation.type !== 'packet' || observation.bytes <= bytesMax) return
      findings.add(observation.at, `${observation.node} sent ${observation.bytes} bytes, the limit is ${bytesMax}`)
    },
  }
}

export interface Bounds {
  readonly members: number
  readonly queued: number
}

/** Member tables and broadcast queues stay within the given bounds. */
export function tablesBounded({ members, queued }: Bounds): Checker {
  const findings = new Findings()
  return {
    name: 'tables and queues are bounded',
    violations: findings.violations,
    observe(observation) {
      if (observation.type !== 'stats') return
      const { at, node, stats } = observation
      const { rumours, userMessages } = stats.swim.queued
      if (stats.members > members) findings.add(at, `${node} holds ${stats.members} members of ${members}`)
      if (stats.swim.suspicions > members) findings.add(at, `${node} holds ${stats.swim.suspicions} suspicions`)
      if (Math.max(rumours, userMessages) > queued)
        findings.add(at, `${node} queues ${rumours} broadcasts and ${userMessages} user messages`)
    },
  }
}

/** In a network without faults nobody is suspected and nobody dies. */
export function nobodySuspected(): Checker {
  const findings = new Findings()
  return {
    name: 'no member is suspected in a healthy network',
    violations: findings.violations,
    observe(observation) {
      if (observation.type !== 'member' || (observation.event !== 'suspect' && observation.event !== 'dead')) return
      findings.add(observation.at, `${observation.observer} saw ${observation.member} ${observation.event}`)
    },
  }
}

/** A running process is never declared dead. Used in scenarios whose faults are too mild to justify a death. */
export function noFalseDeaths(): Checker {
  const findings = new Findings()
  const ended = new Set<string>()
  return {
    name: 'no running process is declared dead',
    violations: findings.violations,
    observe(observation) {
      if (observation.type === 'crash' || observation.type === 'leave') ended.add(observation.boot)
      if (observation.type !== 'member' || observation.event !== 'dead' || ended.has(observation.boot)) return
      findings.add(observation.at, `${observation.observer} declared ${observation.member} dead`)
    },
  }
}

/** A member that announced its leave is reported as `left`, never as dead. */
export function leavesAreNotDeaths(): Checker {
  const findings = new Findings()
  const left = new Set<string>()
  return {
    name: 'a member that left is not declared dead',
    violations: findings.violations,
    observe(observation) {
      if (observation.type === 'leave') left.add(observation.boot)
      if (observation.type !== 'member' || observation.event !== 'dead' || !left.has(observation.boot)) return
      findings.add(observation.at, `${observation.observer} took the leave of ${observation.member} for a death`)
    },
  }
}
