/**
 * Replaces nodes on a simulated network, under steady calls. Each replaced node is the only provider of
 * its services, so a call succeeds only if the caller learns of the successor in time.
 */
import { afterEach, expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { lastMethodOf, provideAll, servicesOfRole } from '../../support/registry/realistic-provider.ts'
import { longerForRelease } from '../../support/suite-size.ts'

const NODES = longerForRelease(50, 300)
/** The time that a process needs to load before it joins. */
const BOOT_MS = 1_000
const CALL_INTERVAL_MS = 100

/**
 * `stopAfterMs` is the time from a successor's readiness until the orchestrator stops the old process. Unlike a stub,
 * `callCb` does not retry, so it needs that time to learn of the successor.
 */
const DEPLOYS = [
  { nodes: NODES, replaced: NODES / 10, atATime: 3, stopAfterMs: 500, via: 'callCb' },
  { nodes: 48, replaced: 36, atATime: 12, stopAfterMs: 0, via: 'stubs' },
] as const

let net: TestNetwork
afterEach(() => net.close())

it.each(DEPLOYS)('replacing $replaced of $nodes nodes fails no call by $via and causes no death', async (deploy) => {
  const { nodes, replaced, atATime, stopAfterMs, via } = deploy
  net = createTestNetwork({ seed: 1, latencyMs: 1 })
  const deaths: string[] = []
  const start = async (name: string, role?: number): Promise<ShoalNode> => {
    const node = await net.node({ name, seeds: name === 'seed' ? [] : ['seed'] })
    node.on('member', ({ type, member }) => type === 'dead' && deaths.push(`${member.name} at ${name}`))
    if (role !== undefined) await net.run(provideAll(node, servicesOfRole(role)))
    return node
  }
  const roles = Array.from({ length: replaced }, (_, role) => role)
  await start('seed')
  const callers = await Promise.all(Array.from({ length: nodes - replaced - 1 }, (_, i) => start(`caller-${i}`)))
  const old = await Promise.all(roles.map((role) => start(`old-${role}`, role)))
  await net.settled()
  await net.advance(20_000)

  const targets = roles.map((role) => lastMethodOf(servicesOfRole(role)))
  const failures: string[] = []
  const answeredBy = new Set<unknown>()
  const calls: Promise<unknown>[] = []
  let isCalling = true
  const load = (async () => {
    while (isCalling) {
      for (const [service, method] of targets) {
        const caller = callers[(calls.length * 7) % callers.length]!
        const onError = (error: unknown): unknown => failures.push(`${service} from ${caller.name}: ${error}`)
        const call = via === 'stubs' ? caller.stub(service)[method]!() : caller.callCb(service, method, [])
        calls.push(call.then((name) => answeredBy.add(name), onError))
      }
      await net.sleep(CALL_INTERVAL_MS)
    }
    await Promise.all(calls)
  })()

  for (let first = 0; first < replaced; first += atATime) {
    await net.advance(BOOT_MS)
    const replace = async (role: number): Promise<void> => {
      await start(`new-${role}`, role)
      if (stopAfterMs > 0) await net.run(net.sleep(stopAfterMs))
      await net.run(old[role]!.shutdown())
    }
    await Promise.all(roles.slice(first, first + atATime).map(replace))
  }
  await net.advance(3_000)
  isCalling = false
  await net.run(load)
  await net.advance(15_000)

  expect({ failures: failures.slice(0, 10), deaths }).toEqual({ failures: [], deaths: [] })
  expect(answeredBy).toEqual(new Set(roles.flatMap((role) => [`old-${role}`, `new-${role}`])))
})
