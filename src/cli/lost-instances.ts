/**
 * Tracks which members have died and which service instances were lost with them. A member list contains neither the
 * time of a death nor the services of a dead node, so each snapshot of the cluster is compared with the previous
 * snapshot. Deaths from before the first snapshot are taken from the reports of nodes.
 */
import type { Member } from '../membership/index.ts'
import type { NodeReport } from '../node/diagnostics/report.ts'
import { RECENT_MS } from '../node/diagnostics/retention.ts'
import type { Instance } from '../registry/index.ts'
import { groupsOf } from './consumer-groups.ts'

export interface LostInstance {
  readonly service: string
  readonly node: string
  /** Undefined if the instance was lost before the first snapshot. */
  readonly version: string | undefined
  readonly at: number
  /** For `shoal.events`, the consumer groups that have lost a member. */
  readonly groups?: readonly string[]
}

const EXPECTED_TO_RUN: readonly Instance['status'][] = ['starting', 'running', 'failed']

export class LostInstances {
  #members: ReadonlyMap<string, Member> = new Map()
  #instances: readonly Instance[] = []
  readonly #diedAt = new Map<string, number>()
  #lost: readonly LostInstance[] = []

  /**
   * Instances that died with their node. Each is listed for 15 minutes, or for as long as its service has no other
   * instance.
   */
  get instances(): readonly LostInstance[] {
    return this.#lost
  }

  /** Returns the time of death, or undefined if the member is not dead or the time is unknown. */
  diedAt(name: string): number | undefined {
    return this.#diedAt.get(name)
  }

  handleSnapshot(members: readonly Member[], instances: readonly Instance[], now: number): void {
    const states = new Map(members.map((member) => [member.name, member]))
    const isDead = (name: string): boolean => states.get(name)?.state === 'dead'
    for (const name of this.#diedAt.keys()) if (!isDead(name)) this.#diedAt.delete(name)
    for (const { name, state } of this.#members.values())
      if (isDead(name) && (state === 'alive' || state === 'suspect')) this.#diedAt.set(name, now)
    const providers = Map.groupBy(instances, ({ service }) => service)
    const newlyLost = this.#instances
      .filter(({ node, status }) => isDead(node) && EXPECTED_TO_RUN.includes(status))
      .map((instance) => {
        const { service, node, version } = instance
        return { service, node, version, at: now, groups: groupsOf(instance).map(({ group }) => group) }
      })
    this.#lost = [...this.#lost, ...newlyLost].filter(({ service, node, at }) => {
      if (!states.has(node) || providers.get(service)?.some((each) => each.node === node)) return false
      return now - at < RECENT_MS || (!providers.has(service) && isDead(node))
    })
    this.#members = states
    this.#instances = instances
  }

  /** Merges what a node reports about the members that are dead now. */
  handleReport(report: Pick<NodeReport, 'deaths' | 'lost'>, now: number): void {
    const isDead = ({ node }: { readonly node: string }): boolean => this.#members.get(node)?.state === 'dead'
    for (const { node, agoMs } of report.deaths.filter(isDead)) this.#diedAt.getOrInsert(node, now - agoMs)
    for (const { node, service, hasDied, agoMs } of report.lost.filter(isDead))
      if (hasDied && !this.#lost.some((lost) => lost.node === node && lost.service === service))
        this.#lost = [...this.#lost, { service, node, version: undefined, at: now - agoMs }]
    this.handleSnapshot([...this.#members.values()], this.#instances, now)
  }
}
