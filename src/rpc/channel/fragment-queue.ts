/**
 * The send queue for large messages and stream items. It prevents head-of-line blocking, because small frames bypass
 * it. Each call has a lane that keeps its messages in order, and the lanes send one fragment each, round-robin. The
 * queue knows nothing about sockets: `FrameWriter` takes as much from it as can be sent.
 */
import { EMPTY_BYTES } from '../../base/bytes.ts'
import { LinkedList, type ListNode } from '../../base/linked-list.ts'

/** Large bodies are sent in fragments of this size, with other frames in between. */
export const FRAGMENT_BYTES = 65_536
/**
 * A body up to this size is not fragmented, because the delay of a second fragment would outweigh the gain for others.
 */
export const UNFRAGMENTED_BYTES_MAX = 131_072

export interface QueuedMessage {
  readonly kind: number
  readonly id: number
  /** The body, or its start, in fragments. Copying into fragments is cheaper than allocating megabytes at once. */
  readonly fragments: readonly Uint8Array[]
  /**
   * The rest of the body. It is split only when sent, because hundreds of early views would reach the old generation.
   */
  readonly rest: Uint8Array
  sentCount: number
  isSent: boolean
}

function fragmentCount({ fragments, rest }: QueuedMessage): number {
  return fragments.length + Math.ceil(rest.length / FRAGMENT_BYTES)
}

function nextFragment({ fragments, rest, sentCount }: QueuedMessage): Uint8Array {
  const at = (sentCount - fragments.length) * FRAGMENT_BYTES
  return fragments[sentCount] ?? rest.subarray(at, at + FRAGMENT_BYTES)
}

function unsentBytes({ fragments, rest, sentCount }: QueuedMessage): number {
  let bytes = rest.length - Math.min(rest.length, Math.max(0, sentCount - fragments.length) * FRAGMENT_BYTES)
  for (let i = sentCount; i < fragments.length; i++) bytes += fragments[i]?.length ?? 0
  return bytes
}

export interface FragmentOutlet {
  hasRoom(): boolean
  /** A full window holds back all fragments but the last of a message, so small messages are still sent. */
  isWindowFull(): boolean
  write(message: QueuedMessage, fragment: Uint8Array): void
}

/**
 * How many messages may be partly sent at a time. The receiver buffers all of them, and they must fit into its limit.
 */
export const OPEN_MESSAGES_MAX = 4

interface Lane {
  readonly id: number
  readonly messages: QueuedMessage[]
}

export class FragmentQueue {
  readonly #lanes = new Map<number, ListNode<Lane>>()
  /** The lanes in the order of their next turn. */
  readonly #rotation = new LinkedList<Lane>()
  #open = 0
  bytes = 0

  get isEmpty(): boolean {
    return this.#lanes.size === 0
  }

  /** Whether this call has queued messages, behind which its later frames must wait. */
  has(id: number): boolean {
    return this.#lanes.has(id)
  }

  /** Queues a message and takes ownership of its buffers. If `rest` is empty, there must be at least one fragment. */
  push(kind: number, id: number, fragments: readonly Uint8Array[], rest: Uint8Array = EMPTY_BYTES): QueuedMessage {
    const message: QueuedMessage = { kind, id, fragments, rest, sentCount: 0, isSent: false }
    const lane = this.#lanes.get(id)
    if (lane === undefined) this.#lanes.set(id, this.#rotation.add({ id, messages: [message] }))
    else lane.value.messages.push(message)
    this.bytes += unsentBytes(message)
    return message
  }

  /**
   * Removes the messages of a call. Returns true if one was partly sent, so that the receiver must be told to discard
   * it.
   */
  drop(id: number): boolean {
    const node = this.#lanes.get(id)
    if (node === undefined) return false
    this.#remove(node)
    const { messages } = node.value
    for (const message of messages) this.bytes -= unsentBytes(message)
    const isPartlySent = (messages[0]?.sentCount ?? 0) > 0
    if (isPartlySent) this.#open--
    return isPartlySent
  }

  clear(): void {
    for (const node of this.#rotation) this.#remove(node)
    this.#open = 0
    this.bytes = 0
  }

  /** Writes fragments round-robin until the outlet has no room or no lane may send. */
  take(outlet: FragmentOutlet): void {
    let blockedLanes = 0
    for (let node = this.#rotation.first; node !== undefined && outlet.hasRoom(); node = this.#rotation.first) {
      if (blockedLanes >= this.#rotation.size) return
      if (this.#takeTurn(node.value, outlet)) blockedLanes = 0
      else blockedLanes++
      if (node.value.messages.length === 0) this.#remove(node)
      else this.#rotation.moveToEnd(node)
    }
  }

  #remove(node: ListNode<Lane>): void {
    this.#rotation.remove(node)
    this.#lanes.delete(node.value.id)
  }

  /**
   * Writes one fragment, or several small messages up to that size. Returns false if the lane has to wait because
   * the window is full or `OPEN_MESSAGES_MAX` messages are partly sent.
   */
  #takeTurn(lane: Lane, outlet: FragmentOutlet): boolean {
    let left = FRAGMENT_BYTES
    for (let message = lane.messages[0]; message !== undefined; message = lane.messages[0]) {
      if (left <= 0) break
      const fragment = nextFragment(message)
      // If the peer does not support fragments, a large message stays whole and needs a turn of its own.
      if (fragment.length > left && left < FRAGMENT_BYTES) break
      const isLast = message.sentCount === fragmentCount(message) - 1
      if (!isLast && outlet.isWindowFull()) return left < FRAGMENT_BYTES
      if (message.sentCount === 0 && !isLast) {
        if (this.#open >= OPEN_MESSAGES_MAX) return left < FRAGMENT_BYTES
        this.#open++
      }
      if (isLast) {
        if (message.sentCount > 0) this.#open--
        message.isSent = true
        lane.messages.shift()
      }
      message.sentCount++
      this.bytes -= fragment.length
      left -= Math.max(1, fragment.length)
      outlet.write(message, fragment)
    }
    return true
  }
}
