/** Gives bytes memory of their own, and tracks the bytes whose memory no other code holds. */

/**
 * Returns `bytes`, or a copy if they are only a part of their memory. Use it for bytes that are kept. A small result of
 * `Buffer.from` or `Buffer.concat` is a slice of Node's pool, and keeps a whole block of 64 KiB in memory.
 */
export function unpooled(bytes: Buffer): Buffer {
  return bytes.length === bytes.buffer.byteLength ? bytes : Buffer.from(new Uint8Array(bytes).buffer)
}

/**
 * Lets the HTTP gateway hand the chunks of an upload to a local handler without a copy. The mark is no property of a
 * value, so a user's value cannot carry it.
 */
const owned = new WeakSet<ArrayBufferLike>()

/** Declares that no other code holds the memory of this chunk, or will use it after the chunk has been sent. */
export function markOwned(chunk: Uint8Array): void {
  owned.add(chunk.buffer)
}

/**
 * Whether a receiver may keep `value` instead of a copy. This removes the mark, because the receiver then holds the
 * value. A part of a buffer does not qualify, because its `buffer` would show the other parts and keep them in memory.
 */
export function takeOwned(value: unknown): value is Buffer {
  return Buffer.isBuffer(value) && owned.delete(value.buffer) && value.length === value.buffer.byteLength
}
