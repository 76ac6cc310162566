const OFFSET_BASIS = 0x811c9dc5
const PRIME = 0x01000193

/** The 32-bit FNV-1a hash of the UTF-16 code units of a text, as a signed integer. `state` continues an earlier hash. */
export function fnv1a(text: string, state: number = OFFSET_BASIS): number {
  let hash = state | 0
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), PRIME)
  return hash
}
