/** Lets a leaving node wait for the updates that have begun, even if their calls have ended. */

interface Generation {
  count: number
  onFinished?: () => void
}

export class RunningUpdates {
  #current: Generation = { count: 0 }

  async track<Result>(update: () => Promise<Result>): Promise<Result> {
    const generation = this.#current
    generation.count++
    try {
      return await update()
    } finally {
      if (--generation.count === 0) generation.onFinished?.()
    }
  }

  /**
   * Resolves when the updates that have begun since the previous call have finished. It ignores later updates, because
   * a loop that keeps updating would take the whole drain time.
   */
  finished(): Promise<void> {
    const generation = this.#current
    this.#current = { count: 0 }
    return new Promise((resolve) => {
      if (generation.count === 0) resolve()
      else generation.onFinished = resolve
    })
  }
}
