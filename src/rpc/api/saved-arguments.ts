/** Saves the arguments of a one-way call, whose caller may change them before the call is refused and sent again. */

/** Copies an encoded payload, because the codec reuses its memory. Returns a function that decodes the copy. */
export function saveArguments(codec: { decode(bytes: Uint8Array): unknown }, payload: Uint8Array): () => unknown {
  const copy = Buffer.from(payload)
  return () => codec.decode(copy)
}
