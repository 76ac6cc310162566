/**
 * Compresses method names into numbers, with one table per connection. The first request for a method carries the names
 * and assigns a number, and later requests carry only the number. Once the table is full, the names of further methods
 * are sent with each request.
 */
import type { ByteBudget } from './memory.ts'

export const METHOD_TABLE_ENTRIES_MAX = 4_096
/** The method number that means that the names are in the request and not in the table. */
export const INLINE_METHOD = 0xffff

export interface MethodName {
  readonly service: string
  readonly method: string
}

/** The sender's side. */
export class OutgoingMethods {
  readonly #services = new Map<string, Map<string, number>>()
  #count = 0
  /** The last result, since most calls use the same method as the one before. */
  #last: { readonly service: string; readonly method: string; readonly id: number } | undefined

  tryGet({ service, method }: MethodName): number | undefined {
    if (this.#last?.method === method && this.#last.service === service) return this.#last.id
    const id = this.#services.get(service)?.get(method)
    if (id !== undefined) this.#last = { service, method, id }
    return id
  }

  /** The number to send with the names of a new method. */
  nextId(): number {
    return this.#count < METHOD_TABLE_ENTRIES_MAX ? this.#count : INLINE_METHOD
  }

  /** Adds a method under `nextId`, which must not be `INLINE_METHOD`. */
  define({ service, method }: MethodName): void {
    const methods = this.#services.getOrInsertComputed(service, () => new Map())
    methods.set(method, this.#count++)
  }
}

/** A table is charged to the budget only above this size, which few connections reach. */
const FREE_BYTES = 16_384
/** The memory of an entry, excluding its characters, which take up to two bytes each. */
const ENTRY_BYTES = 96

/** The receiver's side. Names are kept as long as the connection and count against its budget. */
export class IncomingMethods {
  readonly #budget: ByteBudget
  readonly #names: MethodName[] = []
  #bytes = 0
  #taken = 0

  constructor(budget: ByteBudget) {
    this.#budget = budget
  }

  tryGet(id: number): MethodName | undefined {
    return this.#names[id]
  }

  /** Returns a fault if the number is not the next one or too high, or if the budget has no room. */
  define(id: number, name: MethodName): 'bad-method-id' | 'too-many-bytes-held' | undefined {
    if (id === INLINE_METHOD) return undefined
    if (id !== this.#names.length || id >= METHOD_TABLE_ENTRIES_MAX) return 'bad-method-id'
    const bytes = ENTRY_BYTES + 2 * (name.service.length + name.method.length)
    this.#bytes += bytes
    if (this.#bytes > FREE_BYTES) {
      if (!this.#budget.tryTake(bytes)) return 'too-many-bytes-held'
      this.#taken += bytes
    }
    this.#names.push(name)
    return undefined
  }

  clear(): void {
    this.#names.length = 0
    this.#budget.release(this.#taken)
    this.#taken = 0
  }
}
