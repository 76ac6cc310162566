/**
 * Polls the cluster in the background for `top` and `ui`. They redraw on their own timer, because one poll can hang for
 * many seconds.
 */

import { once } from 'node:events'
import { systemClock } from '../base/clock.ts'
import { NODE_MODULE } from '../base/names.ts'
import type { ClusterClient } from '../client/cluster-client.ts'
import type { Member } from '../membership/index.ts'
import { RECENT_MS } from '../node/diagnostics/retention.ts'
import type { Instance } from '../registry/index.ts'
import { startedAt } from './commands/members.ts'
import { type Change, pollChanges } from './commands/watch.ts'
import { tryParseReport } from './doctor/responses.ts'
import { LostInstances } from './lost-instances.ts'
import { RecentProblems } from './ui/recent-problems.ts'

/**
 * The view counts as stale once a poll is this late, which is long before the poll has tried all its fallback nodes.
 */
const LATE_MS = 2_500
/** The number of nodes that are asked about earlier deaths. */
const REPORTERS = 3
const STOPPED_MAX = 500

type History = RecentProblems | LostInstances

export class ClusterPoller {
  readonly losses: LostInstances = new LostInstances()
  readonly problems: RecentProblems = new RecentProblems()
  readonly #client: ClusterClient
  readonly #intervalMs: number
  #polledAt = 0
  #failure: string | undefined
  #instances: readonly Instance[] = []
  #stopped: readonly (Instance & { readonly at: number })[] = []

  constructor(client: ClusterClient, intervalMs: number) {
    this.#client = client
    this.#intervalMs = intervalMs
    this.#handleSnapshot()
  }

  /** The last instances of the services that have disappeared from the cluster in the last 15 minutes. */
  get stopped(): readonly Instance[] {
    return this.#stopped
  }

  /** Returns the time since the last successful poll. */
  ageMs(): number {
    return systemClock.monotonicMs() - this.#polledAt
  }

  /** Returns why the view of the cluster is out of date, or undefined if it is current. */
  staleness(): string | undefined {
    const isLate = this.ageMs() > this.#intervalMs + LATE_MS
    return this.#failure ?? (isLate ? `${this.#client.source.name} does not answer` : undefined)
  }

  /** Polls until the signal is aborted, and then resolves immediately, even if a poll is hanging. */
  async run(signal: AbortSignal, onChanges: (changes: readonly Change[]) => void = () => {}): Promise<void> {
    if (signal.aborted) return
    void this.fetchDeathHistory(signal)
    await Promise.race([this.#poll(signal, onChanges), once(signal, 'abort')])
  }

  async #poll(signal: AbortSignal, onChanges: (changes: readonly Change[]) => void): Promise<void> {
    for await (const changes of pollChanges(this.#client, signal, this.#intervalMs)) {
      this.#failure = changes.find(({ kind, what }) => kind === 'watch' && what === 'lost')?.detail
      if (this.#failure === undefined) this.#handleSnapshot()
      if (changes.some(({ what }) => what === 'restart' || what === 'alive'))
        void this.fetchReport(this.#client.source.name, signal)
      if (changes.length > 0) onChanges(changes)
    }
  }

  /** Asks the oldest nodes about earlier deaths, because they have the longest history. */
  async fetchDeathHistory(signal: AbortSignal): Promise<void> {
    const startOf = (member: Member): number => startedAt(member) ?? Number.MAX_SAFE_INTEGER
    const oldest = this.#client.live.toSorted((a, b) => startOf(a) - startOf(b)).slice(0, REPORTERS)
    await Promise.all(oldest.map(({ name }) => this.fetchReport(name, signal, [this.problems, this.losses])))
  }

  /** Adds the report of a node to each history. */
  async fetchReport(name: string, signal: AbortSignal, histories: readonly History[] = [this.problems]): Promise<void> {
    const asked = this.#client
      .rpc()
      .then((rpc) => rpc.calls.callCb(NODE_MODULE, 'report', [], { nodes: [name], signal }))
    // The history is optional, because `authorize` may refuse the call.
    const report = await asked.then(tryParseReport, () => undefined)
    if (report !== undefined) for (const history of histories) history.handleReport(report, systemClock.monotonicMs())
  }

  #handleSnapshot(): void {
    const [instances, now] = [this.#client.instances(), systemClock.monotonicMs()]
    const provided = new Set(instances.map(({ service }) => service))
    const isGone = ({ service }: Instance): boolean => !provided.has(service)
    const added = this.#instances.filter(isGone).map((each) => ({ ...each, status: 'stopped' as const, at: now }))
    const earlier = this.#stopped.filter((each) => isGone(each) && now - each.at < RECENT_MS)
    this.#stopped = [...added, ...earlier].slice(0, STOPPED_MAX)
    this.#instances = instances
    this.#polledAt = now
    this.losses.handleSnapshot(this.#client.members, instances, now)
  }
}
