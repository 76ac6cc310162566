/**
 * An adapter with the methods, events and errors of the npm package `swim` 0.6. `Membership` does the discovery and the
 * failure detection. The class extends `EventEmitter` because programs written for that package expect it.
 */
import { EventEmitter } from 'node:events'
import { type MemberEvent, Membership, TAG_BOOT_ID } from '../membership/index.ts'
import { makeBootId } from '../registry/index.ts'
import { InvalidStateError, JoinFailedError, ListenFailedError } from './errors.ts'
import { checksumOf, dataOf, type SwimMember, tagsOf } from './member-data.ts'
import { membershipOptions, type OwnOptions, type SwimOptions, warnOfIgnored } from './options.ts'

type SwimCallback = (error?: Error) => void

interface SwimEvents<Meta> {
  /** A member has joined, died or left. */
  readonly change: [member: SwimMember<Meta>]
  /** A member's state or metadata has changed. Also emitted after each `change`. */
  readonly update: [member: SwimMember<Meta>]
  /** `bootstrap` or `join` was called without a callback and has failed. */
  readonly error: [error: Error]
  /** `bootstrap` or `join` was called without a callback and has succeeded. */
  readonly ready: []
}

const JOIN_TIMEOUT_MS = 300
const POLL_MS = 10
/** The maximum time to wait for a leave to spread. */
const LEAVE_MS = 1_000

/**
 * A cluster member with the methods, events and errors of the npm package `swim` 0.6. It does not speak that package's
 * wire protocol.
 *
 * @example
 * ```ts
 * const swim = new Swim({ local: { host: '10.0.0.5:11000', meta: { app: 'shop' } } })
 * swim.on(Swim.EventType.Change, ({ host, state }) => console.log(host, state))
 * swim.bootstrap(['10.0.0.6:11000'], (error) => console.log(error ?? swim.members()))
 * ```
 */
export class Swim<Meta = unknown> extends EventEmitter<SwimEvents<Meta>> {
  static readonly EventType = { Change: 'change', Update: 'update', Error: 'error', Ready: 'ready' } as const
  static readonly State = { Started: 'started', Stopped: 'stopped' } as const
  static readonly Error: {
    readonly JoinFailedError: typeof JoinFailedError
    readonly InvalidStateError: typeof InvalidStateError
    readonly ListenFailedError: typeof ListenFailedError
  } = { JoinFailedError, InvalidStateError, ListenFailedError }

  readonly #options: OwnOptions
  readonly #joinTimeoutMs: number
  readonly #bootId: string
  #tags: Readonly<Record<string, string>>
  /** The current run. It is undefined while the node is stopped. */
  #running: Promise<Membership> | undefined
  /** The membership of the latest run, which stays readable after a leave. */
  #membership: Membership | undefined
  /** Resolves once the port is free again after a leave. */
  #ended: Promise<void> = Promise.resolve()

  /** Throws `INVALID_OPTION` if `local.host` is invalid, and `TOO_LARGE` if `local.meta` exceeds 478 bytes. */
  constructor(options: SwimOptions<Meta>) {
    super()
    this.#options = membershipOptions(options)
    this.#joinTimeoutMs = options.joinTimeout ?? JOIN_TIMEOUT_MS
    const { clock, random } = this.#options.runtime
    this.#bootId = makeBootId(clock.wallMs(), random)
    this.#tags = this.#tagsFor(options.local.meta)
    warnOfIgnored(options)
  }

  get state(): 'started' | 'stopped' {
    return this.#running === undefined ? 'stopped' : 'started'
  }

  /** Starts this node and joins the cluster through these hosts. Unreachable hosts are retried in the background. */
  bootstrap(hosts?: readonly string[] | null, callback?: SwimCallback): void {
    if (this.#running !== undefined) {
      this.#finish(callback, new InvalidStateError({ current: 'started', expected: 'stopped' }))
      return
    }
    const running = this.#ended.then(() =>
      Membership.start({
        ...this.#options,
        tags: this.#tags,
        seeds: () => hosts ?? [], // As a function, so that an invalid host fails its join instead of throwing.
        // Events are emitted in a microtask, because membership would swallow exceptions from listeners.
        onEvent: (event) => queueMicrotask(() => this.#running === running && this.#emitMemberEvent(event)),
      }),
    )
    this.#running = running
    running.then(
      (membership) => {
        this.#membership = membership
        void membership.joinSeeds()
        this.#awaitFirstHost(hosts ?? [], callback)
      },
      (cause: Error) => {
        if (this.#running === running) this.#running = undefined
        this.#finish(callback, new ListenFailedError({ host: this.localhost() }, cause))
      },
    )
  }

  /** Joins further hosts after `bootstrap`. */
  join(hosts?: readonly string[] | null, callback?: SwimCallback): void {
    const stopped = (): void =>
      this.#finish(callback, new InvalidStateError({ current: 'stopped', expected: 'started' }))
    if (this.#running === undefined) stopped()
    else {
      this.#running.then((membership) => {
        void membership.join(() => hosts ?? [])
        this.#awaitFirstHost(hosts ?? [], callback)
      }, stopped)
    }
  }

  /** Notifies the other members and then closes the port, so that the process can exit. */
  leave(): void {
    const leaving = this.#running
    if (leaving === undefined) return
    this.#running = undefined
    this.#ended = leaving.then(
      async (membership) => {
        await membership.leave(LEAVE_MS)
        await membership.close()
      },
      () => {}, // `bootstrap` reports a failed start.
    )
  }

  /** Returns this node's `local.host`. */
  localhost(): string {
    return this.#options.name
  }

  /** An alias of `localhost`. */
  whoami(): string {
    return this.localhost()
  }

  /** Returns the other live members. `hasLocal` adds this node, and `hasFaulty` adds members that died or left. */
  members(hasLocal = false, hasFaulty = false): SwimMember<Meta>[] {
    const name = this.localhost()
    const known = this.#membership?.members() ?? []
    const others = known.filter((member) => member.name !== name).map((member) => dataOf<Meta>(member))
    const { incarnation = 0 } = this.#membership?.member(name) ?? {}
    return [
      ...others.filter(({ state }) => state !== 2),
      ...(hasLocal ? [dataOf<Meta>({ name, tags: this.#tags, state: 'alive', incarnation })] : []),
      ...(hasFaulty ? others.filter(({ state }) => state === 2) : []),
    ]
  }

  /** Returns a checksum that is equal on all nodes that have the same view of the live members. */
  checksum(): string {
    return checksumOf(this.members(true))
  }

  /** Replaces this node's metadata. Above 478 bytes it throws `TOO_LARGE` and keeps the previous metadata. */
  updateMeta(meta: Meta): void {
    this.#tags = this.#tagsFor(meta)
    this.#running?.then(
      (membership) => membership.setTags(this.#tags),
      () => {}, // `bootstrap` reports a failed start.
    )
  }

  #tagsFor(meta: Meta | undefined): Readonly<Record<string, string>> {
    return { ...tagsOf(meta), [TAG_BOOT_ID]: this.#bootId }
  }

  #emitMemberEvent({ type, member }: MemberEvent): void {
    if (type === 'reap' || type === 'conflict') return
    if (member.name === this.localhost() && type !== 'update') return
    const data = dataOf<Meta>(member)
    if (type === 'join' || type === 'leave' || type === 'dead') this.emit('change', data)
    this.emit('update', data)
  }

  /** Completes a join as soon as one of the hosts is a live member, or fails it after the join timeout. */
  #awaitFirstHost(hosts: readonly string[], callback: SwimCallback | undefined): void {
    const { clock } = this.#options.runtime
    const endAt = clock.monotonicMs() + this.#joinTimeoutMs
    const poll = (): void => {
      const live = new Set(this.members().map(({ host }) => host))
      if (hosts.length === 0 || hosts.some((host) => live.has(host))) this.#finish(callback)
      else if (clock.monotonicMs() < endAt) clock.setTimeout(poll, POLL_MS)
      else {
        const details = {
          local: this.localhost(),
          hosts: hosts.filter((host) => host !== this.localhost()),
          numberOfHostsResponded: 0,
          timeout: this.#joinTimeoutMs,
        } as const
        this.#finish(callback, new JoinFailedError(details))
      }
    }
    poll()
  }

  #finish(callback: SwimCallback | undefined, error?: Error): void {
    queueMicrotask(() => {
      if (typeof callback === 'function') callback(error)
      else if (error === undefined) this.emit('ready')
      else this.emit('error', error)
    })
  }
}
