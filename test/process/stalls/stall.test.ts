/**
 * Tests five real processes, some or all of which are stalled by CPU-bound work or by SIGSTOP. A stalled node must not
 * declare others dead when it resumes, and the others must accept it again.
 */

import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { ProcessOwner } from '../../../harness/process.ts'
import type { WorkerOrder, WorkerReport } from '../../support/membership/membership-worker.ts'
import { pause, until } from '../../support/until.ts'

const NAMES = ['a', 'b', 'c', 'd', 'e']
const LIMIT_MS = 30_000
/** With the fast test timings, this is longer than the suspicion timeout. */
const STALL_MS = 3_000

type Seen = Extract<WorkerReport, { type: 'seen' }>

const owner = new ProcessOwner()
let file: string

beforeAll(async () => {
  file = await owner.bundle('test/support/membership/membership-worker.ts')
})

afterAll(() => owner.stop())

async function reported<T extends WorkerReport['type']>(
  worker: ChildProcess,
  type: T,
): Promise<Extract<WorkerReport, { type: T }>> {
  const [message] = (await once(worker, 'message', { signal: AbortSignal.timeout(LIMIT_MS) })) as [WorkerReport]
  if (message.type !== type) throw new Error(`a report '${message.type}' instead of '${type}'`)
  return message as Extract<WorkerReport, { type: T }>
}

/** A converged cluster of five processes. */
class FiveNodes {
  readonly #workers = new Map<string, ChildProcess>()

  static async start(): Promise<FiveNodes> {
    const five = new FiveNodes()
    const seed = await five.#start('a', '')
    await Promise.all(NAMES.slice(1).map((name) => five.#start(name, seed)))
    await five.untilConverged()
    return five
  }

  at(name: string): ChildProcess {
    return this.#workers.get(name)!
  }

  /**
   * Waits until all nodes see all members alive. Returns each node's suspect and dead events since the previous call.
   */
  async untilConverged(): Promise<Record<string, string[]>> {
    const accused: Record<string, string[]> = Object.fromEntries(NAMES.map((name) => [name, []]))
    await until(
      'all see all alive',
      async () => {
        const seen = await Promise.all(NAMES.map((name) => this.#poll(name)))
        for (const [i, name] of NAMES.entries()) accused[name]!.push(...seen[i]!.accused)
        return seen.every(({ view }) => NAMES.every((name) => view[name] === 'alive'))
      },
      { within: LIMIT_MS, every: 100, show: () => accused },
    )
    return accused
  }

  async #start(name: string, seed: string): Promise<string> {
    const worker = owner.fork(file, { name, args: [name, seed], stderr: 'inherit' }).child
    this.#workers.set(name, worker)
    return (await reported(worker, 'joined')).address
  }

  #poll(name: string): Promise<Seen> {
    const seen = reported(this.at(name), 'seen')
    send(this.at(name), { type: 'look' })
    return seen
  }
}

function send(worker: ChildProcess, order: WorkerOrder): void {
  worker.send(order)
}

function deaths(accused: readonly string[] | undefined): string[] {
  return (accused ?? []).filter((text) => text.startsWith('dead'))
}

// Each test has its own cluster and mostly waits, so the tests run concurrently.
describe.concurrent('stalled processes', () => {
  it('a node that was CPU-bound for seconds declares no member dead, and is seen alive again', async () => {
    const five = await FiveNodes.start()
    const resumed = reported(five.at('c'), 'resumed')
    send(five.at('c'), { type: 'busy', ms: STALL_MS })
    await resumed
    const accused = await five.untilConverged()
    // Only deaths are checked, because suspicions are legitimate on a busy machine.
    expect(deaths(accused['c'])).toEqual([])
    // The other nodes may declare the stalled node dead, but no other member.
    for (const name of ['a', 'b', 'd', 'e'])
      expect(deaths(accused[name]).filter((text) => text !== 'dead c')).toEqual([])
  }, 90_000)

  it('nodes that are all suspended and resumed together declare no member dead', async () => {
    const five = await FiveNodes.start()
    for (const name of NAMES) five.at(name).kill('SIGSTOP')
    await pause(STALL_MS)
    for (const name of NAMES) five.at(name).kill('SIGCONT')
    const first = await five.untilConverged()
    await pause(1_500) // This outlasts any suspicion that began on resuming.
    const later = await five.untilConverged()
    for (const name of NAMES) expect(deaths([...first[name]!, ...later[name]!])).toEqual([])
  }, 90_000)

  it('when two of five nodes are suspended, none of the other three is declared dead', async () => {
    const five = await FiveNodes.start()
    for (const name of ['b', 'd']) five.at(name).kill('SIGSTOP')
    await pause(STALL_MS)
    for (const name of ['b', 'd']) five.at(name).kill('SIGCONT')
    const accused = await five.untilConverged()
    // The suspended nodes may learn of each other's death from the other nodes.
    for (const name of NAMES) {
      expect(deaths(accused[name]).filter((text) => !['dead b', 'dead d'].includes(text))).toEqual([])
    }
  }, 90_000)
})
