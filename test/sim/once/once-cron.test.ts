/**
 * Every process schedules the same cron task each second. The oldest process, which is the first arbiter, is killed and
 * suspended, and the processes stall in the middle of their decisions. Every scheduled time is judged by itself.
 */

import { expect, it } from 'vitest'
import { seededRandom } from '../../../src/base/random.ts'
import { isShoalError, type ShoalNode } from '../../../src/index.ts'
import { cronCoordinator } from '../../../src/once/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { longerForRelease, seeds } from '../../support/suite-size.ts'

/** The time that `cronCoordinator` has for a decision. */
const DEADLINE_MS = 4_000
/** An undisturbed decision takes about this long. */
const DECISION_MS = 20

interface Decision {
  readonly node: ShoalNode
  readonly startedAt: number
  result?: 'ran' | 'skipped'
  /** The process was stalled or killed before it had decided. */
  interruption?: 'stalled' | 'killed'
  tookMs?: number
}

class CronCluster {
  /** Oldest first. */
  readonly running: ShoalNode[] = []
  readonly decisions = new Map<string, Decision[]>()
  readonly reports: { readonly node: ShoalNode; readonly message: string }[] = []
  isScheduling = false
  readonly #net: TestNetwork
  #started = 0

  constructor(net: TestNetwork) {
    this.#net = net
  }

  async start(): Promise<void> {
    const node = await this.#net.node({
      name: `p${this.#started++}`,
      profile: 'local',
      tuning: { busyMs: 10_000 },
    })
    this.running.push(node)
    node.on('fault', (fault) => {
      if (this.running.includes(node) && isShoalError(fault, 'NOT_RUN'))
        this.reports.push({ node, message: fault.message })
    })
    void this.#schedule(node)
  }

  killOldest(): void {
    const node = this.running.shift()!
    this.#interrupt([node], 'killed')
    this.#net.crash(node)
  }

  async stall(nodes: readonly ShoalNode[], wait: () => Promise<void>): Promise<void> {
    this.#interrupt(nodes, 'stalled')
    for (const node of nodes) this.#net.freeze(node)
    await wait()
    for (const node of nodes) this.#net.thaw(node)
  }

  #interrupt(nodes: readonly ShoalNode[], interruption: 'stalled' | 'killed'): void {
    for (const decision of [...this.decisions.values()].flat())
      if (decision.result === undefined && nodes.includes(decision.node)) decision.interruption = interruption
  }

  /** A process that was stalled competes late for the time that it was waiting for, and misses the times since. */
  async #schedule(node: ShoalNode): Promise<void> {
    const coordinator = cronCoordinator(node)
    const compete = async (id: string): Promise<void> => {
      const decision: Decision = { node, startedAt: this.#net.now() }
      this.decisions.set(id, [...(this.decisions.get(id) ?? []), decision])
      const shouldRun = await coordinator.shouldRun(id, 30_000)
      if (!this.running.includes(node)) return
      decision.result = shouldRun ? 'ran' : 'skipped'
      decision.tookMs = this.#net.now() - decision.startedAt
      if (shouldRun) await coordinator.onComplete(id)
    }
    for (;;) {
      const second = Math.floor(this.#net.now() / 1_000) + 1
      const isOpen = await node.clock.sleep(Math.ceil(second * 1_000 - this.#net.now()))
      if (!isOpen || !this.running.includes(node)) return
      if (this.isScheduling) void compete(`tick:${second}`)
    }
  }
}

/** Returns what is wrong with one scheduled time. */
function problemOf(id: string, decisions: readonly Decision[], reports: CronCluster['reports']): string | undefined {
  if (decisions.some(({ result, interruption }) => result === undefined && interruption !== 'killed'))
    return 'was never decided'
  const runs = decisions.filter(({ result }) => result === 'ran').length
  if (runs > 0) return runs === 1 ? undefined : `ran ${runs} times`
  const reportsOf = (what: string) => reports.filter(({ message }) => message.startsWith(`'${id}' ${what}`))
  // A process that has confirmed its lease can be killed, or stall past its deadline, before it starts the work.
  const explainsMiss = ({ node, interruption, tookMs = 0 }: Decision): boolean =>
    interruption === 'killed'
      ? reportsOf('may not have finished').some(({ message }) => message.includes(`'${node.name}'`))
      : interruption === 'stalled' &&
        tookMs >= DEADLINE_MS &&
        reportsOf('was not run here: the other nodes took too long').some((report) => report.node === node)
  return decisions.some(explainsMiss) ? undefined : 'did not run'
}

it.each(seeds(longerForRelease(4, 12)))(
  'seed %d: runs each scheduled time once while processes are killed or stalled',
  async (seed) => {
    await using net = createTestNetwork({ seed, latencyMs: 1, jitterMs: 2 })
    const random = seededRandom(seed)
    const cluster = new CronCluster(net)
    const { running } = cluster
    const untilMidDecision = (): Promise<void> => net.advance(2_000 - (net.now() % 1_000) + DECISION_MS * random())
    for (let count = seed % 12 === 0 ? 20 : 5; count > 0; count--) await cluster.start()
    await net.advance(3_000)
    cluster.isScheduling = true

    for (let kills = 0; kills < 5; kills++) {
      await untilMidDecision()
      cluster.killOldest()
      await cluster.start()
      await net.settled()
    }
    for (const states of [['suspect', 'dead'], ['dead']]) {
      const [oldest, observer] = running as [ShoalNode, ShoalNode]
      await untilMidDecision()
      await cluster.stall([oldest], async () => {
        await net.until(() =>
          observer.members().some(({ name, state }) => name === oldest.name && states.includes(state)),
        )
        await net.advance(2_000)
      })
      await net.settled()
    }
    // A busy machine stalls one of its processes, or all of them.
    for (let stalls = 0; stalls < 6; stalls++) {
      await untilMidDecision()
      const nodes = stalls % 2 === 0 ? running : [running[Math.floor(random() * running.length)]!]
      await cluster.stall(nodes, () => net.advance(6_000 * random()))
      await net.advance(DEADLINE_MS)
    }
    cluster.isScheduling = false
    await net.advance(2 * DEADLINE_MS)

    const problems = [...cluster.decisions].flatMap(([id, decisions]) => {
      const problem = problemOf(id, decisions, cluster.reports)
      const history = decisions.map(({ node, ...decision }) => `${node.name} ${JSON.stringify(decision)}`)
      return problem === undefined ? [] : [`${id} ${problem}: ${history.join(', ')}`]
    })
    expect(problems).toEqual([])
    expect(cluster.decisions.size).toBeGreaterThan(50)
  },
)
