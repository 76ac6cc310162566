/** Tests the findings of `doctor` with reports from real nodes in virtual time. */
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { tryParseAddresses, tryParseReport } from '../../../../src/cli/doctor/responses.ts'
import { parseStats } from '../../../../src/cli/stats-board.ts'
import { defineService, method } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { EMPTY_REPORT, STATS } from '../../../support/cli/cli-fixtures.ts'
import { lines, provider, runChecks, USERS } from '../../../support/cli/doctor-simulation.ts'
import { pool, sendLoad } from '../../../support/rpc/overload-scene.ts'
import { cases, itInFullSuite } from '../../../support/suite-size.ts'

describe('the deaths check', () => {
  it('fails for a crashed process until another process replaces it', async () => {
    await using net = createTestNetwork()
    const [one, two] = [await provider(net, 'users-1'), await provider(net, 'users-2')]
    net.crash(two)
    await net.advance(30_000)
    expect(await runChecks(net, one)).toEqual(
      lines(
        "FAIL deaths: 'users-2' died \\d+ s ago .* with 'users'.*start it again",
        "FAIL services: 'users' runs on 1 of 2 nodes: 'users-2' died",
      ),
    )
    const three = await provider(net, 'users-3')
    expect(await runChecks(net, one, three)).toEqual(
      lines("note deaths: 'users-2' died .* another node has replaced it"),
    )
  })

  it('prints only a note if the process has restarted under the same name', async () => {
    await using net = createTestNetwork()
    const one = await provider(net, 'users-1')
    net.crash(await provider(net, 'users-2'))
    await net.advance(30_000)
    expect(await runChecks(net, one, await provider(net, 'users-2'))).toEqual(
      lines("note deaths: 'users-2' died .* has restarted"),
    )
  })

  it.each(
    cases<[string, number, (run: number) => string]>(
      [['the same name', 20_000, () => 'users']],
      [
        ['the same name and immediate restarts', 0, () => 'users'],
        ['a new name for each process', 1_000, (run: number) => `users-${run}`],
      ],
    ),
  )('fails for three crashes within 15 minutes, with %s', async (_, downMs, nameOf) => {
    await using net = createTestNetwork()
    const web = await net.node({ name: 'web' })
    let users = await provider(net, nameOf(0))
    for (const run of [1, 2, 3]) {
      await net.advance(10_000)
      expect((await runChecks(net, web, users)).join()).not.toContain('crash loop')
      net.crash(users)
      await net.advance(downMs)
      users = await provider(net, nameOf(run))
    }
    await net.advance(10_000)
    expect((await runChecks(net, web, users))[0]).toMatch(/^FAIL deaths: crash loop: 'users.* died 3 times/)
    await net.advance(15 * 60_000)
    expect((await runChecks(net, web, users)).join()).not.toContain('FAIL')
  })

  it('does not report a partitioned node as dead', async () => {
    await using net = createTestNetwork()
    const [one, two] = [await provider(net, 'users-1'), await provider(net, 'users-2')]
    for (const node of [one, two]) node.on('fault', () => {})
    net.partition([one], [two])
    await net.advance(60_000)
    expect(await runChecks(net, one, two)).toEqual(lines('FAIL views: .* do not know each other'))
    net.heal()
    await net.advance(60_000)
    expect(await runChecks(net, one, two)).toEqual([])
  })
})

describe('the checks during a deployment', () => {
  it('print only notes when a node leaves or a service is paused', async () => {
    await using net = createTestNetwork()
    const [one, two] = [await provider(net, 'users-1'), await provider(net, 'users-2')]
    const mail = await net.run(one.provide('mail', USERS))
    await net.run(Promise.all([two.leave(), mail.pause('a migration')]))
    const paused = "note services: no instance of 'mail' is running: it is paused on 'users-1' \\(a migration\\)"
    expect(await runChecks(net, one)).toEqual(
      lines(paused, "note services: 'users' runs on 1 of 2 nodes: 'users-2' left gracefully"),
    )
    await net.advance(61_000)
    expect(await runChecks(net, one)).toEqual(lines(paused))
  })

  it('pass when one node is redeployed three times', async () => {
    await using net = createTestNetwork()
    const web = await net.node({ name: 'web' })
    for (let run = 0; run < 3; run++) {
      const users = await provider(net, 'users')
      await net.run(users.leave())
      await net.run(users.close())
    }
    expect(await runChecks(net, web, await provider(net, 'users'))).toEqual([])
  })

  itInFullSuite('do not take three killed and replaced instances for a crash loop', async () => {
    await using net = createTestNetwork()
    const nodes = [await net.node({ name: 'web' })]
    const old = [await provider(net, 'a'), await provider(net, 'b'), await provider(net, 'c')]
    await net.advance(120_000)
    for (const node of old) {
      nodes.push(await provider(net, `${node.name}-new`))
      net.crash(node)
      await net.advance(15_000)
    }
    expect(await runChecks(net, ...nodes)).toEqual(lines('note deaths', 'note deaths', 'note deaths'))
  })

  it('print only a note when the old process is killed after its replacement has started', async () => {
    await using net = createTestNetwork()
    const [web, old] = [await net.node({ name: 'web' }), await provider(net, 'old')]
    await net.advance(120_000)
    const next = await provider(net, 'new')
    net.crash(old)
    await net.advance(30_000)
    expect(await runChecks(net, web, next)).toEqual(lines("note deaths: 'old' died .* has replaced it"))
  })
})

it('reports a failed instance with its reason, even while other instances run', async () => {
  await using net = createTestNetwork()
  const [one, two] = [await provider(net, 'users-1'), await net.node({ name: 'users-2' })]
  two.on('fault', () => {})
  await net.run(two.provide('users', USERS, { healthCheck: { check: () => Promise.reject(new Error('no database')) } }))
  await net.advance(120_000)
  expect(await runChecks(net, one, two)).toEqual(
    lines("FAIL services: 'users' has failed on 'users-2', and 1 of 2 instances are running: no database"),
  )
})

describe('the calls check', () => {
  async function call(net: TestNetwork, times: number, everyMs: number, make: () => Promise<unknown>): Promise<void> {
    for (let made = 0; made < times; made++) {
      await net.run(make().catch(() => {}))
      await net.advance(everyMs)
    }
  }

  itInFullSuite('names the failing node even at six calls per minute, and keeps a note for 15 minutes', async () => {
    await using net = createTestNetwork()
    const [web, good] = [await net.node({ name: 'web' }), await provider(net, 'good')]
    const bad = await provider(net, 'bad', { get: () => Promise.reject(new Error('disk full')) })
    await call(net, 6, 9_000, () => web.callCb('users', 'get', [], { policy: 'round-robin' }))
    expect(await runChecks(net, web, good, bad)).toEqual(
      lines("FAIL calls: 3 of 3 calls of 'users' on 'bad' failed with REMOTE .*disk full"),
    )
    await net.advance(14 * 60_000)
    expect(await runChecks(net, web, good, bad)).toEqual(lines("note calls: .*'users' .* REMOTE 14 min ago.*disk full"))
    await net.advance(60_000)
    expect(await runChecks(net, web, good, bad)).toEqual([])
  })

  it('fails as soon as calls start to fail, and prints only a note after they recover', async () => {
    await using net = createTestNetwork()
    let isBroken = false
    const api = await provider(net, 'api', { get: () => (isBroken ? Promise.reject(new Error('broken')) : 1) })
    const get = (): Promise<unknown> => api.callCb('users', 'get', [])
    await call(net, 120, 500, get)
    isBroken = true
    await call(net, 4, 500, get)
    expect(await runChecks(net, api)).toEqual(lines('FAIL calls: 4 of'))
    isBroken = false
    await call(net, 40, 100, get)
    expect(await runChecks(net, api)).toEqual(lines('note calls: 4 of'))
  })

  it.each([
    [1, ["FAIL calls: 100 of 100 calls of 'users' from 'web' to 'api' failed with INVALID_ARGUMENT.*contract"]],
    [10, ['note calls: 10 of 100']],
    [50, []],
  ])('judges invalid arguments in one of %i calls by their share', async (every, expected) => {
    const Users = defineService('users', { version: '1.0.0' }, { get: method({ input: z.string() }) })
    await using net = createTestNetwork()
    const [web, api] = [await net.node({ name: 'web' }), await net.node({ name: 'api' })]
    await net.run(api.provide(Users, { get: () => {} }))
    await net.settled()
    let count = 0
    await call(net, 100, 10, () => web.callCb('users', 'get', [count++ % every === 0 ? 42 : '42']))
    expect(await runChecks(net, web, api)).toEqual(lines(...expected))
  })

  it('names a caller that cannot reach an instance while failover hides it, until the link heals', async () => {
    await using net = createTestNetwork()
    const [web, near, far] = [await net.node({ name: 'web' }), await provider(net, 'near'), await provider(net, 'far')]
    net.cut(web, far)
    await call(net, 40, 500, () => web.callCb('users', 'get', []))
    expect(await runChecks(net, web, near, far)).toEqual(lines("FAIL calls: 'web' cannot reach 'far'"))
    net.heal()
    await call(net, 40, 500, () => web.callCb('users', 'get', []))
    expect(await runChecks(net, web, near, far)).toEqual([])
  })

  it('lists a failing service before the services that fail because they call it', async () => {
    await using net = createTestNetwork()
    const [web, api] = [await net.node({ name: 'web' }), await net.node({ name: 'api' })]
    await net.run(web.provide('cart', { get: () => web.callCb('orders', 'get', []) }))
    await net.run(api.provide('orders', { get: () => api.callCb('users', 'get', []) }))
    const bad = await provider(net, 'bad', { get: () => Promise.reject(new Error('disk full')) })
    await call(net, 5, 100, () => web.callCb('cart', 'get', []))
    expect(await runChecks(net, web, api, bad)).toEqual(lines("of 'users' on", "of 'orders' on", "of 'cart' on"))
  })

  it('names the caller for failures that only the caller sees', async () => {
    await using net = createTestNetwork()
    const [web, api] = [await net.node({ name: 'web' }), await provider(net, 'api')]
    await call(net, 2, 1_000, () =>
      Promise.allSettled([web.remote('user', 'get', []), web.callCb('users', 'put', [], { nodes: ['api'] })]),
    )
    expect(await runChecks(net, web, api)).toEqual(
      lines(
        "FAIL calls: 2 of 2 calls of 'user' from 'web' failed with NO_INSTANCES",
        "FAIL calls: 2 of 2 calls of 'users' from 'web' to 'api' failed with NO_METHOD",
      ),
    )
  })

  it('names the callee and a fix for timeouts, overload and refused authorization', async () => {
    await using net = createTestNetwork()
    const web = await net.node({ name: 'web' })
    const api = await net.node({ name: 'api', authorize: ({ service }) => service !== 'secret' })
    await net.run(api.provide('secret', USERS))
    await net.run(api.provide('slow', { get: () => net.sleep(5_000) }, { maxInFlight: 2 }))
    await net.settled()
    await call(net, 4, 10, () =>
      Promise.allSettled(['secret', 'slow'].map((service) => web.callCb(service, 'get', [], { timeout: 300 }))),
    )
    const found = await runChecks(net, web, api)
    expect(found).toHaveLength(3)
    expect(found).toEqual(
      expect.arrayContaining(
        lines(
          "FAIL calls: .*'secret' on 'api' were refused with UNAUTHORIZED.*'authorize'",
          "FAIL calls: .*'slow' on 'api' failed with DEADLINE_EXCEEDED",
          "FAIL calls: .*'slow' on 'api' were refused with OVERLOADED.*'maxInFlight'",
        ),
      ),
    )
  })

  it('names the service and method of calls that load shedding refused', async () => {
    await using net = createTestNetwork()
    const [web, api] = [await net.node({ name: 'web' }), await net.node({ name: 'api' })]
    await net.run(api.provide('shop', { work: pool(net, 2, () => 50) }))
    await net.settled()
    await net.run(sendLoad(net, [web], { perSecond: 120, forMs: 3_000, timeout: 1_500 }))
    expect(await runChecks(net, web, api)).toContainEqual(
      expect.stringMatching(/^FAIL calls: .*'shop' on 'api' .*shed a call to shop\.work.*The service is overloaded/),
    )
  })

  it('ignores errors that the contract declares, even if the caller does not use the contract', async () => {
    const Users = defineService(
      'users',
      { version: '1.0.0', errors: { NO_USER: z.string() } },
      { get: method<[], string>() },
    )
    await using net = createTestNetwork()
    const [web, api] = [await net.node({ name: 'web' }), await net.node({ name: 'api' })]
    await net.run(api.provide(Users, { get: () => Promise.reject(Users.errors.NO_USER('42')) }))
    await net.settled()
    await call(net, 5, 10, () => Promise.allSettled([web.stub(Users).get(), web.callCb('users', 'get', [])]))
    expect(await runChecks(net, web, api)).toEqual([])
  })
})

it('rejects malformed responses and truncates long strings', () => {
  const [stats, report] = [STATS, EMPTY_REPORT]
  expect(parseStats({ ...stats, code: 'X', p50Ms: 'all' })).toEqual({ ...stats, p50Ms: null })
  expect(tryParseReport(report)).toEqual(report)
  expect(tryParseReport({ ...report, stalls: ['x'.repeat(10_000)] })?.stalls[0]).toHaveLength(1_001)
  for (const junk of [null, undefined, true, Number.NaN, -1, [null], [[]], {}, new Map(), 1n]) {
    expect([parseStats(junk), tryParseReport(junk), tryParseAddresses(junk)]).toEqual([undefined, undefined, undefined])
    for (const name of Object.keys(stats).filter((each) => !/P\d\dMs$/i.test(each)))
      expect(parseStats({ ...stats, [name]: junk })).toBeUndefined()
    // The invalid rows of `unfinished` are dropped one by one.
    for (const name of Object.keys(report).filter((each) => each !== 'unfinished' || !Array.isArray(junk)))
      expect(tryParseReport({ ...report, [name]: junk })).toBeUndefined()
  }
})

it('names a failing service after the node has called 500 services that are gone', async () => {
  await using net = createTestNetwork()
  const web = await net.node({ name: 'web' })
  const call = (service: string): Promise<unknown> => web.callCb(service, 'get', [], { timeout: 100 }).catch(() => {})
  await net.run(Promise.all(Array.from({ length: 500 }, (_, n) => call(`old-${n}`))))
  await net.advance(70_000)
  for (let n = 0; n < 20; n++) await net.run(call('billing'))
  const findings = (await runChecks(net, web)).join('\n')
  expect(findings).toMatch(/FAIL .*calls of 'billing'/)
  expect(findings).not.toContain('other services')
})
