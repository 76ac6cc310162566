/**
 * Spreads a burst of tasks over several turns of the event loop. When a connection is lost, for example, thousands of
 * calls fail at once, and each resumes user code. Running them in batches, oldest first, lets I/O and timers run in
 * between.
 */
import type { Clock } from './clock.ts'
import { LinkedList } from './linked-list.ts'

/** The initial number of tasks per turn. */
const BATCH_SIZE_MIN = 32
/** The maximum number of tasks per turn, which is reached only if new tasks keep arriving that fast. */
const BATCH_SIZE_MAX = 1_024

export class TaskBatcher {
  readonly #clock: Pick<Clock, 'setImmediate'>
  readonly #queue = new LinkedList<() => void>()
  #batchSize = BATCH_SIZE_MIN
  /** The number of tasks that may still run in this turn. */
  #remaining = BATCH_SIZE_MIN
  /** The length of the queue at the start of the previous turn. */
  #previousLength = 0
  /** Whether a callback is scheduled for the next turn. */
  #isScheduled = false

  constructor(clock: Pick<Clock, 'setImmediate'>) {
    this.#clock = clock
  }

  /** Runs the task now, or in a later turn if the batch of this turn is used up. */
  run(task: () => void): void {
    this.#scheduleTurn()
    this.#queue.add(task)
    this.#runBatch()
  }

  #runBatch(): void {
    for (let next = this.#queue.first; next !== undefined && this.#remaining > 0; next = this.#queue.first) {
      this.#remaining--
      this.#queue.remove(next)
      next.value()
    }
  }

  #scheduleTurn(): void {
    if (this.#isScheduled) return
    this.#clock.setImmediate(this.#onTurn)
    this.#isScheduled = true
  }

  readonly #onTurn = (): void => {
    this.#isScheduled = false
    this.#remaining = this.#nextBatchSize()
    if (this.#queue.size > 0) this.#scheduleTurn()
    this.#runBatch()
  }

  /**
   * Doubles the batch size until the queue shrinks from turn to turn. In a busy process, turns are long and many tasks
   * arrive in each.
   */
  #nextBatchSize(): number {
    const { size } = this.#queue
    const isShrinking = size <= this.#previousLength - BATCH_SIZE_MIN
    if (size === 0) this.#batchSize = BATCH_SIZE_MIN
    else if (!isShrinking) this.#batchSize = Math.min(BATCH_SIZE_MAX, 2 * this.#batchSize)
    this.#previousLength = size
    return this.#batchSize
  }
}
