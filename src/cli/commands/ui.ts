/**
 * The `ui` command serves a live dashboard until Ctrl-C. It builds the `PageView` from the data that `watch` and `top`
 * show.
 */
import { systemClock } from '../../base/clock.ts'
import { isBuiltIn } from '../../base/names.ts'
import type { ClusterClient } from '../../client/cluster-client.ts'
import { isLive } from '../../membership/core/member.ts'
import type { Member } from '../../membership/index.ts'
import { RECENT_MS } from '../../node/diagnostics/retention.ts'
import type { Instance } from '../../registry/index.ts'
import { ClusterPoller } from '../cluster-poller.ts'
import { assessNode, marksOf, recentGauges, statusLabel } from '../gauges.ts'
import type { LostInstances } from '../lost-instances.ts'
import type { Screen } from '../screen.ts'
import { serviceMapOf } from '../service-map/service-map.ts'
import type { ServiceMapView } from '../service-map/service-map-view.ts'
import { type NodeRow, StatsBoard, type StatsSample, skippedNotice } from '../stats-board.ts'
import { formatDuration, sanitize } from '../text.ts'
import { PageServer } from '../ui/page-server.ts'
import type { EventView, Mark, NodeView, PageView, ServiceView, Trend } from '../ui/page-view.ts'
import type { RecentProblems } from '../ui/recent-problems.ts'
import { describeMember, startedAt } from './members.ts'
import type { Change } from './watch.ts'

const EVENTS_MAX = 200
/** The minimum poll interval, which is short enough for a crash to appear within a second. */
const POLL_MS = 250
/** Each poll transfers the whole member list, so larger clusters are polled less often. */
const POLL_MS_PER_MEMBER = 1
/** The interval at which the page is updated when no member or service changes. */
const REFRESH_MS = 1_000
const TREND_SECONDS = 60
/** The fields of the view that can hold the message of an error, which keeps its line breaks and tabs. */
const ERROR_FIELDS = ['lastError', 'status', 'detail']

const MARKS: Readonly<Record<string, Mark>> = {
  alive: 'good',
  joined: 'good',
  up: 'good',
  back: 'good',
  dead: 'bad',
  lost: 'bad',
  failed: 'bad',
  left: 'off',
  leaving: 'off',
  down: 'off',
  update: 'off',
  stopped: 'off',
}
const WORST_FIRST: readonly Mark[] = ['bad', 'odd', 'good', 'off']
const byName = new Intl.Collator('en', { numeric: true }).compare

export async function ui(client: ClusterClient, screen: Screen, cluster: string): Promise<void> {
  const poller = new ClusterPoller(client, Math.max(POLL_MS, POLL_MS_PER_MEMBER * client.members.length))
  const onErrors = (name: string): void => void poller.fetchReport(name, screen.signal)
  const board = await StatsBoard.open(client, screen.signal, { onErrors })
  const server = await PageServer.open()
  let events: readonly EventView[] = []
  let hasNotedSkipped = false
  const show = (): void => {
    poller.problems.handleMembers(client.members, systemClock.monotonicMs())
    const rows = board.rows()
    const notice = hasNotedSkipped ? undefined : skippedNotice(rows)
    if (notice !== undefined) screen.note(notice)
    hasNotedSkipped ||= notice !== undefined
    const lost = poller.staleness() ?? null
    const view: PageView = {
      cluster,
      events,
      lost,
      ageMs: poller.ageMs(),
      seenBy: client.source.name,
      ...viewOf({
        members: client.members,
        instances: client.instances(),
        stopped: poller.stopped,
        isStale: lost !== null,
        rows,
        losses: poller.losses,
        now: systemClock.monotonicMs(),
        wallMs: systemClock.wallMs(),
        problems: poller.problems,
      }),
    }
    server.show(JSON.stringify(view, escapeText))
  }
  const timer = systemClock.setInterval(show, REFRESH_MS)
  try {
    show()
    screen.print(server.url)
    screen.note('open this address in a browser; press Ctrl-C to stop')
    await poller.run(screen.signal, (changes) => {
      for (const change of changes) events = [eventOf(change, (events[0]?.id ?? 0) + 1), ...events].slice(0, EVENTS_MAX)
      show()
    })
  } finally {
    systemClock.clearTimer(timer)
    await server.close()
  }
}

function escapeText(key: string, value: unknown): unknown {
  if (typeof value !== 'string') return value
  return ERROR_FIELDS.includes(key) ? value.replace(/\r\n/g, '\n').replace(/[^\n\t]+/g, sanitize) : sanitize(value)
}

/** Everything that is known about the cluster at one moment. */
export interface ClusterState {
  readonly members: readonly Member[]
  readonly instances: readonly Instance[]
  /** The last instances of the services that have recently disappeared. */
  readonly stopped?: readonly Instance[]
  /** Whether the members and instances are out of date. A node then counts as alive only while its stats arrive. */
  readonly isStale?: boolean
  readonly rows: readonly NodeRow[]
  readonly losses: LostInstances
  readonly problems: RecentProblems
  /** The monotonic time, on the clock that `losses` uses. */
  readonly now: number
  readonly wallMs: number
}

export function viewOf(state: ClusterState): Pick<PageView, 'map' | 'nodes' | 'services' | 'groups' | 'trend'> {
  const crashed = new Set(state.losses.instances.map(({ service }) => service))
  const stopped = state.stopped?.filter(({ service }) => !crashed.has(service) && !isBuiltIn(service)) ?? []
  const input = { ...state, instances: [...state.instances, ...stopped] }
  const histories = input.rows.map(({ samples = [] }) => samples)
  const trend = trendOf(histories, ({ callsPerSecond, failedPerSecond }) => [callsPerSecond, failedPerSecond])
  const map = serviceMapOf(input)
  return { map, nodes: nodesOf(input), services: servicesOf(input, map), groups: groupsOf(input, map), trend }
}

function groupsOf({ members, problems, now }: ClusterState, { vertices }: ServiceMapView): PageView['groups'] {
  return vertices
    .filter(({ kind }) => kind === 'group')
    .map(({ id, name, instances }) => {
      const own = members.filter((member) => instances.some(({ node }) => node === member.name))
      const restarts = own.flatMap((member) => {
        const text = problems.restarts(member, now)
        return text === undefined ? [] : `${member.name}: ${text}`
      })
      const others = instances.flatMap(({ node, status }) =>
        status === 'lost' ? { node, status, mark: 'bad' as const } : [],
      )
      return { name, others, ...problems.errorOf(id, now, vertices), restarts: restarts.join('; ') || undefined }
    })
}

function nodesOf(state: ClusterState): NodeView[] {
  const { members, instances, rows, losses, problems: recent, now, wallMs, isStale } = state
  const rowsByName = new Map(rows.map((row) => [row.name, row]))
  const failed = instances.filter(({ status }) => status === 'failed')
  const living = members
    .filter(isLive)
    .map((member) => {
      const row = rowsByName.get(member.name) ?? { ...member, stats: undefined, missing: undefined }
      const own = failed.filter(({ node }) => node === member.name).map(({ service }) => service)
      return { member, row, ...assessNode(row, own, recent.restarts(member, now)) }
    })
    .sort((a, b) => a.rank - b.rank || byName(a.member.name, b.member.name))
    .map(({ member, row, mark, problems }): NodeView => {
      const stats = row.stats === undefined ? null : recentGauges(row)
      if (isStale && stats === null) return { ...baseViewOf(member, row), life: 'lives', state: 'unknown' }
      const upMs = wallMs - (startedAt(member) ?? Number.NaN)
      return {
        ...baseViewOf(member, row),
        mark,
        figures: stats,
        life: 'lives',
        state: statusLabel(row),
        marks: stats === null ? {} : marksOf(stats),
        ...(Number.isNaN(upMs) ? {} : { upMs, up: formatDuration(upMs) }),
        troubles: problems.map(({ text }) => text),
      }
    })
  const former = members
    .filter((member) => !isLive(member))
    .map((member) => ({ member, diedAt: losses.diedAt(member.name) ?? Number.NEGATIVE_INFINITY }))
    // Where the time of death is unknown, the member that started last probably also stopped last.
    .sort((a, b) => b.diedAt - a.diedAt || (startedAt(b.member) ?? 0) - (startedAt(a.member) ?? 0))
    .map(({ member, diedAt }): NodeView => {
      const troubles = Number.isFinite(diedAt) ? [`${formatDuration(now - diedAt)} ago`] : []
      const view = { ...baseViewOf(member, rowsByName.get(member.name)), troubles }
      return now - diedAt < RECENT_MS ? { ...view, life: 'died', mark: 'bad' } : view
    })
  return [...living, ...former]
}

/** Returns the view of a former member. The views of live and recently dead members extend it. */
function baseViewOf(member: Member, row: NodeRow | undefined): NodeView {
  const { name, state, address, tags } = describeMember(member)
  return {
    name,
    state,
    address,
    mark: 'off',
    life: 'gone',
    troubles: [],
    up: null,
    upMs: null,
    figures: null,
    marks: {},
    tags: Object.entries(tags).map(([tag, value]) => `${tag}=${value}`),
    trend: trendOf([row?.samples ?? []], (stats) => [
      stats.callsPerSecond + stats.madePerSecond,
      stats.failedPerSecond + stats.madeFailedPerSecond + stats.madeStreamsFailedPerSecond,
    ]),
  }
}

/** Sums the samples of these nodes into one value for each second of the last minute. */
function trendOf(
  histories: readonly (readonly StatsSample[])[],
  read: (stats: StatsSample['stats']) => readonly [calls: number, failed: number],
): Trend {
  if (histories.every(({ length }) => length === 0)) return { calls: [], failed: [] }
  const calls = new Array<number | null>(TREND_SECONDS).fill(null)
  const failed = [...calls]
  for (const samples of histories) {
    const own = new Map<number, StatsSample['stats']>()
    for (const { ageMs, spanMs, stats } of samples) {
      // Each sample is extended by half a second at both ends, which closes the gaps that late samples leave.
      const from = Math.min(TREND_SECONDS + 1, Math.floor((ageMs + spanMs + 500) / 1_000))
      // The current second is left out, because it is still being measured.
      for (let ago = from; ago >= 2 && ago * 1_000 > ageMs - 500; ago--) own.set(TREND_SECONDS + 1 - ago, stats)
    }
    for (const [second, stats] of own) {
      const [all, bad] = read(stats)
      calls[second] = (calls[second] ?? 0) + all
      failed[second] = (failed[second] ?? 0) + bad
    }
  }
  const rounded = (value: number | null): number | null => (value === null ? null : Math.round(10 * value) / 10)
  return { calls: calls.map(rounded), failed: failed.map(rounded) }
}

function servicesOf(state: ClusterState, { vertices }: ServiceMapView): ServiceView[] {
  const { members, instances, rows, losses, problems, now, isStale } = state
  const restarts = new Map(members.map((member) => [member.name, problems.restarts(member, now)]))
  const rowsByName = new Map(rows.map((row) => [row.name, row]))
  const isUnknown = (node: string): boolean => isStale === true && rowsByName.get(node)?.stats === undefined
  // The gauges of a node mix all its services, so an instance shares only the node's failure to respond.
  const problemOf = ({ node, status, reason }: Instance): ServiceView['others'] => {
    if (status !== 'running')
      return [{ node, mark: markOf(status), status: reason === undefined ? status : `${status} (${reason})` }]
    if (isUnknown(node)) return [{ node, mark: 'off', status: 'unknown' }]
    const row = rowsByName.get(node)
    if (row === undefined || !['suspect', 'silent', 'lost'].includes(statusLabel(row))) return []
    return [{ node, mark: 'odd', status: row.state === 'suspect' ? 'suspect' : 'no stats' }]
  }
  const onMap = new Map(vertices.filter(({ kind }) => kind === 'service').map((vertex) => [vertex.name, vertex]))
  const names = new Set([...[...instances, ...losses.instances].map(({ service }) => service), ...onMap.keys()])
  const services = [...names].map((name): ServiceView => {
    const own = instances.filter(({ service }) => service === name)
    const lost = losses.instances.filter(({ service }) => service === name)
    const running = own.filter(({ node, status }) => status === 'running' && !isUnknown(node)).map(({ node }) => node)
    const others = [
      ...lost.map(({ node }) => ({ node, status: 'lost', mark: 'bad' as const })).reverse(),
      ...own.flatMap(problemOf),
    ].sort(byMark)
    const restarted = own.filter(({ node }) => restarts.get(node) !== undefined)
    const { verdict = 'healthy', isOnlySlow } = onMap.get(name) ?? {}
    const isDown = running.length === 0
    const hasProblems = others.some(({ mark }) => mark !== 'off')
    const isFailing = verdict === 'absent' || (isDown ? hasProblems : verdict === 'cause' && !isOnlySlow)
    return {
      name,
      isBuiltIn: isBuiltIn(name),
      others,
      running: running.sort(byName),
      versions: [...new Set((own.length > 0 ? own : lost).flatMap(({ version }) => version ?? []))],
      mark: isFailing ? 'bad' : isDown || hasProblems || verdict !== 'healthy' || restarted.length > 0 ? 'odd' : 'good',
      ...problems.errorOf(name, now, vertices),
      restarts: restarted.map(({ node }) => `${node}: ${restarts.get(node)}`).join('; ') || undefined,
    }
  })
  /** The fraction of a service's instances that is unavailable. An instance with a warning counts as half. */
  const missing = ({ running, others, restarts }: ServiceView): number => {
    const count = (sought: Mark): number => others.filter(({ mark }) => mark === sought).length
    return (count('bad') + (count('odd') + (restarts ? 1 : 0)) / 2) / Math.max(1, count('bad') + running.length)
  }
  /** The causes come in the order of their verdicts, and then the services that wait for them. */
  const rankOf = ({ name }: ServiceView): number =>
    onMap.get(name)?.causeRank ?? vertices.length + Number(onMap.get(name)?.verdict !== 'waiting')
  return services.sort(
    (a, b) =>
      Number(a.isBuiltIn) - Number(b.isBuiltIn) ||
      byMark(a, b) ||
      rankOf(a) - rankOf(b) ||
      missing(b) - missing(a) ||
      byName(a.name, b.name),
  )
}

function byMark(a: { readonly mark: Mark }, b: { readonly mark: Mark }): number {
  return WORST_FIRST.indexOf(a.mark) - WORST_FIRST.indexOf(b.mark)
}

function eventOf({ what, name, detail, fields }: Change, id: number): EventView {
  const node = 'node' in fields ? String(fields.node) : name
  const mark = markOf('status' in fields && fields.status === 'failed' ? 'failed' : what)
  return { id, at: systemClock.wallMs(), what, mark, name, node, detail }
}

function markOf(word: string): Mark {
  return MARKS[word] ?? 'odd'
}
