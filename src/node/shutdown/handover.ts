/**
 * Keeps a library's records in the cluster while the nodes that use the library are replaced. Any node can be a holder,
 * even if it has not loaded the library. A holder announces itself with a marker service, and hands its records over
 * again when it leaves. A node that holds nothing has no timer, no service and no leave hook.
 */

import { asError, isShoalError } from '../../base/errors.ts'
import { createFault } from '../../base/faults.ts'
import { NAME_BYTES_MAX, NODE_MODULE, nameProblem } from '../../base/names.ts'
import { checkValue, mustBe, type Rule } from '../../base/options.ts'
import { type Membership, TAG_BOOT_ID } from '../../membership/index.ts'
import type { Registry } from '../../registry/index.ts'
import type { Authorize, MiddlewareContext, Rpc } from '../../rpc/index.ts'
import type { NodeClock } from '../node-clock.ts'
import type { ProvidedServices } from '../services/provided-services.ts'
import { type HandoverRecord, isRecord, RecordSet, SET_SIZE_MAX, TTL_MS_MAX } from './handover-records.ts'
import type { LeaveHooks } from './leave-hooks.ts'

interface RecordHandoverParts {
  readonly clock: NodeClock
  readonly membership: Pick<Membership, 'name' | 'members'>
  readonly registry: Pick<Registry, 'getNodes'>
  readonly rpc: Rpc
  readonly services: ProvidedServices
  readonly leaveHooks: LeaveHooks
  /** Throws CLOSED if the node is leaving or closed. */
  readonly assertJoined: () => void
  readonly onFault: (error: Error) => void
}

const COPIES = 3
/** When a whole cluster shuts down, every node refuses, so a node must not try all of them. */
const CANDIDATES_MAX = 16
const SERVICES_MAX = 8
export const HANDOVER_TIMEOUT_MS = 2_000
const MARKER_PREFIX = 'shoal.records.'
/** The records of `shoal/once` do not count toward SERVICES_MAX, so that other services cannot crowd them out. */
const ONCE_SERVICE = 'shoal.once'
/** The methods of `shoal.once` that write and read the same leases. Existing `authorize` rules know only these names. */
const ONCE_METHODS = { handOver: 'take', inherit: 'notes' } as const

const serviceRule: Rule = mustBe(
  `a name of 1 to ${NAME_BYTES_MAX - MARKER_PREFIX.length} bytes`,
  (value) => nameProblem(value) === undefined && nameProblem(`${MARKER_PREFIX}${value}`) === undefined,
)
const recordsRule: Rule = mustBe(
  `an array of { data, ttl }, where data is a string and ttl is 0 to ${TTL_MS_MAX} ms`,
  (value) => Array.isArray(value) && value.every(isRecord),
)

export class RecordHandover {
  /** The methods that other nodes call. They belong to the built-in module, and their names are part of the wire protocol. */
  readonly methods: object = {
    handOver: (service: string, records: HandoverRecord[]) => this.#hold(service, records),
    inherit: (service: string) => {
      this.#parts.assertJoined()
      return this.#held.get(service)?.all(this.#parts.clock.now()) ?? []
    },
  }
  readonly #parts: RecordHandoverParts
  /** By the name of the library's service. */
  readonly #held = new Map<string, RecordSet>()

  constructor(parts: RecordHandoverParts) {
    this.#parts = parts
  }

  /** See `ShoalNode.handOver`. */
  async send(service: string, records: readonly HandoverRecord[]): Promise<number> {
    const { clock, rpc, onFault } = this.#parts
    const set = new RecordSet()
    this.#add(set, checkValue('service', service, serviceRule), records)
    if (set.all(clock.now()).length === 0) return 0
    const candidates = this.#candidates(service)
    let refusal: Error | undefined
    const sendCopy = async (): Promise<boolean> => {
      for (let node = candidates.shift(); node !== undefined; node = candidates.shift()) {
        const options = { nodes: [node], timeout: HANDOVER_TIMEOUT_MS, idempotent: true }
        try {
          if (await rpc.calls.call(NODE_MODULE, 'handOver', [service, set.all(clock.now())], options)) return true
        } catch (error) {
          if (isShoalError(error, 'UNAUTHORIZED')) refusal = error
        }
      }
      return false
    }
    const copies = (await Promise.all(Array.from({ length: COPIES }, sendCopy))).filter(Boolean).length
    // Other failures are normal: the other nodes may be leaving too.
    if (copies === 0 && refusal !== undefined) {
      const message = `no node accepted the records of '${service}'; the authorize hooks must allow calls to that service`
      onFault(createFault('SERVICE_FAILED', 'records-unauthorized', message, refusal))
    }
    return copies
  }

  /** See `ShoalNode.inherit`. */
  async fetch(service: string, timeout: number): Promise<HandoverRecord[]> {
    const { clock, registry, rpc } = this.#parts
    const holders = registry.getNodes(MARKER_PREFIX + checkValue('service', service, serviceRule))
    const results = await Promise.allSettled(
      holders
        .slice(0, CANDIDATES_MAX)
        .map((node) => rpc.calls.call(NODE_MODULE, 'inherit', [service], { nodes: [node], timeout, idempotent: true })),
    )
    const [first] = results
    if (first?.status === 'rejected' && results.every(({ status }) => status === 'rejected'))
      throw asError(first.reason)
    const received = results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []))
    const set = new RecordSet()
    set.add(received.filter(isRecord), clock.now())
    return set.all(clock.now())
  }

  /**
   * Returns the nodes that may receive records. Existing holders come first, so that the number of copies does not grow
   * with each departure. The youngest nodes follow, because a deploy replaces them last. Suspected nodes come last.
   */
  #candidates(service: string): string[] {
    const { membership, registry } = this.#parts
    const holders = new Set(registry.getNodes(MARKER_PREFIX + service))
    return membership
      .members()
      .flatMap(({ name, state, tags }) => {
        const bootId = tags[TAG_BOOT_ID]
        if (name === membership.name || bootId === undefined || (state !== 'alive' && state !== 'suspect')) return []
        return [{ name, bootId, rank: (state === 'suspect' ? 2 : 0) + (holders.has(name) ? 0 : 1) }]
      })
      .sort((a, b) => a.rank - b.rank || (a.bootId < b.bootId ? 1 : -1))
      .slice(0, CANDIDATES_MAX)
      .map(({ name }) => name)
  }

  /** Stores records that another node has sent. Returns false if there is no room for another service. */
  #hold(service: string, records: readonly HandoverRecord[]): boolean {
    this.#parts.assertJoined()
    const held = this.#held.get(checkValue('service', service, serviceRule))
    const count = this.#held.size - (this.#held.has(ONCE_SERVICE) ? 1 : 0)
    if (held === undefined && service !== ONCE_SERVICE && count >= SERVICES_MAX) {
      const message = `the records of '${service}' were refused, because a node holds records for at most ${SERVICES_MAX} services`
      this.#parts.onFault(createFault('SERVICE_FAILED', 'records-refused', message))
      return false
    }
    const set = held ?? new RecordSet()
    this.#add(set, service, records)
    if (held === undefined) void this.#holdUntilExpiry(service, set)
    return true
  }

  #add(set: RecordSet, service: string, records: readonly HandoverRecord[]): void {
    const dropped = set.add(checkValue('records', records, recordsRule), this.#parts.clock.now())
    if (dropped === 0) return
    const message = `the records of '${service}' exceed ${SET_SIZE_MAX} characters, so ${dropped} of them were dropped early; hand over fewer records, or shorten their time to live`
    this.#parts.onFault(createFault('SERVICE_FAILED', 'records-dropped', message))
  }

  /** The library may not be loaded in this process, so the node itself reports that the records were not accepted. */
  async #passOn(service: string, records: readonly HandoverRecord[]): Promise<void> {
    if (records.length === 0 || (await this.send(service, records)) > 0) return
    const effect = service === ONCE_SERVICE ? 'jobs that have already run may run again' : 'they may be lost'
    const message = `this node could not hand over the records of '${service}', because no other node accepted them before it left, so ${effect}; keep another node running during a deploy`
    this.#parts.onFault(createFault('SERVICE_FAILED', 'records-not-handed-over', message))
  }

  /** Announces this node as a holder until the last record expires, or until the node leaves and passes them on. */
  async #holdUntilExpiry(service: string, set: RecordSet): Promise<void> {
    const { clock, services, leaveHooks, onFault } = this.#parts
    const leaving = new AbortController()
    const release = (): void => {
      this.#held.delete(service)
      removeHook()
    }
    const removeHook = leaveHooks.add(({ waitUntil }) => {
      release()
      leaving.abort()
      waitUntil(this.#passOn(service, set.all(clock.now())))
    })
    this.#held.set(service, set)
    const marker = await services.provide(MARKER_PREFIX + service, {}, {}).catch((error: unknown) => {
      if (!isShoalError(error, 'CLOSED')) onFault(asError(error))
    })
    for (let [last] = set.all(clock.now()); last !== undefined; [last] = set.all(clock.now())) {
      if (await clock.sleep(Math.ceil(last.ttl), { signal: leaving.signal })) continue
      if (!leaving.signal.aborted) {
        const message = `this node was closed without leaving, so its copy of the records of '${service}' is lost; call 'shutdown' instead of 'close'`
        onFault(createFault('SERVICE_FAILED', 'records-lost', message))
      }
      return // after a leave or close, the node removes the marker together with its other services
    }
    if (leaving.signal.aborted) return
    release()
    marker?.remove()
  }
}

/**
 * Makes the hook see a call for a library's records as a call to that library's service. The rules that protect the
 * service then also protect its records, and a hook that denies the built-in module does not block the handover.
 * For `shoal.once`, the hook must also allow the method of that service that gives the same access.
 */
export function authorizeHandover(authorize: Authorize): Authorize {
  return (call) => {
    if (call.service !== NODE_MODULE || (call.method !== 'handOver' && call.method !== 'inherit'))
      return authorize(call)
    const [service] = (call as MiddlewareContext).args
    if (typeof service !== 'string') return false
    const { caller, signal, drainSignal, headers, traceparent } = call
    const authorizeAs = (method: string): ReturnType<Authorize> =>
      authorize({
        service,
        method,
        caller,
        signal,
        drainSignal,
        headers,
        traceparent,
        remaining: () => call.remaining(),
      })
    if (service !== ONCE_SERVICE) return authorizeAs(call.method)
    const onceMethod = ONCE_METHODS[call.method]
    return Promise.resolve(authorizeAs(call.method)).then((verdict) =>
      verdict === true ? authorizeAs(onceMethod) : verdict,
    )
  }
}
