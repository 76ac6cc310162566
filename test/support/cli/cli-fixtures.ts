/** Fixtures of members, stats and instances, for testing the output of `members`, `top` and `ui`. */

import { type ClusterState, viewOf } from '../../../src/cli/commands/ui.ts'
import { LostInstances } from '../../../src/cli/lost-instances.ts'
import type { NodeRow } from '../../../src/cli/stats-board.ts'
import type { PageView } from '../../../src/cli/ui/page-view.ts'
import { RecentProblems } from '../../../src/cli/ui/recent-problems.ts'
import type { Member } from '../../../src/index.ts'
import type { NodeStats } from '../../../src/node/diagnostics/node-stats.ts'
import type { NodeReport } from '../../../src/node/diagnostics/report.ts'
import type { Instance } from '../../../src/registry/index.ts'

export const STATS: NodeStats = {
  version: '2.0.0',
  at: 0,
  callsPerSecond: 100,
  p50Ms: 0.5,
  p99Ms: 12.34,
  refusedPerSecond: 0,
  inFlight: 3,
  loopLagMs: 2,
  failedPerSecond: 0,
  madePerSecond: 0,
  madeFailedPerSecond: 0,
  madeStreamsFailedPerSecond: 0,
  madeP50Ms: null,
  madeP99Ms: null,
  loopBusy: 0.2,
  memoryBytes: 200 * 2 ** 20,
  memoryUsed: 0.3,
}

/** The report of a node on which nothing has happened. */
export const EMPTY_REPORT: NodeReport = {
  served: [],
  made: [],
  deaths: [],
  lost: [],
  loopBusy: 0,
  stalls: [],
  lags: 0,
  pauses: [],
  limits: [],
  expiring: [],
  groups: [],
  lastErrors: { served: [], made: [] },
  leaves: [],
  itemTimeouts: [],
  crashes: [],
  unreachable: [],
  mismatches: [],
  faults: [],
  keyedFaults: [],
  alarms: [],
  callers: [],
  unfinished: [],
}

export function memberNamed(name: string, state: Member['state'] = 'alive', tags: Member['tags'] = {}): Member {
  return {
    name,
    state,
    tags,
    address: '10.0.0.1:7946',
    rpcAddress: undefined,
    incarnation: 1,
    meta: new Uint8Array(),
    rtt: undefined,
    udpReachable: undefined,
    since: 0,
  }
}

/** Returns dead and departed members whose names sort before all other names. */
export function goneMembers(count: number): Member[] {
  return Array.from({ length: count }, (_, index) => memberNamed(`a-job-${index}`, index % 3 === 0 ? 'left' : 'dead'))
}

export function rowNamed(name: string, stats: Partial<NodeStats> = {}, state = 'alive'): NodeRow {
  return { name, state, missing: undefined, stats: state === 'dead' ? undefined : { ...STATS, ...stats } }
}

export function instanceAt(node: string, service: string, status: Instance['status'] = 'running'): Instance {
  return { node, service, status, version: '1.0.0' } as Instance
}

/** Builds the view of the page. Each row gets a matching member, in addition to `members`. */
export function pageOf({ rows = [], members = [], ...state }: Partial<ClusterState>): PageView {
  const all = [...members, ...rows.map(({ name, state }) => memberNamed(name, state as Member['state']))]
  return {
    cluster: 'shop',
    seenBy: 'api-1',
    lost: null,
    ageMs: 0,
    events: [],
    ...viewOf({
      rows,
      members: all,
      instances: [],
      losses: new LostInstances(),
      problems: new RecentProblems(),
      now: 0,
      wallMs: 0,
      ...state,
    }),
  }
}
