/** Tests which delays of the gossip timer count as pauses, and how the `loops` check reports them. */
import { expect, it } from 'vitest'
import type { ShoalNode } from '../../../../src/index.ts'
import { StallReporter } from '../../../../src/membership/stall-reporter.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { STATS } from '../../../support/cli/cli-fixtures.ts'
import { checkProbes, lines, probeNodes } from '../../../support/cli/doctor-simulation.ts'

async function checkLoops(net: TestNetwork, node: ShoalNode, stats = STATS): Promise<string[]> {
  const probes = (await probeNodes(net, node)).map((probe) => ({ ...probe, stats }))
  return checkProbes(probes, node).filter((line) => line.includes(' loops: '))
}

/** Blocks the node repeatedly for 800 ms, which is too short for the fault STALLED. */
async function pause(net: TestNetwork, node: ShoalNode, times: number, method?: string): Promise<void> {
  for (let count = 0; count < times; count++) {
    await net.advance(2_000)
    if (method !== undefined) await net.run(node.callCb('users', method, ['ada@example.com']))
    net.freeze(node)
    await net.advance(800)
    net.thaw(node)
    await net.advance(10)
  }
}

/** Starts a node whose gossip timer is due every 200 ms, so that it notices every pause of the tests. */
async function start(net: TestNetwork): Promise<ShoalNode> {
  const node = await net.node({ name: 'batch', tuning: { probeIntervalMs: 200, probeTimeoutMs: 100 } })
  await net.run(node.provide('users', { get: () => 1, exportAll: () => 1 }))
  return node
}

it('repeated pauses are a note for a minute, which names the call that preceded most of them', async () => {
  await using net = createTestNetwork()
  const node = await start(net)
  await pause(net, node, 1, 'get')
  await pause(net, node, 8, 'exportAll')
  await pause(net, node, 1, 'get')
  expect(await checkLoops(net, node)).toEqual(
    lines(
      "^note loops: the event loop of 'batch' paused at least 10 times in the last minute, the longest for at least \\d{3} ms; " +
        'before 8 of these pauses, the last call that it started was users.exportAll, which may be unrelated$',
    ),
  )
  expect(JSON.stringify(await probeNodes(net, node))).not.toContain('ada@')
  await net.advance(60_000)
  expect(await checkLoops(net, node)).toEqual([])
})

it('one pause is not a note, but a second pause is', async () => {
  await using net = createTestNetwork()
  const node = await start(net)
  await pause(net, node, 1, 'get')
  expect(await checkLoops(net, node)).toEqual([])
  await pause(net, node, 1, 'get')
  expect(await checkLoops(net, node)).toEqual(lines('^note loops: .* paused at least 2 times'))
})

it('the note on pauses names no call if the node has served none', async () => {
  await using net = createTestNetwork()
  const node = await start(net)
  await pause(net, node, 2)
  expect(await checkLoops(net, node)).toEqual(lines('^note loops: .* paused at least 2 times .* ms$'))
})

it('the note on pauses does not hide a blocked event loop or repeated stalls', async () => {
  await using net = createTestNetwork()
  const node = await start(net)
  node.on('fault', () => {})
  await pause(net, node, 4)
  expect(await checkLoops(net, node, { ...STATS, loopLagMs: 1_500 })).toEqual(lines('^FAIL loops: .* was blocked'))
  for (let count = 0; count < 3; count++) {
    net.freeze(node)
    await net.advance(2_000)
    net.thaw(node)
    await net.advance(5_000)
  }
  expect(await checkLoops(net, node)).toEqual(lines('^FAIL loops: .* stalled 3 times'))
})

it.each([
  ['is a pause if it is 500 ms late', 500, 0, [500]],
  ['is not a pause if it is 499 ms late', 499, 0, []],
  ['is not a pause if the process was suspended while it was idle', 5_000, 5_000, []],
  ['is not a pause if the machine slept while code was running', 3_600_000, 0, []],
])('a late gossip timer %s', (_, lateMs, sleptMs, expected) => {
  let idleMs = 0
  const pauses: number[] = []
  const ignoreNotice = (): void => {}
  const reporter = new StallReporter(ignoreNotice, 0, () => idleMs)
  reporter.onPause = (ms) => pauses.push(ms)
  idleMs = 1_000 + sleptMs
  reporter.handleTimer(1_000, 1_000 + lateMs)
  expect(pauses).toEqual(expected)
})
