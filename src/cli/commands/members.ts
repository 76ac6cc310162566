/** The `members` command lists the nodes of the cluster. Other commands reuse its filter and its member summary. */

import type { ClusterClient } from '../../client/cluster-client.ts'
import { isLive } from '../../membership/core/member.ts'
import type { Member } from '../../membership/index.ts'
import { TAG_BOOT_ID } from '../../membership/wire/tags.ts'
import { isBootId, timeOfBootId } from '../../registry/index.ts'
import { CliError } from '../cli-error.ts'
import type { Screen } from '../screen.ts'
import { formatDuration, jsonLine, printTable } from '../text.ts'

/** The sort order of member states, with live members first. */
const ORDER: readonly Member['state'][] = ['alive', 'suspect', 'left', 'dead']
/** This many dead or departed members push the live members off the screen, so a filter is suggested. */
const FILTER_HINT_THRESHOLD = 20

/** Throws a CliError for an invalid filter. */
export function showMembers(client: ClusterClient, screen: Screen, options: ListingOptions & MemberFilter): void {
  const { json, now } = options
  const { source } = client
  const members = client.members
    .filter(resolveFilter(options))
    .sort((a, b) => ORDER.indexOf(a.state) - ORDER.indexOf(b.state) || (a.name < b.name ? -1 : 1))
  if (json) {
    const shown = members.map((member) => ({ ...describeMember(member), startedAt: startedAt(member) ?? null }))
    screen.print(jsonLine({ seenBy: source, members: shown }))
    return
  }
  const rows = members.map((member) => {
    const { name, state, address, calls, tags } = describeMember(member)
    const bootAt = isLive(member) ? startedAt(member) : undefined
    const shownTags = Object.entries(tags).map(([tag, value]) => `${tag}=${value}`)
    const uptime = bootAt === undefined ? '' : formatDuration(now - bootAt)
    return [name, state, uptime, address, calls ?? '', shownTags.join(',')]
  })
  printTable(screen, [['NAME', 'STATE', 'UP', 'ADDRESS', 'CALLS', 'TAGS'], ...rows], screen.columns())
  const counts = ORDER.map((state) => [members.filter((member) => member.state === state).length, state] as const)
  const summary = counts.filter(([count]) => count > 0).map(([count, state]) => `${count} ${state}`)
  const hidden = client.members.length - members.length
  if (hidden > 0) summary.push(members.length === 0 ? `none of ${hidden} matches the filter` : `${hidden} filtered out`)
  const suggestsFilter =
    (options.states ?? []).length === 0 && members.filter((each) => !isLive(each)).length >= FILTER_HINT_THRESHOLD
  const hint = suggestsFilter ? '; use --state alive,suspect to show only live nodes' : ''
  screen.note(`${summary.join(', ')}, as seen by ${source.name} at ${source.address}${hint}`)
}

/** The `--state` and `--tag` options, as the user typed them. */
export interface MemberFilter {
  /** A member must be in one of these states. Each item may be a comma-separated list. */
  readonly states?: readonly string[]
  /** `name=value`, or `name` for any value. Each name must match, with one of the values given for it. */
  readonly tags?: readonly string[]
}

/** Returns a predicate for the filter. Throws a CliError for an unknown state or a tag without a name. */
export function resolveFilter({ states = [], tags = [] }: MemberFilter): (member: Member) => boolean {
  const wanted = states.flatMap((list) => list.split(',')).map(parseState)
  // A value may contain commas, so only a comma that is followed by `name=` starts the next tag.
  const pairs = tags.flatMap((list) => list.split(/,(?=[^,=]+=)/)).map(parseTag)
  const hasTag = ({ tags: own }: Member, name: string): boolean =>
    Object.hasOwn(own, name) && pairs.some(([tag, value]) => tag === name && (value ?? own[name]) === own[name])
  return (member) =>
    (wanted.length === 0 || wanted.includes(member.state)) && pairs.every(([name]) => hasTag(member, name))
}

function parseState(text: string): Member['state'] {
  const word = text.trim().toLowerCase()
  // Serf's name for the dead state is `failed`.
  const state = word === 'failed' ? 'dead' : ORDER.find((each) => each === word)
  if (state === undefined) throw new CliError('usage', `--state takes ${ORDER.join(', ')}; got '${text}'`)
  return state
}

function parseTag(text: string): readonly [name: string, value: string | undefined] {
  const [name = '', ...value] = text.split('=')
  if (name.trim() === '') throw new CliError('usage', `--tag takes name=value, such as role=web; got '${text}'`)
  return [name.trim(), value.length === 0 ? undefined : value.join('=')]
}

export interface ListingOptions {
  readonly json: boolean
  /** The current wall-clock time in ms. */
  readonly now: number
}

/** Returns the fields of a member that the CLI prints, without shoal's internal tags. */
export function describeMember({ name, state, address, rpcAddress, tags }: Member): MemberSummary {
  const own = Object.entries(tags).filter(([tag]) => !tag.startsWith('_'))
  return { name, state, address, calls: rpcAddress ?? null, tags: Object.fromEntries(own) }
}

interface MemberSummary {
  readonly name: string
  readonly state: Member['state']
  /** The gossip address. */
  readonly address: string
  /** The RPC address. */
  readonly calls: string | null
  readonly tags: Readonly<Record<string, string>>
}

/** Returns the node's start time in ms on its own wall clock, which is encoded in its boot ID. */
export function startedAt({ tags }: Member): number | undefined {
  const bootId = tags[TAG_BOOT_ID]
  return bootId !== undefined && isBootId(bootId) ? timeOfBootId(bootId) : undefined
}
