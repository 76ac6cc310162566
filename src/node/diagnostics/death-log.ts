/**
 * Records which members have died and which instances have stopped, with the time and the previous count. Gossip does
 * not carry this history, so `shoal doctor` reads it from the nodes. The fields of `Death`, `Crash`, `Leave` and
 * `LostInstance` are part of the wire protocol.
 */

import { BoundedMap } from '../../base/bounded-map.ts'
import type { Clock } from '../../base/clock.ts'
import { type MemberEvent, type Membership, TAG_BOOT_ID } from '../../membership/index.ts'
import { type Registry, type RegistryEvent, timeOfBootId } from '../../registry/index.ts'
import { MINUTE_MS, RECENT_MS, withAges } from './retention.ts'

/** The size limit of each table. The oldest entry is evicted first. */
const ENTRIES_MAX = 200
/**
 * An instance that stops within this time of its node's death died with the node. Both events normally fire in the same
 * tick.
 */
const SAME_DEATH_MS = 1_000

export interface Death {
  readonly node: string
  /** The empty string if the member was not a shoal node. */
  readonly bootId: string
  readonly agoMs: number
  /** The number of live members before the death. */
  readonly before: number
  /** Whether the member ever answered this node, which proves that its advertised address was correct. */
  readonly wasReached: boolean
}

/** A process that was declared dead, or was restarted without leaving, `upMs` after it had started. */
export type Crash = Pick<Death, 'node' | 'bootId' | 'agoMs'> & { readonly upMs: number }

/** A member that has left gracefully. */
export type Leave = Pick<Death, 'node' | 'agoMs'>

export interface LostInstance {
  readonly service: string
  readonly node: string
  readonly agoMs: number
  /** The number of running instances before the loss. */
  readonly before: number
  /** Whether the instance was lost because its node died. */
  readonly hasDied: boolean
}

export interface DeathLogSources {
  readonly clock: Clock
  readonly registry: Pick<Registry, 'countInstances'>
  readonly membership: Pick<Membership, 'members'>
}

type Stored<Entry> = Omit<Entry, 'agoMs' | 'hasDied'> & { readonly at: number }

export class DeathLog {
  readonly #sources: DeathLogSources
  readonly #deaths = new BoundedMap<string, Stored<Death>>(ENTRIES_MAX)
  readonly #crashes = new BoundedMap<string, Stored<Crash>>(ENTRIES_MAX)
  readonly #leaves = new BoundedMap<string, Stored<Leave>>(ENTRIES_MAX)
  /** The boot ID of each live member, which reveals a restart that is faster than the failure detector. */
  readonly #bootIds = new Map<string, string>()
  readonly #instances = new BoundedMap<string, Stored<LostInstance>>(ENTRIES_MAX)
  /**
   * Recent starts of instances, and of members, which use the service name ''. The times come from the clock of the
   * node that started, so that a newly joined node agrees with the other nodes.
   */
  readonly #starts = new BoundedMap<string, { readonly service: string; readonly wallAt: number }>(ENTRIES_MAX)

  constructor(sources: DeathLogSources) {
    this.#sources = sources
  }

  readonly handleMember = ({ type, member }: MemberEvent): void => {
    const { name: node, state, tags, udpReachable } = member
    const bootId = tags[TAG_BOOT_ID] ?? ''
    // A member that was already dead did not leave gracefully, even if its successor declares it left.
    if (type === 'leave' && this.#bootIds.has(node))
      this.#leaves.set(node, { node, at: this.#sources.clock.monotonicMs() })
    // A process that restarts at another address declares its predecessor left, which must not erase the crash.
    if (state !== 'left') this.#trackProcess(node, state === 'dead' ? '' : bootId)
    if (type === 'reap' || state === 'dead' || state === 'left') this.#bootIds.delete(node)
    // If the same process comes back, it did not die. A restart under the same name keeps the death on record.
    if (type === 'reap' || (state !== 'dead' && this.#deaths.get(node)?.bootId === bootId)) this.#deaths.delete(node)
    if (type === 'join') this.#recordStart(node, '', timeOfBootId(bootId))
    if (type === 'leave') this.#starts.delete(node)
    if (type !== 'dead') return
    const others = this.#sources.membership.members().filter(({ state }) => state === 'alive' || state === 'suspect')
    const before = this.#countBefore(others.length, '', node)
    const at = this.#sources.clock.monotonicMs()
    this.#deaths.set(node, { node, at, bootId, before, wasReached: udpReachable !== undefined })
  }

  readonly handleService = ({ type, instance: { service, node, statusAt } }: RegistryEvent): void => {
    const { clock, registry } = this.#sources
    const [key, at] = [`${service}\0${node}`, clock.monotonicMs()]
    if (type === 'up') {
      this.#instances.delete(key)
      this.#recordStart(key, service, statusAt)
    } else if (type === 'down') {
      const before = this.#countBefore(registry.countInstances(service), service, key)
      this.#instances.set(key, { service, node, at, before })
    }
  }

  deaths(): Death[] {
    return withAges(this.#deaths.values(), this.#sources.clock.monotonicMs())
  }

  /** Returns the recent crashes, oldest first. Unlike `deaths`, it has an entry for each crash of a node. */
  crashes(): Crash[] {
    return withAges(this.#crashes.values(), this.#sources.clock.monotonicMs(), RECENT_MS)
  }

  /** Returns the members that have left in the last minute. */
  leaves(): Leave[] {
    return withAges(this.#leaves.values(), this.#sources.clock.monotonicMs(), MINUTE_MS)
  }

  /** Returns the instances that died with their node, and all other instances that stopped in the last minute. */
  instances(): LostInstance[] {
    const now = this.#sources.clock.monotonicMs()
    return Array.from(this.#instances.values(), ({ at, ...lost }) => {
      const diedAt = this.#deaths.get(lost.node)?.at ?? Number.NEGATIVE_INFINITY
      return { ...lost, agoMs: now - at, hasDied: Math.abs(diedAt - at) < SAME_DEATH_MS }
    }).filter(({ hasDied, agoMs }) => hasDied || agoMs < MINUTE_MS)
  }

  #trackProcess(node: string, currentBootId: string): void {
    const bootId = this.#bootIds.get(node) ?? ''
    this.#bootIds.set(node, currentBootId)
    this.#crashes.delete(currentBootId)
    if (bootId === '' || bootId === currentBootId) return
    const upMs = Math.max(0, this.#sources.clock.wallMs() - timeOfBootId(bootId) || 0)
    this.#crashes.set(bootId, { node, bootId, upMs, at: this.#sources.clock.monotonicMs() })
  }

  #recordStart(key: string, service: string, wallAt: number): void {
    if (wallAt > this.#sources.clock.wallMs() - MINUTE_MS) this.#starts.set(key, { service, wallAt })
  }

  /**
   * Returns how many instances or members ran before this one stopped. A rolling deployment starts replacements before
   * it stops old processes, so when an old process stops, those started in the last minute are not counted.
   */
  #countBefore(others: number, service: string, key: string): number {
    const since = this.#sources.clock.wallMs() - MINUTE_MS
    const isNew = (this.#starts.get(key)?.wallAt ?? since) > since
    this.#starts.delete(key)
    const started = [...this.#starts.values()].filter((start) => start.service === service && start.wallAt > since)
    return 1 + Math.max(0, others - (isNew ? 0 : started.length))
  }
}
