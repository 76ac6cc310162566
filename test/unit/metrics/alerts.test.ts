/** Tests that deliberate operations do not trigger the alert rules of `examples/monitoring`, while real outages do. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { ShoalNode } from '../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../src/testing/index.ts'
import { parseMetrics, type Sample } from '../../support/observability/prometheus.ts'

let net: TestNetwork
let web: ShoalNode
beforeEach(async () => {
  net = createTestNetwork()
  web = await net.node({ name: 'web' })
  web.metrics()
})
afterEach(() => net.close())

/** Starts a node with the service `users`, which `web` calls from then on. */
async function start(name: string): Promise<ShoalNode> {
  const node = await net.node({ name })
  await net.run(node.provide('users', { get: () => name }))
  await net.run(node.subscribe('users.added', () => {}, { group: 'mailer' }))
  await net.run(node.subscribe('users.*', () => {}))
  await net.settled()
  await net.run(web.callCb('users', 'get', []))
  return node
}

async function shutDown(node: ShoalNode): Promise<void> {
  await net.run(node.leave())
  await net.run(node.close())
}

async function shutDownWhilePublishing(node: ShoalNode): Promise<void> {
  const ended = node.leave().then(() => node.close())
  for (let at = 0; at < 20; at++) {
    await net.run(web.publish('users.added', at))
    await net.advance(at < 10 ? 1 : 19)
  }
  await net.run(ended)
}

/** Returns the series, across all nodes, whose values would make an alert rule fire. */
function firingSeries(): string[] {
  const found: string[] = []
  for (const node of net.nodes()) {
    const families = parseMetrics(node.metrics())
    const check = (name: string, fires: (sample: Sample) => boolean): void => {
      for (const sample of (families.get(name) ?? []).filter(fires))
        found.push(`${node.name}: ${name} ${Object.values(sample.labels).join(' ')}`)
    }
    check('shoal_instances', ({ value }) => value === 0)
    check('shoal_members_tcp_only', ({ value }) => value > 0)
    check('shoal_membership_health_score', ({ value }) => value > 0)
    check('shoal_member_changes_total', ({ value, labels }) => {
      return value > 0 && ['suspect', 'dead'].includes(labels['shoal_member_state'] ?? '')
    })
    check('shoal_events_missed_total', ({ value, labels }) => value > 0 && labels['shoal_reason'] === 'lost')
    check('rpc_client_call_duration_seconds_count', ({ labels }) => {
      const { rpc_method: method, rpc_status_code: code = '', shoal_executed: executed } = labels
      const isInDoubt = executed === 'maybe' && code !== 'CANCELLED'
      return isInDoubt || code === 'OVERLOADED' || (code === 'NO_INSTANCES' && method !== '_OTHER')
    })
  }
  return found
}

describe('no alert fires', () => {
  it('during a rolling replacement of all instances of a service', async () => {
    const nodes = [await start('a1'), await start('b1')]
    for (const old of nodes) {
      await start(`${old.name}-next`)
      await shutDownWhilePublishing(old)
      await net.advance(5_000)
      await net.run(web.callCb('users', 'get', []))
      expect(firingSeries()).toEqual([])
    }
  })

  it('when a service is scaled to zero after an earlier crash of one instance', async () => {
    const [a, b, c] = [await start('a'), await start('b'), await start('c')]
    await net.crash(c)
    await net.advance(30_000)
    const before = firingSeries()
    expect(before.some((line) => line.includes('shoal_instances'))).toBe(false)
    await shutDown(a)
    await shutDown(b)
    await net.advance(30_000)
    expect(firingSeries()).toEqual(before.filter((line) => line.startsWith('web')))
  })

  it.each(['pause', 'stop'] as const)('after the %s of a service', async (action) => {
    const node = await net.node({ name: 'a' })
    const users = await net.run(node.provide('users', { get: () => 1 }))
    await net.settled()
    await net.run(web.callCb('users', 'get', []))
    await net.run(users[action]())
    await net.advance(30_000)
    expect(firingSeries()).toEqual([])
  })

  it('about missing instances when the last subscriber leaves or crashes', async () => {
    for (const way of ['ends', 'is killed']) {
      const tool = await net.node({ name: way })
      await net.run(tool.subscribe('orders.*', () => {}))
      await net.settled()
      expect(await net.run(web.publish('orders.placed', 1))).toBe(1)
      if (way === 'ends') await shutDown(tool)
      else await net.crash(tool)
      await net.advance(30_000)
      expect(firingSeries().filter((line) => line.includes('shoal_instances'))).toEqual([])
    }
  })
})

describe('the alert for a service without instances', () => {
  const gone = (): string[] => firingSeries().filter((line) => line.includes('shoal_instances'))
  const found = ['web: shoal_instances users']

  it('fires after the last instance crashes, until another instance runs', async () => {
    await net.crash(await start('a'))
    await net.advance(30_000)
    expect(gone()).toEqual(found)
    await start('b')
    expect(gone()).toEqual([])
  })

  it('fires after the last instance fails its health check, until the service is stopped', async () => {
    let isHealthy = true
    const node = await net.node({ name: 'a' })
    const healthCheck = { check: () => isHealthy, interval: 1_000 }
    const users = await net.run(node.provide('users', { get: () => 1 }, { healthCheck }))
    await net.settled()
    await net.run(web.callCb('users', 'get', []))
    isHealthy = false
    await net.advance(30_000)
    expect(gone()).toEqual([...found, 'a: shoal_instances users'])
    await net.run(users.stop())
    await net.advance(1_000)
    expect(gone()).toEqual([])
  })

  it('does not fire after the last instance leaves gracefully, but failed calls are counted', async () => {
    await shutDown(await start('a'))
    await web.callCb('users', 'get', []).catch(() => {})
    expect(firingSeries()).toEqual([expect.stringContaining('users/get NO_INSTANCES')])
  })

  it('fires for a service that is awaited and has never run', async () => {
    await net.run(web.waitForServices(['users'], { timeout: 100 }).catch(() => {}))
    expect(gone()).toEqual(found)
  })
})
