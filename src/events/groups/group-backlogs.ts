/** Sums up, for each consumer group, its members on this node and the events that wait for it here. */

const GROUPS_MAX = 200
const EVENTS_MAX = 10
const PROBLEM_LENGTH_MAX = 300

/** A consumer group that has members on this node, or for which this node holds events. This type is sent to the CLI. */
export interface GroupBacklog {
  readonly group: string
  /** The patterns of the members on this node, and the names of the events held here. At most ten are listed. */
  readonly events: readonly string[]
  /** The number of subscriptions on this node. */
  readonly members: number
  /** The events that this node holds as their publisher, and that no member is handling now. */
  readonly held: number
  /** How many of `held` match no member in the cluster, as far as this node knows. */
  readonly heldWithoutMember: number
  /** The events that have arrived on this node, and whose handler has not started. */
  readonly queued: number
  /** The handlers that are running on this node. */
  readonly running: number
  /** The time until this node gives up the first of `heldWithoutMember`, or `null` if there are none. */
  readonly expiresInMs: number | null
  /** Set if the members refuse the held events, or if the events are near their limit. */
  readonly problem?: string | undefined
}

/** What one subscription or one queue adds to its group. */
export interface BacklogPart extends Partial<Omit<GroupBacklog, 'group' | 'events' | 'expiresInMs'>> {
  readonly group: string
  readonly event?: string
  readonly expiresInMs?: number
}

type Sum = { -readonly [Name in keyof GroupBacklog]: GroupBacklog[Name] }

/** Returns at most `GROUPS_MAX` groups: first those whose events have no member, then those with the most events. */
export function sumByGroup(parts: Iterable<BacklogPart>): GroupBacklog[] {
  const sums = new Map<string, Sum>()
  for (const part of parts) {
    const { group, event, expiresInMs, problem } = part
    const sum = sums.getOrInsertComputed(group, emptySum)
    for (const name of ['members', 'held', 'heldWithoutMember', 'queued', 'running'] as const)
      sum[name] += part[name] ?? 0
    if (event !== undefined && sum.events.length < EVENTS_MAX && !sum.events.includes(event))
      sum.events = [...sum.events, event]
    if (problem !== undefined) sum.problem = problem.slice(0, PROBLEM_LENGTH_MAX)
    if (expiresInMs !== undefined) sum.expiresInMs = Math.min(expiresInMs, sum.expiresInMs ?? expiresInMs)
  }
  return [...sums.values()]
    .sort((a, b) => b.heldWithoutMember - a.heldWithoutMember || b.held + b.queued - a.held - a.queued)
    .slice(0, GROUPS_MAX)
}

function emptySum(group: string): Sum {
  return { group, events: [], members: 0, held: 0, heldWithoutMember: 0, queued: 0, running: 0, expiresInMs: null }
}
