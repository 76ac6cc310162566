/** The service map shows running and waiting calls, also if they began before it was opened. Virtual time. */
import { expect, it } from 'vitest'
import { renderMapTable } from '../../../../src/cli/service-map/service-map-table.ts'
import type { ServiceMapView } from '../../../../src/cli/service-map/service-map-view.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { watchMap } from '../../../sim/diagnostics/incident-tools.ts'

const ignore = (): void => {}
const LONG = { timeout: 600_000 }

const verdictsOf = ({ vertices }: ServiceMapView): string[] =>
  vertices.map(({ name, verdict, reason, isOnlySlow }) => `${name} ${isOnlySlow ? 'slow' : verdict} ${reason}`.trim())

/** Starts an API that passes its calls on to a pool. The argument of a call is the duration of its build. */
async function startPool(net: TestNetwork, limits: { api: number; builds: number }) {
  const [web, api, runner] = [await net.node({ name: 'web' }), await net.node(), await net.node()]
  await runner.provide('builds', { run: (ms: number) => net.sleep(ms) }, { maxInFlight: limits.builds })
  const submit = (ms: number) => api.callCb('builds', 'run', [ms], LONG)
  await api.provide('api', { submit }, { maxInFlight: limits.api })
  await net.settled()
  const send = (count: number, ms: number): void => {
    for (let left = count; left > 0; left--) web.callCb('api', 'submit', [ms], LONG).catch(ignore)
  }
  // A method cannot be stuck before its third success.
  send(3, 10)
  await net.advance(100)
  return { web, send }
}

it('marks the last of two stuck services as the cause, and lists the three numbers', async () => {
  await using net = createTestNetwork()
  const { web, send } = await startPool(net, { api: 5, builds: 2 })
  send(9, 500_000)
  await net.advance(12_000)
  const map = await watchMap(net, web)
  expect(verdictsOf(map)).toEqual([
    'web waiting waits for builds',
    'api waiting waits for builds',
    'builds cause 2 calls stuck for 15s; 3 waiting',
  ])
  // One of the calls of web is queued at its callee.
  expect(map.vertices.map(({ unfinished }) => unfinished)).toMatchObject([
    { running: 0, oldestMs: null, waiting: 3 },
    { running: 5, waiting: 4 },
    { running: 2, waiting: 3 },
  ])
  expect(map.edges).toMatchObject([
    { names: ['submit'], isAffected: true },
    { names: ['run'], isAffected: true },
  ])
  const table = (by: 'service' | 'method', columns = Number.POSITIVE_INFINITY): string =>
    renderMapTable(map, by, columns, 9)
      .map(({ text }) => `${text.replace(/ +/g, ' ')}\n`)
      .join('')
  expect(table('service')).toMatch(/ BACKLOG RUNNING OLDESTs WAITING REASON\nbuilds .* - 2 15(\.\d)? 3 2 calls stuck/)
  expect(table('method')).toMatch(/ RUNNING OLDESTs WAITING\nbuilds run service cause .* 2 15(\.\d)? 3\n/)
  expect(table('service', 130)).toContain('2 calls stuck for 15s; 3 waiting\n')
})

it('blames a hanging service without a limit, and not the stuck service that waits for it', async () => {
  await using net = createTestNetwork()
  const { web, send } = await startPool(net, { api: 4, builds: 100 })
  void net.sleep(1_000).then(() => send(9, 500_000))
  const map = await watchMap(net, web, 14_000)
  expect(verdictsOf(map).slice(1)).toEqual(['api waiting waits for builds', expect.stringMatching(/^builds slow own/)])
})

it('shows a full pool whose first calls are still running as slow, and its callers as waiting', async () => {
  await using net = createTestNetwork()
  const [web, runner] = [await net.node({ name: 'web' }), await net.node()]
  await runner.provide('builds', { run: () => net.sleep(60_000) }, { maxInFlight: 2 })
  await net.settled()
  for (let left = 5; left > 0; left--) web.callCb('builds', 'run', [], LONG).catch(ignore)
  await net.advance(12_000)
  expect(verdictsOf(await watchMap(net, web))).toEqual([
    'web waiting waits for builds',
    'builds slow 2 calls running at the concurrency limit; 3 waiting',
  ])
})

it('shows no failure when a batch that began before the watch has just finished', async () => {
  await using net = createTestNetwork()
  const { web, send } = await startPool(net, { api: 100, builds: 2 })
  send(40, 200)
  await net.advance(1_000)
  const { vertices } = await watchMap(net, web, 6_000)
  expect(vertices.filter(({ isOnlySlow }) => isOnlySlow === false)).toEqual([])
})
