/** Reports the held events that this node gives up: each one to the dead-letter hooks, and all of them as a fault. */
import { inIsolatedContext } from '../../base/async-context.ts'
import type { Deadlines } from '../../base/deadlines.ts'
import { asError, RpcError } from '../../base/errors.ts'
import { createFault, FaultLimiter } from '../../base/faults.ts'
import { LinkedList } from '../../base/linked-list.ts'
import type { MemoryBudget } from '../../base/memory-budget.ts'
import { messageOf } from '../../base/names.ts'
import { ignoreRejection, within } from '../../base/promises.ts'
import type { PayloadCodec } from '../../rpc/index.ts'
import type { DropCounter } from '../diagnostics/drop-counter.ts'
import { decodeDataLeniently } from '../event-data.ts'
import type { EventsParts } from '../events-parts.ts'
import type { GiveUpReason, HeldEntry } from './held-events.ts'

/** An event that a node held for a consumer group, and has given up. */
export interface DeadLetter {
  /** The ID that handlers saw as `delivery.id`. */
  readonly id: string
  /** The name of the event. */
  readonly event: string
  /** The consumer group that did not handle the event. */
  readonly group: string
  /** The data, as it was when the event was published. */
  readonly data: unknown
  /** The headers, including those that were inherited from the publishing call. */
  readonly headers: Readonly<Record<string, string>>
  /** The number of failed attempts, on all nodes that have held the event. */
  readonly attempts: number
  /**
   * - `retries-exhausted`: the last attempt failed.
   * - `no-member`: the group had no reachable member for five minutes.
   * - `closed`: the node was closed, and no other node had adopted the event.
   */
  readonly reason: GiveUpReason
  /** The details, such as the last error, for people to read. The wording may change between versions. */
  readonly message: string
}

/** A function that stores or logs a dead letter. See `ShoalNode.onDeadLetter`. */
export type DeadLetterHook = (letter: DeadLetter) => unknown

/** A registration of a hook, with the functions that start its waiting letters. */
interface Registration {
  readonly hook: DeadLetterHook
  readonly waiting: LinkedList<() => void>
  running: number
}

interface DeadLettersParts extends Pick<EventsParts, 'node' | 'clock' | 'onFault'> {
  readonly budget: MemoryBudget
  /** The dead letters own this list, and close it. */
  readonly deadlines: Deadlines
  readonly codec: PayloadCodec
  readonly drops: DropCounter
}

/** How long `close` waits for running hooks. */
const CLOSE_WAIT_MS = 5_000
/** More calls of one hook at a time could overrun a database pool. A call that hangs frees its slot after `ms`. */
const SLOTS = { count: 100, ms: 10_000 }

export class DeadLetters {
  readonly #parts: DeadLettersParts
  readonly #hooks = new Set<Registration>()
  /** For each letter that waits for a hook or is being stored, the function that releases its memory. */
  readonly #unfinished = new Set<{ release?: () => void }>()
  #onIdle = (): void => {}
  readonly #limiter = new FaultLimiter(() => this.#parts.clock.monotonicMs())

  constructor(parts: DeadLettersParts) {
    this.#parts = parts
  }

  get hasHooks(): boolean {
    return this.#hooks.size > 0
  }

  /** Returns a function that removes the hook. */
  addHook(hook: DeadLetterHook): () => void {
    const entry: Registration = { hook, waiting: new LinkedList(), running: 0 }
    this.#hooks.add(entry)
    return () => void this.#hooks.delete(entry)
  }

  /** Unless the reason is `closed`, all of the events have the same name and group. */
  report(events: readonly HeldEntry[], reason: GiveUpReason, detail: string): void {
    const [first] = events
    if (first === undefined) return
    const key = reason === 'closed' ? reason : `given-up ${first.group}`
    this.#parts.drops.record(key, events.length, faultMessage(first, events.length, reason, detail), 'given-up')
    for (const held of events) for (const hook of this.#hooks) this.#run(hook, held, reason, detail)
  }

  /** Throws OVERLOADED while the unstored letters of a group fill the memory, because more events would add to them. */
  assertMemory(event: string, groups: readonly string[]): void {
    if (this.#unfinished.size === 0) return
    const { budget, node } = this.#parts
    const full = groups.map((group) => accountOf(node, group)).find((account) => !budget.admits(account))
    if (full === undefined) return
    const message = `'${event}' was not published: an onDeadLetter hook is too slow, so ${budget.describe(full)}`
    throw new RpcError('OVERLOADED', message, { executed: 'no' })
  }

  /** Starts all waiting letters, and waits for the hooks. Returns `undefined` if there are no letters. */
  close(): Promise<void> | undefined {
    this.#parts.deadlines.close()
    if (this.#unfinished.size === 0) return undefined
    const idle = Promise.withResolvers<void>()
    this.#onIdle = idle.resolve
    return within(idle.promise, CLOSE_WAIT_MS, this.#parts.clock).then(() => {
      if (this.#unfinished.size === 0) return
      for (const letter of this.#unfinished) letter.release?.()
      const problem = `${this.#unfinished.size} calls of an onDeadLetter hook were still running ${CLOSE_WAIT_MS} ms after the node began to close`
      this.#unfinished.clear()
      this.#parts.onFault(createFault('HOOK_FAILED', 'dead-letter-timeout', problem))
    })
  }

  #run(to: Registration, held: HeldEntry, reason: GiveUpReason, message: string): void {
    const { budget, codec, clock, deadlines, node } = this.#parts
    const { group, failures: attempts } = held
    const { id, event, headers } = held.stored
    const memory: { release?: () => void } = {}
    this.#unfinished.add(memory)
    // The hook and the codec's types may publish, so they must not run while the queues are being changed.
    const decoded = Promise.resolve(held.stored.bytes).then((bytes) => {
      const data = decodeDataLeniently(codec, bytes)
      const letter = { id, event, group, data, headers: { ...headers }, attempts, reason, message }
      memory.release = budget.hold(accountOf(node, group), letter)
      return letter
    })
    void ignoreRejection(decoded)
    const start = async (): Promise<void> => {
      let isFreed = false
      const free = (): void => {
        if (!isFreed) void Promise.resolve().then(() => startNext(to, -1))
        isFreed = true
      }
      const slot = { deadlineAt: clock.monotonicMs() + SLOTS.ms, expire: free, close: free }
      deadlines.add(slot)
      await decoded
        .then((letter) => inIsolatedContext(() => to.hook(letter)))
        .catch((cause: unknown) => this.#reportFailure(event, id, cause))
      deadlines.remove(slot)
      free()
      if (this.#unfinished.delete(memory)) memory.release?.()
      if (this.#unfinished.size === 0) this.#onIdle()
    }
    to.waiting.add(start)
    startNext(to, 0)
  }

  #reportFailure(event: string, id: string, cause: unknown): void {
    if (this.#limiter.add('hook') === undefined) return
    const message = `an onDeadLetter hook failed for the event '${event}' (${id}): ${messageOf(asError(cause))}`
    this.#parts.onFault(createFault('HOOK_FAILED', 'dead-letter', message, cause))
  }
}

function startNext(to: Registration, change: 0 | -1): void {
  const next = to.waiting.first
  to.running += change
  if (next === undefined || to.running >= SLOTS.count) return
  to.waiting.remove(next)
  to.running++
  next.value()
}

function accountOf(node: string, group: string): string {
  return `the dead letters of the group '${group}' on '${node}'`
}

function faultMessage({ stored, group }: HeldEntry, count: number, reason: GiveUpReason, detail: string): string {
  const { event, id } = stored
  if (reason === 'closed') return `${detail} while it still held events for consumer groups; events lost: ${count}`
  if (reason === 'no-member') return `${count} '${event}' events for the group '${group}' are lost: ${detail}`
  return `the event '${event}' (${id}) for the group '${group}' is lost: ${detail}`
}
