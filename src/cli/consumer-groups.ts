/** Reads the consumer groups from the subscription lists that nodes announce. */

import { splitBy } from '../base/group-by.ts'
import { EVENTS_SERVICE } from '../base/names.ts'
import { parseSubscriptions } from '../events/subscriptions/announcement.ts'
import { NO_GROUP } from '../events/subscriptions/pattern-tree.ts'
import type { Instance } from '../registry/index.ts'

interface GroupMembership {
  readonly group: string
  /** The patterns to which the node subscribes in this group. */
  readonly events: readonly string[]
}

/** Returns the groups of the instance's node if the instance is `shoal.events`, and otherwise nothing. */
export function groupsOf({ service, meta }: Instance): GroupMembership[] {
  if (service !== EVENTS_SERVICE) return []
  const grouped = parseSubscriptions({ ...meta }).subscriptions.filter(({ group }) => group !== NO_GROUP)
  return splitBy(grouped, ({ group }) => group).map((entries) => ({
    group: entries[0].group,
    events: entries.map(({ pattern }) => pattern),
  }))
}
