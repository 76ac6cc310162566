/** Charges the body of one request to the memory budget, from its first chunk until its call ends. */
import { allowsRough, budgetOf, CHARGED_ABOVE_BYTES } from '../../base/memory-budget.ts'
import { sizeOf } from '../../base/value-size.ts'
import type { ShoalNode } from '../../index.ts'
import { Problem } from '../responses/problem.ts'
import type { Route } from '../routes.ts'

/** A list of empty objects takes the most memory for its text. */
const HEAP_PER_BYTE_MAX = 24

export class BodyMemory {
  readonly #node: ShoalNode
  /** Each route is an account. */
  readonly #route: Route
  #release: (() => void) | undefined
  readBytes = 0
  /** The memory of the input, or 0 if the body is too small to be charged. */
  heapBytes = 0
  #isParsed = false

  constructor(node: ShoalNode, route: Route) {
    this.#node = node
    this.#route = route
  }

  /**
   * Returns a refusal if there is no memory. The bytes stay charged after parsing, because the call keeps an encoded copy
   * of its input. Bytes that arrive after parsing belong to the stream of an upload, which does not keep them.
   */
  addBytes(bytes: number): Problem | undefined {
    if (this.#isParsed) return undefined
    this.readBytes += bytes
    return this.readBytes > CHARGED_ABOVE_BYTES ? this.#charge(0) : undefined
  }

  /** Throws if there is no memory. The input is measured, because a framework may have parsed the body. */
  addParsed(body: unknown, input: unknown): void {
    this.#isParsed = true
    if (body === undefined || (this.readBytes > 0 && this.readBytes <= CHARGED_ABOVE_BYTES)) return
    const mostBytes = HEAP_PER_BYTE_MAX * this.readBytes
    const heap = mostBytes > 0 && allowsRough(budgetOf(this.#node), mostBytes) ? mostBytes : sizeOf(input).heap
    this.heapBytes = heap
    const refusal = heap > CHARGED_ABOVE_BYTES ? this.#charge(heap) : undefined
    if (refusal !== undefined) throw refusal
  }

  /** May be called more than once. */
  release(): void {
    this.#release?.()
    this.#release = undefined
  }

  #charge(heap: number): Problem | undefined {
    const budget = budgetOf(this.#node)
    const isAdmitted = budget.admits(this.#route)
    this.#release?.()
    this.#release = isAdmitted ? budget.holdBytes(this.#route, heap, this.readBytes) : undefined
    if (isAdmitted) return undefined
    const problem = new Problem(503, 'OVERLOADED', { detail: 'too many large requests are in progress' })
    // The cause and the remedy go into the fault, and not to the client.
    return Object.assign(problem, { detail: budget.describe(this.#route, 'the request bodies of this route') })
  }
}
