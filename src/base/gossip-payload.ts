/**
 * How another module, such as the registry, sends its data with gossip. User messages spread a change at once; the state in
 * each push/pull repairs what they missed. Membership does not read these bytes.
 */

/** A message to spread. It replaces a queued message with the same key. */
export interface Broadcast {
  readonly key: string
  readonly bytes: Uint8Array
  /** It was spread before, and some members may have missed it. Left out while all fetch the state anyway. */
  readonly isRepeat?: boolean
}

/** Whether a user message was new. A new one is passed on, under its key; a known or foreign one is not. */
export type Verdict = { readonly fresh: true; readonly key: string } | { readonly fresh: false }

export interface PayloadHandler {
  /** Takes a user message that came by gossip or over TCP. Must not throw: for foreign bytes it returns `fresh: false`. */
  handleMessage(bytes: Uint8Array): Verdict
  /**
   * The state to send in a push/pull. Without `remote`, this node begins the exchange and sends a digest. With `remote`, it
   * answers with what the other node lacks, and its own digest. An empty `remote` comes from a node that joins and knows
   * nothing yet: it gets everything.
   */
  localState(remote: Uint8Array | undefined): Uint8Array
  /** Merges the state of the other node. Returned bytes are sent back to it as a user message over TCP. */
  mergeState(bytes: Uint8Array): Uint8Array | undefined
}

/** Whether bytes come from a shoal node. Messages and state of Serf and other applications begin differently. */
export function isShoalPayload(bytes: Uint8Array): boolean {
  return (
    bytes.length >= 3 && bytes[0] === PAYLOAD_MAGIC[0] && bytes[1] === PAYLOAD_MAGIC[1] && bytes[2] === PAYLOAD_MAGIC[2]
  )
}

/** `S`, `H` and the format version: the first bytes of every message and state of a shoal node. */
export const PAYLOAD_MAGIC: readonly [number, number, number] = [0x53, 0x48, 0x01]
