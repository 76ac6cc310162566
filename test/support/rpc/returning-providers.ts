/** Restarts all providers of a service in virtual time, and measures how soon the waiting calls are answered. */
import { expect } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'

type End = 'leave' | 'crash'
/** Which nodes each side uses as its seeds. */
type Seeds = 'callers know providers' | 'providers know callers' | 'each knows the other'

export interface Scenario {
  readonly end: End
  readonly seeds: Seeds
  readonly providers: number
  readonly callers: number
}

const PROMPT_MS = 200
const names = (kind: string, count: number): string[] => Array.from({ length: count }, (_, i) => `${kind}-${i}`)

async function provide(network: TestNetwork, name: string, seeds: readonly string[]): Promise<ShoalNode> {
  const node = await network.node({ name, seeds })
  await node.provide('s', {
    f: () => name,
    async *items() {
      yield name
    },
  })
  return node
}

const retry = { retries: { unavailable: 50 } }

async function firstItem(node: ShoalNode): Promise<unknown> {
  for await (const item of node.streamCb('s', 'items', [], { retry })) return item
  return undefined
}

type CallStyle = (node: ShoalNode) => Promise<unknown>
const callStyles: Readonly<Record<'remote' | 'stub' | 'callCb' | 'stream', CallStyle>> = {
  remote: (node) => node.remote('s', 'f', [], retry),
  stub: (node) => node.stub<{ f(): string }>('s', retry).f(),
  callCb: (node) => node.callCb('s', 'f', [], { retry }),
  stream: firstItem,
}

/**
 * Returns how long after the first provider's return each call is answered, for the waiting calls and for one new call.
 */
async function measureRecovery(scenario: Scenario, awayMs: number): Promise<[label: string, ms: number][]> {
  const { end, seeds } = scenario
  await using network = createTestNetwork({ seed: awayMs, latencyMs: 1 })
  const providers = names('provider', scenario.providers)
  const callers = names('caller', scenario.callers)
  const ofProviders = seeds === 'callers know providers' ? providers : callers
  const ofCallers = seeds === 'providers know callers' ? callers : providers
  const starting = providers.map((name) => provide(network, name, ofProviders))
  const running = await network.run(Promise.all(starting))
  const nodes = await network.run(Promise.all(callers.map((name) => network.node({ name, seeds: ofCallers }))))
  await network.settled()
  await network.advance(2_000)
  if (end === 'crash') for (const node of running) network.crash(node)
  else await network.run(Promise.all(running.map((node) => node.leave().then(() => node.close()))))
  const answeredAt = new Map<string, number>()
  const call = (style: keyof typeof callStyles, node: ShoalNode, label: string): Promise<void> =>
    callStyles[style](node).then(
      () => void answeredAt.set(label, network.now()),
      (error: unknown) => void answeredAt.set(`${label}: ${error}`, Number.POSITIVE_INFINITY),
    )
  const calls = nodes.flatMap((node) =>
    (Object.keys(callStyles) as (keyof typeof callStyles)[]).map((style) =>
      call(style, node, `${style} of ${node.name}`),
    ),
  )
  await network.advance(awayMs)
  const back = await provide(network, 'provider-0', ofProviders)
  const backAt = network.now()
  calls.push(call('remote', nodes[0]!, 'a call made then'))
  await network.run(Promise.all(calls))
  expect(back.name).toBe('provider-0')
  return Array.from(answeredAt, ([label, at]) => [label, Math.round(at - backAt)])
}

/** Asserts that all calls are answered promptly after a short, a medium and a long outage. */
export async function expectPromptRecovery(scenario: Scenario): Promise<void> {
  for (const awayMs of [10, 300, 4_000]) {
    const late = (await measureRecovery(scenario, awayMs)).filter(([, ms]) => ms > PROMPT_MS)
    expect(late, `away for ${awayMs} ms`).toEqual([])
  }
}
