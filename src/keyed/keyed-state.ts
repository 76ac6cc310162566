/** The public API of `shoal/keyed`. It checks the arguments, and passes each request to the entry of its key. */
import { AbortWatch } from '../base/abort-watch.js'
import { abortSignal, callable, checkOptions, checkValue, mustBe, waitLimit } from '../base/options.js'
import type { Contract, ShoalNode } from '../index.js'
import { EntryTable } from './entry-table.js'
import { keyFailure } from './errors.js'
import { Feed } from './feed.js'
import { type KeyedStateOptions, resolveLimits } from './options.js'
import { Store } from './store.js'
import { assertOutsideChange, type Change } from './update.js'

/**
 * The state of each key. Pass the routing key of the current call, where `7` and `'7'` are the same key. All results are
 * deeply frozen, and `undefined` means that the key has no row.
 */
export interface KeyedState<State, Key extends string | number = string> {
  /**
   * Returns saved state that is at most `maxAge` ms stale. With `maxAge: 0`, the result includes every update that has
   * resolved on any node. Rejects with UNAVAILABLE if the load fails.
   */
  get(key: Key, options?: { readonly maxAge?: number | undefined }): Promise<State | undefined>
  /**
   * Resolves with the state that `change` returned, once that change is saved. `change` must be synchronous, can run
   * several times, and throws to reject the update. The update is stored at most once.
   *
   * After CONNECTION_LOST, the update may have been saved. After any other error, such as OVERLOADED, UNAVAILABLE or
   * DEADLINE_EXCEEDED, it was not saved.
   */
  update(key: Key, change: (state: State | undefined) => State): Promise<State>
  /**
   * Yields the saved state, at first and whenever it differs. A slow reader skips values. The feed throws UNAVAILABLE if
   * the key moves, the service drains or a load fails, and its reader should then reconnect. If `signal` is aborted or
   * the current call is cancelled, the feed throws the reason.
   */
  watch(
    key: Key,
    options?: { readonly signal?: AbortSignal | undefined },
  ): AsyncGenerator<State | undefined, void, undefined>
  /** Returns the current numbers of `keys`, `queued` updates and `feeds` on this node. The other fields are totals. */
  stats(): Record<'keys' | 'queued' | 'feeds' | 'loads' | 'saves' | 'conflicts' | 'refused', number>
}

const nodeRule = mustBe('a node', (node) => typeof (node as ShoalNode)?.provide === 'function', 'await createNode()')
const serviceRule = mustBe(
  'a contract',
  (service) => typeof (service as Contract)?.selection === 'object',
  'pass the result of defineService()',
)
const keyRule = mustBe(
  'a string or a finite number',
  (key) => typeof key === 'string' || typeof key === 'bigint' || Number.isFinite(key),
  'pass the routing key of the call',
)

/**
 * Caches the stored state of the keys that `service` routes to this node, and lets waiting updates share one save. The
 * compare-and-set in `save` orders the updates, so they stay correct while two nodes serve the same key. Never delete the
 * row of a key that is in use. Throws INVALID_ARGUMENT.
 *
 * @example
 * ```ts
 * const counters = keyedState<number>(node, Counters, { load, save })
 * await node.provide(Counters, { add: (id) => counters.update(id, (count = 0) => count + 1) })
 * ```
 */
export function keyedState<State, Key extends string | number = string>(
  node: ShoalNode,
  service: Contract,
  options: KeyedStateOptions<State, Key>,
): KeyedState<State, Key> {
  const limits = resolveLimits(options)
  const { clock } = checkValue('node', node, nodeRule)
  const { name } = checkValue('service', service, serviceRule)
  const store = new Store(options, name, clock, limits.timeout)
  const table = new EntryTable(node, service, store, limits)
  const aborts = new AbortWatch<() => void>((fail) => fail())
  let refused = 0

  async function enqueue(key: Key, change: Change<State>): Promise<State> {
    checkValue('change', change, callable)
    const entry = table.open(checkValue('key', key, keyRule))
    if (entry.updates.size < limits.maxQueued) return entry.update(change)
    refused++
    throw keyFailure(
      name,
      'OVERLOADED',
      `already has ${limits.maxQueued} unfinished updates (maxQueued); try again later`,
    )
  }

  return {
    async get(key, given) {
      if (given !== undefined) checkOptions('get', given, { maxAge: waitLimit })
      const now = clock.now()
      return table.open(checkValue('key', key, keyRule), now).read(now, given?.maxAge)
    },
    update(key, change) {
      assertOutsideChange() // This error is thrown synchronously, so that it fails the outer update.
      return enqueue(key, change)
    },
    watch(key, given = {}) {
      checkValue('key', key, keyRule)
      const { signal } = checkOptions('watch', given, { signal: abortSignal })
      return new Feed({ service: name, clock, signal, aborts, openEntry: () => table.open(key) }).values()
    },
    stats: () => ({ ...table.stats(), ...store.counts, refused }),
  }
}
