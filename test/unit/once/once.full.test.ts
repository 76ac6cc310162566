/** `runOnce` and `keepOne` in the slower scenarios: rolling deploys, long partitions and a sweep over timings. Virtual time. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { keepOne, runOnce, type WorkContext } from '../../../src/once/index.ts'
import { faults, net, start, startAll, startNetwork } from './once-scene.ts'
import { WorkerLog } from './worker-log.ts'

beforeEach(() => startNetwork())
afterEach(() => net.close())

describe('runOnce', () => {
  it('remembers an ID through two rolling deploys of all processes', async () => {
    let nodes = await startAll('a1', 'b1', 'c1')
    const runs: string[] = []
    const due = (node: ShoalNode): Promise<unknown> => runOnce(node, 'nightly', () => runs.push(node.name))
    await net.run(Promise.all(nodes.map(due)))
    for (const round of [2, 3]) {
      for (const [at, old] of nodes.entries()) {
        const next = await start(`${'abc'[at]}${round}`)
        await net.run(due(next))
        await net.run(old.leave())
        await net.run(old.close())
        nodes = nodes.with(at, next)
      }
    }
    expect(runs).toHaveLength(1)
  })

  it('runs nothing and emits NOT_RUN when the other nodes refuse calls to shoal.once', async () => {
    const authorize = ({ service }: { readonly service: string }): boolean => service !== 'shoal.once'
    const nodes = await Promise.all(['a', 'b', 'c'].map((name) => start(name, { authorize })))
    const worker = await keepOne(nodes[0] as ShoalNode, 'outbox', () => {})
    for (const retry of [false, true]) {
      const due = nodes.map((node) => runOnce(node, `job-${retry}`, () => {}, { retry }))
      expect(await net.run(Promise.all(due))).toMatchObject(nodes.map(() => ({ ran: false, reason: 'not-allowed' })))
    }
    expect(
      faults.filter((fault) => /'job-.*' was not run here: too few .* responded: .*shoal\.once/.test(fault)),
    ).toHaveLength(6)
    expect(faults.filter((fault) => fault.includes('outbox'))).toHaveLength(1)
    await net.run(worker.stop())
  })

  it('neither loses nor repeats a run when a node leaves while it is acquiring the lease', async () => {
    const [b] = (await startAll('b', 'c')) as [ShoalNode]
    await net.run(runOnce(b, 'first', () => {}))
    for (let delay = 0; delay < 12; delay++) {
      const a = await start(`a${delay}`)
      await net.run(runOnce(a, `ready-${delay}`, () => {}))
      let runs = 0
      let working = 0
      const work = async (): Promise<void> => {
        working++
        await net.sleep(2_000)
        working--
        runs++
      }
      const deciding = runOnce(a, `job-${delay}`, work)
      await net.advance(delay)
      await net.run(a.leave())
      expect(working, `left after ${delay} ms`).toBe(0)
      await net.run(deciding)
      await net.run(runOnce(b, `job-${delay}`, work))
      expect(runs, `left after ${delay} ms`).toBe(1)
    }
    expect(faults).toEqual([])
  })

  it('runs on both sides of a partition, and with a quorum only on the majority side', async () => {
    const nodes = await startAll('a', 'b', 'c', 'd', 'e')
    await net.run(Promise.all(nodes.map((node) => runOnce(node, 'before', () => {}))))
    net.partition(nodes.slice(0, 2))
    await net.advance(40_000)
    for (const quorum of [undefined, 3]) {
      const runs: string[] = []
      const options = quorum === undefined ? {} : { quorum }
      const due = nodes.map((node) => runOnce(node, `job-${quorum}`, () => runs.push(node.name), options))
      await net.run(Promise.all(due))
      const [small, large] = [runs.filter((name) => 'ab'.includes(name)), runs.filter((name) => 'cde'.includes(name))]
      expect([small.length, large.length]).toEqual([quorum === undefined ? 1 : 0, 1])
    }
    expect(faults).toContainEqual(
      expect.stringMatching(/'job-3' was not run here: only 2 of the nodes .* the quorum is 3/),
    )
  })

  it('aborts the run that fewer arbiters know when a partition heals', async () => {
    const nodes = await startAll('a', 'b', 'c')
    await net.run(Promise.all(nodes.map((node) => runOnce(node, 'before', () => {}))))
    net.partition(['a'])
    await net.advance(40_000)
    const log: string[] = []
    const work =
      (node: ShoalNode) =>
      async ({ signal }: WorkContext): Promise<void> => {
        log.push(`${node.name} begins`)
        signal.addEventListener('abort', () => log.push(`${node.name}: ${signal.reason.message}`))
        await net.sleep(60_000)
      }
    const due = nodes.slice(0, 2).map((node) => runOnce(node, 'job', work(node)))
    await net.until(() => log.length === 2)
    net.heal()
    await net.run(Promise.all(due), { timeout: 120_000 })
    expect(log.sort()).toEqual(['a begins', "a: node 'b' is running the same work", 'b begins'])
  })
})

describe('keepOne', () => {
  it('never runs on both sides of a partition with a quorum, even if all arbiters are on the minority side', async () => {
    const nodes = await startAll('a', 'b', 'c', 'd', 'e', 'f', 'g')
    const history = new WorkerLog(net)
    for (const node of nodes) await net.run(keepOne(node, 'outbox', history.on(node), { quorum: 4 }))
    await net.until(() => history.active.size === 1)
    const [old = ''] = history.active
    net.partition(['a', 'b', 'c'])
    await net.advance(60_000)
    expect(history.maxActive).toBe(1)
    expect(history.log.slice(0, 2)).toEqual([`${old} begins`, `${old} ends`])
    expect([...history.active].join()).toMatch(/^[defg]$/)
    expect(faults.filter((fault) => fault.includes('quorum')).length).toBeLessThan(10)
  })
})
