/** The `watch` command prints one line for each change of a member or service, until Ctrl-C. */
import { setTimeout as pause } from 'node:timers/promises'
import { messageOf } from '../../base/names.ts'
import type { ClusterClient } from '../../client/cluster-client.ts'
import type { Member } from '../../membership/index.ts'
import { TAG_BOOT_ID } from '../../membership/wire/tags.ts'
import type { Screen } from '../screen.ts'
import { jsonLine, printLogLine } from '../text.ts'
import { describeMember } from './members.ts'
import { describeInstance } from './services.ts'

const INTERVAL_MS = 1_000

/** A change of a member or service. The kind `watch` means that contact with the cluster was lost or restored. */
export interface Change {
  readonly kind: 'member' | 'service' | 'watch'
  readonly what: string
  readonly name: string
  readonly detail: string
  /** Additional fields for the JSON output. */
  readonly fields: object
}

export async function watch(client: ClusterClient, screen: Screen, json: boolean): Promise<void> {
  const { source, live } = client
  screen.note(`watching ${live.length} nodes through ${source.name} at ${source.address}; press Ctrl-C to stop`)
  client.serviceEvents()
  for await (const changes of pollChanges(client, screen.signal)) {
    const at = new Date()
    for (const { kind, what, name, detail, fields } of changes) {
      if (json) screen.print(jsonLine({ at: at.toISOString(), kind, what, ...fields }))
      else printLogLine(screen, at, [kind.padEnd(7), what.padEnd(7), name, detail])
    }
  }
}

/**
 * Polls the cluster until the signal is aborted, and yields the changes since the previous poll. Losing contact with
 * the cluster is also reported as a change.
 */
export async function* pollChanges(
  client: ClusterClient,
  signal: AbortSignal,
  intervalMs: number = INTERVAL_MS,
): AsyncGenerator<readonly Change[], void> {
  let isLost = false
  for (;;) {
    const before = new Map(client.members.map((member) => [member.name, member]))
    try {
      await pause(intervalMs, undefined, { signal })
      await client.refresh()
    } catch (error) {
      if (signal.aborted) return
      const reason = messageOf(error, 'no answer')
      if (!isLost) yield [{ kind: 'watch', what: 'lost', name: client.source.name, detail: reason, fields: { reason } }]
      isLost = true
      continue
    }
    const recovered: Change[] = isLost
      ? [{ kind: 'watch', what: 'back', name: client.source.name, detail: client.source.address, fields: {} }]
      : []
    isLost = false
    yield [...recovered, ...memberChanges(before, client.members), ...serviceChanges(client)]
  }
}

function memberChanges(before: ReadonlyMap<string, Member>, members: readonly Member[]): Change[] {
  return members.flatMap((member): Change | [] => {
    const what = changeOf(before.get(member.name), member)
    if (what === undefined) return []
    return { kind: 'member', what, name: member.name, detail: member.address, fields: describeMember(member) }
  })
}

/** Returns a one-word name for the change, or undefined if the member is unchanged. */
function changeOf(former: Member | undefined, member: Member): string | undefined {
  if (former === undefined) return member.state === 'alive' ? 'joined' : member.state
  if (former.state !== member.state) return member.state
  if (former.tags[TAG_BOOT_ID] !== member.tags[TAG_BOOT_ID]) return 'restart'
  const isSame = former.address === member.address && jsonLine(former.tags) === jsonLine(member.tags)
  return isSame ? undefined : 'update'
}

function serviceChanges(client: ClusterClient): Change[] {
  return client.serviceEvents().map(({ type, instance }) => {
    const { service, node, status, reason, weight } = instance
    const weightSuffix = weight === 1 ? '' : `, weight ${weight}`
    const statusSuffix = status === 'running' ? '' : `, ${status}`
    const detail = `at ${node}${weightSuffix}${statusSuffix}${reason === undefined ? '' : `: ${reason}`}`
    return { kind: 'service', what: type, name: service, detail, fields: describeInstance(instance) }
  })
}
