/**
 * Non-cryptographic hashes that detect changes in one instance and differences between two registries. They are fast
 * and well distributed, but do not resist deliberate collisions. Large metadata is identified by SHA-256 instead.
 */

import { unreachable } from '../../base/errors.ts'
import type { DigestEntry, SetHash } from './messages.ts'
import type { PlainData } from './plain-data.ts'
import type { RegistryRecord } from './record.ts'

function revHash({ node, bootId, rev }: DigestEntry): SetHash {
  const hasher = new Hasher()
  hasher.text(node)
  hasher.text(bootId)
  hasher.word(rev)
  hasher.word(rev / 0x1_0000_0000)
  return { a: hasher.first(), b: hasher.second() }
}

/**
 * Hashes the revisions of all nodes, independently of their order. Two nodes that hold the same records get the same
 * hash.
 */
export function setHash(all: Iterable<DigestEntry>): SetHash {
  let a = 0
  let b = 0
  for (const entry of all) {
    const hash = revHash(entry)
    a = (a + hash.a) >>> 0
    b = (b + hash.b) >>> 0
  }
  return { a, b }
}

type Content = Pick<
  RegistryRecord,
  'service' | 'version' | 'status' | 'reason' | 'methods' | 'meta' | 'metaRef' | 'callWeight'
>

/** Returns a 53-bit hash in hex. The node, its address and timestamps are not included: see `Instance.hash`. */
export function contentHash(content: Content): string {
  const { service, version, status, reason, methods, meta, metaRef, callWeight } = content
  const hasher = new Hasher()
  for (const text of [service, version, status, reason ?? '']) hasher.text(text)
  hasher.word(methods.length)
  for (const method of methods) hasher.text(method)
  if (metaRef === undefined) hasher.data(meta)
  else hasher.text(metaRef.hash)
  if (callWeight !== undefined) hasher.data(callWeight)
  // Converting one number gives a flat string; joining two strings would keep three objects in memory.
  return ((hasher.first() & 0x1f_ffff) * 0x1_0000_0000 + hasher.second()).toString(16).padStart(14, '0')
}

class Hasher {
  #a = 0x811c_9dc5
  #b = 0x2545_f491

  word(value: number): void {
    this.#a = Math.imul(this.#a ^ value, 0x0100_0193)
    this.#b = Math.imul(this.#b ^ value, 0x5bd1_e995)
    this.#b ^= this.#b >>> 15
  }

  text(text: string): void {
    this.word(text.length)
    for (let i = 0; i < text.length; i++) this.word(text.charCodeAt(i))
  }

  /** Includes the type of each value, so that 1, '1' and [1] differ. */
  data(value: PlainData | undefined): void {
    if (typeof value === 'string') this.#tagged(1, value)
    else if (typeof value === 'number') this.#tagged(2, String(value))
    else if (value === null || value === undefined || typeof value === 'boolean') this.#tagged(3, String(value))
    else if (isList(value)) {
      this.#tagged(4, String(value.length))
      for (const item of value) this.data(item)
    } else if (typeof value === 'object') {
      const entries = Object.entries(value)
      this.#tagged(5, String(entries.length))
      for (const [key, item] of entries) {
        this.text(key)
        this.data(item)
      }
    } else unreachable(value)
  }

  first(): number {
    return avalanche(this.#a)
  }

  second(): number {
    return avalanche(this.#b)
  }

  #tagged(code: number, text: string): void {
    this.word(code)
    this.text(text)
  }
}

function isList(value: object): value is readonly PlainData[] {
  return Array.isArray(value)
}

/** Makes each bit of the result depend on each bit of the state. */
function avalanche(state: number): number {
  let x = state ^ (state >>> 16)
  x = Math.imul(x, 0x7feb_352d)
  x ^= x >>> 15
  x = Math.imul(x, 0x846c_a68b)
  return (x ^ (x >>> 16)) >>> 0
}
