/** Tests the `watch`, `top`, `bench` and `services` commands against nodes on loopback. */

import { afterEach, expect, it, onTestFinished } from 'vitest'
import { NODE_MODULE } from '../../../src/base/names.ts'
import { createNode, type NodeOptions, type ShoalNode } from '../../../src/index.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'
import { eventually, runCli } from '../../support/cli/run-cli.ts'
import { gate, holdsFor, until } from '../../support/until.ts'

const nodes: ShoalNode[] = []

async function start(name: string, options: NodeOptions = {}): Promise<ShoalNode> {
  const seeds = nodes.slice(0, 1).map(({ address }) => address)
  const node = await createNode({ cluster: 'shop', name, bind: '127.0.0.1:0', seeds, ...options })
  nodes.push(node)
  return node
}

const envOf = ({ address }: ShoalNode) => ({ SHOAL_CLUSTER: 'shop', SHOAL_SEEDS: address })

afterEach(async () => {
  await Promise.all(nodes.splice(0).map((node) => node.close()))
})

it('watch prints nodes and services as they join and leave, and exits on Ctrl-C', async () => {
  const screen = recordingScreen()
  const watching = runCli(['watch', '--json'], envOf(await start('api-1')), screen)
  await until('the command has started', () => screen.notes.length > 0)
  const second = await start('api-2')
  await second.provide('users', { get: () => 1 })
  const changes = (): string[] =>
    screen.printed
      .map((line) => JSON.parse(line))
      .map(({ kind, what, name, service }) => `${kind} ${what} ${name ?? service}`)
  await until('the new service is printed', () => changes().includes('service up users'), { show: changes })
  await second.leave()
  await until('the leave is printed', () => changes().includes('member left api-2'), { show: changes })
  screen.interrupt()
  await watching
  expect(changes().sort()).toEqual([
    'member joined api-2',
    'member left api-2',
    'service down users',
    'service up users',
  ])
})

it('top shows the stats of each node, and marks a node that refuses the request', async () => {
  const api = await start('api-1')
  await start('shy', { authorize: ({ service }) => service !== NODE_MODULE })
  await api.provide('users', { get: () => 1 })
  await until('both know each other', () => nodes.every((node) => node.members().length === 2))
  const load = setInterval(() => void api.callCb('users', 'get', []).catch(() => {}), 10)
  onTestFinished(() => clearInterval(load))
  await eventually(async () => {
    const screen = recordingScreen(80)
    await runCli(['top'], envOf(api), screen)
    expect(screen.printed[0]).toMatch(
      /^NODE +STATE +CALLS\/S +P99ms +REFUSED +LAGms +FAIL% +MADE\/S +MFAIL% +BUSY% +MEM%$/,
    )
    expect(screen.printed).toContainEqual(expect.stringMatching(/^shy +refuses( +-){9}$/))
    expect(screen.printed).toContainEqual(expect.stringMatching(/^api-1 +\w+ +[1-9][\d.]*( +[\d.]+){8}$/))
  })
})

it('a piped top waits for the stats of a slow node if --timeout allows it', async () => {
  const [request, permission] = [gate(), gate<boolean>()]
  const authorize: NodeOptions['authorize'] = ({ service }) => {
    if (service !== NODE_MODULE) return true
    request.open()
    return permission.opened
  }
  const screen = recordingScreen()
  const running = runCli(['top', '--json', '--timeout', '100'], envOf(await start('slow', { authorize })), screen)
  await request.opened
  await holdsFor('the command waits longer than its default', 3_000, () => screen.printed.length === 0)
  permission.open(true)
  await running
  expect(JSON.parse(screen.printed.join('')).nodes).toMatchObject([{ figures: { inFlight: expect.any(Number) } }])
})

it('bench measures the latency of each node without running a handler', async () => {
  const api = await start('api-1', { authorize: () => false })
  const screen = recordingScreen()
  await runCli(['bench', '--calls', '20', '--json'], envOf(api), screen)
  const [{ node, firstMs, p50Ms }] = JSON.parse(screen.printed[0] ?? '').nodes
  expect([node, firstMs > 0, p50Ms > 0]).toEqual(['api-1', true, true])
  expect(api.inspect().rpc.handlers.served).toBe(0)
})

it('bench ends with a summary of latency and throughput', async () => {
  const api = await start('api-1')
  const [text, json] = [recordingScreen(), recordingScreen()]
  await runCli(['bench', '--calls', '64'], envOf(api), text)
  expect(text.notes.join('\n')).toMatch(/Summary: 1 of 1 nodes answered.*p99 +[\d.]+ ms.*in flight +\d+ calls\/s/s)
  await runCli(['bench', '--calls', '64', '--json'], envOf(api), json)
  const { nodes, summary } = JSON.parse(json.printed[0] ?? '')
  const [{ p50Ms, p99Ms, callsPerSecond }] = nodes
  expect(summary).toEqual({ answered: 1, p50Ms, p99Ms, callsPerSecond })
  expect(callsPerSecond).toBeGreaterThan(0)
})

it('services distinguishes metadata that is too large for gossip from empty metadata', async () => {
  const api = await start('api-1')
  await api.provide('large', { get: () => 1 }, { meta: { text: 'x'.repeat(5_000) } })
  await api.provide('none', { get: () => 1 })
  const screen = recordingScreen()
  await runCli(['services', '--json'], envOf(api), screen)
  expect(JSON.parse(screen.printed[0] ?? '')).toMatchObject([
    { service: 'large', meta: {}, metaPending: true },
    { service: 'none', meta: {}, metaPending: false },
  ])
})
