/**
 * The control methods that the CLI calls on a node: drain, key rotation, forget, faults and inspect. They belong to the
 * same built-in module as the stats, so the `authorize` hook guards them and can refuse each by name. The option
 * `operators` also guards those that change the node. Every method affects only this node and is idempotent, and none
 * returns a key.
 *
 * Method names and result fields are part of the wire protocol.
 */
import type { Clock } from '../../base/clock.ts'
import type { Emitter } from '../../base/emitter.ts'
import { invalidArgument } from '../../base/errors.ts'
import { describe, isBuiltIn } from '../../base/names.ts'
import type { KeyringControl, MemberState, Membership } from '../../membership/index.ts'
import type { ServiceStatus } from '../../registry/index.ts'
import { currentCall, type Rpc } from '../../rpc/index.ts'
import type { ProvidedServices } from '../services/provided-services.ts'
import type { DrainHooks } from '../shutdown/drain-hooks.ts'
import { type FaultBatch, FaultLog } from './fault-log.ts'
import type { NodeInspection } from './inspection.ts'
import { fingerprintOf, tryUnwrapKey } from './key-transfer.ts'

interface ControlSources {
  readonly clock: Clock
  readonly membership: Pick<Membership, 'member' | 'members' | 'forget'>
  readonly rpc: Rpc
  readonly emitter: Pick<Emitter<{ readonly fault: Error }>, 'watchFaults'>
  readonly services: ProvidedServices
  readonly drainHooks: DrainHooks
  readonly keyring: KeyringControl
  readonly inspect: () => NodeInspection
}

export interface DrainState {
  /** Whether the whole node is drained. */
  readonly drained: boolean
  /**
   * The state of the background work, such as group events and `shoal/once` jobs. In `draining`, no new work starts but
   * some is still running.
   */
  readonly background: 'active' | 'draining' | 'drained'
  /** The process ID, by which `--local --pid` finds the node. */
  readonly pid: number
  /** The node's services, except built-in services. `running` is the number of calls in flight. */
  readonly services: readonly {
    readonly service: string
    readonly status: ServiceStatus
    readonly reason: string | null
    readonly drained: boolean
    readonly running: number
  }[]
}

export interface KeyState {
  /** The fingerprints of the node's keys, with the primary key first. */
  readonly keys: readonly string[]
  /**
   * The members that this node sees as alive or suspect. A key rotation must reach them, and must consider those in
   * `dead`.
   */
  readonly live: readonly string[]
  readonly dead: readonly string[]
}

export interface Control {
  /**
   * Drains one service, or the whole node if none is given. It does not wait for running calls, which `drainState`
   * counts. With `all`, the node also stops its background work, until the whole node is resumed.
   */
  drain(service?: string | null, options?: { readonly all?: boolean } | null): DrainState
  resume(service?: string | null): DrainState
  drainState(): DrainState
  listKeys(): KeyState
  /** Adds a key that was encrypted with `wrapKey`. */
  addKey(wrapped: Uint8Array): void
  useKey(fingerprint: string): void
  removeKey(fingerprint: string): void
  /** Returns `null` if this node does not list the member. */
  memberState(name: string): MemberState | null
  /** Removes a member unless it is live, and returns its state afterwards. */
  forget(name: string): MemberState | null
  /**
   * Yields one batch as soon as a fault is available, and then ends. A long-lived stream with a stalled reader would
   * delay `leave`.
   */
  faults(after?: number | null): AsyncGenerator<FaultBatch, void, undefined>
  inspect(): NodeInspection
}

export function controlModule(sources: ControlSources): Control {
  const { clock, membership, emitter, drainHooks, inspect } = sources
  const log = new FaultLog()
  emitter.watchFaults((error) => log.add(error, clock.wallMs()))
  const memberState = (name: string): MemberState | null => membership.member(name)?.state ?? null
  return {
    drain(service, options) {
      if (options?.all === true) {
        if (service !== undefined && service !== null)
          throw invalidArgument(`the option all drains the whole node, so it cannot be used with ${describe(service)}`)
        drainHooks.drain()
      }
      return setDrained(sources, true, service ?? undefined)
    },
    resume(service) {
      if (service === undefined || service === null) drainHooks.resume()
      return setDrained(sources, false, service ?? undefined)
    },
    drainState: () => drainState(sources),
    ...keyMethods(sources),
    memberState,
    forget(name) {
      membership.forget(name)
      return memberState(name)
    },
    async *faults(after) {
      if (after !== undefined && after !== null && !(Number.isSafeInteger(after) && after >= 0))
        throw invalidArgument(`faults expects the number of faults already read, got ${describe(after)}`)
      const call = currentCall()
      yield await log.read(after ?? undefined, call === undefined ? [] : [call.signal, call.drainSignal])
    },
    inspect,
  }
}

function setDrained(sources: ControlSources, isDrained: boolean, service: string | undefined): DrainState {
  const names = drainState(sources).services.map((each) => each.service)
  if (service !== undefined && !names.includes(service)) {
    const there = names.length === 0 ? 'the node has no such services' : `there are: ${names.join(', ')}`
    throw invalidArgument(`${describe(service)} is not among the services that can be drained on this node; ${there}`)
  }
  sources.services.setDrained(isDrained, service)
  return drainState(sources)
}

function drainState({ services, rpc, drainHooks }: ControlSources): DrainState {
  const own = [...services.registrations()].filter(([service]) => !isBuiltIn(service))
  return {
    drained: services.isDrained(),
    background: drainHooks.state,
    pid: process.pid,
    services: own.map(([service, registration]) => {
      const { status } = registration
      const reason = registration.reason() ?? null
      const running = rpc.services.isBusy(service) ? rpc.services.running(service) : 0
      return { service, status, reason, drained: services.isDrained(service), running }
    }),
  }
}

/** The key methods. Their errors never include an argument, because a caller may have passed a raw key by mistake. */
function keyMethods({ keyring, membership }: ControlSources): Pick<Control, `${string}Key${string}` & keyof Control> {
  const find = (fingerprint: string): string | undefined =>
    keyring.list().find((key) => fingerprintOf(key) === fingerprint)
  const namesIn = (...states: MemberState[]): string[] =>
    membership.members().flatMap(({ name, state }) => (states.includes(state) ? [name] : []))
  return {
    listKeys: () => ({
      keys: keyring.list().map(fingerprintOf),
      live: namesIn('alive', 'suspect'),
      dead: namesIn('dead'),
    }),
    addKey(wrapped) {
      const key = wrapped instanceof Uint8Array ? tryUnwrapKey(wrapped, keyring.list()) : undefined
      if (key === undefined)
        throw invalidArgument('the new key is not wrapped in a key of this node: use shoal keys rotate')
      keyring.add(key)
    },
    useKey(fingerprint) {
      const key = find(fingerprint)
      if (key === undefined) throw invalidArgument('this node has no key with that fingerprint: add it first')
      keyring.use(key)
    },
    removeKey(fingerprint) {
      const key = find(fingerprint)
      if (key !== undefined) keyring.remove(key)
    },
  }
}
