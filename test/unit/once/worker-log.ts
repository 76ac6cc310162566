/** Records which nodes run a `keepOne` worker, for the tests of `shoal/once`. */
import type { ShoalNode } from '../../../src/index.ts'
import type { WorkContext } from '../../../src/once/index.ts'
import type { TestNetwork } from '../../../src/testing/index.ts'

export class WorkerLog {
  /** The names of the nodes that are running the worker. */
  readonly active: Set<string> = new Set()
  readonly log: string[] = []
  /** The highest number of nodes that ran the worker at the same time. */
  maxActive = 0
  readonly #net: TestNetwork

  constructor(net: TestNetwork) {
    this.#net = net
  }

  /** Returns work that runs until its signal is aborted, and then takes 100 ms to stop. */
  on(node: ShoalNode): (context: WorkContext) => Promise<void> {
    return async ({ signal }) => {
      this.active.add(node.name)
      this.log.push(`${node.name} begins`)
      this.maxActive = Math.max(this.maxActive, this.active.size)
      await new Promise((resolve) => signal.addEventListener('abort', resolve))
      await this.#net.sleep(100)
      this.log.push(`${node.name} ends`)
      this.active.delete(node.name)
    }
  }
}
