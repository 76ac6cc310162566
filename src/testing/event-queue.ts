/**
 * The priority queue of a discrete-event simulation, as a binary min-heap. Events run in order of their virtual time,
 * and events with the same time run in the order in which they were added.
 */

interface Scheduled {
  readonly at: number
  readonly order: number
  readonly run: () => void
}

export class EventQueue {
  readonly #heap: Scheduled[] = []
  #now = 0
  #order = 0

  /** Virtual milliseconds since the start. */
  get now(): number {
    return this.#now
  }

  at(instant: number, run: () => void): void {
    const scheduled: Scheduled = { at: Math.max(instant, this.#now), order: this.#order++, run }
    const heap = this.#heap
    let hole = heap.length
    heap.push(scheduled)
    while (hole > 0) {
      const parent = (hole - 1) >> 1
      const above = heap[parent] as Scheduled
      if (isBefore(above, scheduled)) break
      heap[hole] = above
      hole = parent
    }
    heap[hole] = scheduled
  }

  after(delayMs: number, run: () => void): void {
    this.at(this.#now + delayMs, run)
  }

  /** Runs all events that are due up to `instant`, and advances the time to it. */
  runUntil(instant: number): void {
    while (this.runNext(instant));
    this.#now = Math.max(this.#now, instant)
  }

  /** Advances the time to the next event and runs it, if that event is due by `instant`. Returns false otherwise. */
  runNext(instant: number): boolean {
    const first = this.#heap[0]
    if (first === undefined || first.at > instant) return false
    this.#removeFirst()
    this.#now = first.at
    first.run()
    return true
  }

  clear(): void {
    this.#heap.length = 0
  }

  #removeFirst(): void {
    const heap = this.#heap
    const last = heap.pop() as Scheduled
    const size = heap.length
    if (size === 0) return
    let hole = 0
    for (let child = 1; child < size; child = 2 * hole + 1) {
      const right = heap[child + 1]
      if (right !== undefined && isBefore(right, heap[child] as Scheduled)) child++
      const smaller = heap[child] as Scheduled
      if (isBefore(last, smaller)) break
      heap[hole] = smaller
      hole = child
    }
    heap[hole] = last
  }
}

function isBefore(a: Scheduled, b: Scheduled): boolean {
  return a.at < b.at || (a.at === b.at && a.order < b.order)
}
