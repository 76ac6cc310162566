/** `doctor` and the faults name the cause of waiting events, of an overload and of dropped packets. Virtual time. */

import { describe, expect, it } from 'vitest'
import { NODE_MODULE } from '../../../../src/base/names.ts'
import { diagnose } from '../../../../src/cli/doctor/diagnosis.ts'
import { tryParseReport } from '../../../../src/cli/doctor/responses.ts'
import { defineService, method, ShoalError, type ShoalNode } from '../../../../src/index.ts'
import { CallerShares } from '../../../../src/rpc/measuring/caller-shares.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { probe, watchMap } from '../../../sim/diagnostics/incident-tools.ts'
import { lines, runAllChecks } from '../../../support/cli/doctor-simulation.ts'

const ignore = (): void => {}

describe('a consumer group', () => {
  async function publishFor(
    net: TestNetwork,
    group: { handleMs: number; isDenied?: boolean },
    counts: readonly number[],
    seconds = 70,
  ) {
    const orders = await net.node({ name: 'orders' })
    const mailer = await net.node({
      name: 'mailer',
      authorize: ({ service }) => !group.isDenied || service === NODE_MODULE,
    })
    const faults: string[] = []
    orders.on('fault', (fault) => 'code' in fault && fault.code === 'GROUP_BEHIND' && faults.push(fault.message))
    await mailer.subscribe('placed', () => net.sleep(group.handleMs), { group: 'mail', retries: 5, maxInFlight: 1 })
    await net.settled()
    for (let second = 0; second < seconds; second++) {
      for (let left = counts[second] ?? counts.at(-1)!; left > 0; left--) await net.run(orders.publish('placed', null))
      await net.advance(1_000)
    }
    return { faults, findings: (await runAllChecks(net, orders)).filter((line) => line.includes(' groups: ')) }
  }

  it('that refuses its events causes a fault and fails doctor, with the reason', async () => {
    await using net = createTestNetwork()
    expect(await publishFor(net, { handleMs: 1, isDenied: true }, [1, 0])).toEqual({
      faults: lines("'mail' is behind.*members refuse the events: UNAUTHORIZED"),
      findings: lines(
        "^FAIL groups: the group 'mail' has 1 waiting event on 'orders', and its members refuse.*UNAUTHORIZED",
      ),
    })
  })

  it('whose backlog grows causes a fault, and only a note of doctor', async () => {
    await using net = createTestNetwork()
    expect(await publishFor(net, { handleMs: 1_000 }, [2])).toEqual({
      faults: lines('the backlog keeps growing: its members are too slow'),
      findings: lines("^note groups: the group 'mail' has \\d+ waiting events"),
    })
  })

  it('that works off a burst causes no fault', async () => {
    await using net = createTestNetwork()
    expect((await publishFor(net, { handleMs: 1_000 }, [300, 0], 190)).faults).toEqual([])
  })
})

describe('an overload', () => {
  const Users = defineService('users', { version: '1.0.0' }, { get: method<[], void>({ maxInFlight: 2 }) })

  async function provider(net: TestNetwork, name: string) {
    const node = await net.node({ name })
    const registration = await net.run(node.provide(Users, { get: () => net.sleep(40) }))
    await net.settled()
    return { node, registration }
  }

  async function bursts(net: TestNetwork, caller: Pick<ShoalNode, 'stub'>, timeout: number): Promise<void> {
    const users = caller.stub(Users, { timeout })
    for (let round = 0; round < 5; round++)
      await net.run(Promise.all(Array.from({ length: 30 }, () => users.get().catch(ignore))))
  }

  const callLines = async (net: TestNetwork, ...nodes: ShoalNode[]): Promise<string[]> =>
    (await runAllChecks(net, ...nodes)).filter((line) => / calls: .*OVERLOADED/.test(line))

  it('is only a note if the refused callers report no failure, and a failure if a caller has not reported', async () => {
    await using net = createTestNetwork()
    const [{ node }, web] = [await provider(net, 'users-1'), await net.node({ name: 'web' })]
    await bursts(net, web, 10_000)
    expect(await callLines(net, node, web)).toEqual(lines('^note calls: .*none has failed'))
    expect(await callLines(net, node)).toEqual(lines('^FAIL calls: '))
  })

  /** Sends five bursts. The last `cancelled` calls of each burst are aborted after `afterMs`. */
  async function cancelledBursts(net: TestNetwork, web: ShoalNode, afterMs: number, reason?: Error, cancelled = 30) {
    for (let round = 0; round < 5; round++) {
      const controller = new AbortController()
      void net.sleep(afterMs).then(() => controller.abort(reason))
      const call = (index: number) => web.stub(Users, index < 30 - cancelled ? {} : { signal: controller.signal }).get()
      await net.run(Promise.allSettled(Array.from({ length: 30 }, (_, index) => call(index))))
    }
  }

  it.each([
    ['a timeout signal', 100, new DOMException('timed out', 'TimeoutError')],
    ['any signal after a long wait', 400, undefined],
  ])('fails doctor, and counts nowhere else, if %s ends the refused calls', async (_signal, afterMs, reason) => {
    await using net = createTestNetwork()
    const [{ node }, web] = [await provider(net, 'users-1'), await net.node({ name: 'web' })]
    await cancelledBursts(net, web, afterMs, reason)
    expect(await callLines(net, node, web)).toEqual(lines('^FAIL calls: '))
    expect(web.inspect().rpc).toMatchObject({ calls: { failed: 0 }, circuits: { ejections: 0 } })
    const report = tryParseReport(await net.run(node.call(NODE_MODULE, 'report', [], { nodes: [web.name] })))
    expect(report?.lastErrors?.made).toEqual([])
  })

  it('is a note that does not claim success if only a few refused calls are abandoned', async () => {
    await using net = createTestNetwork()
    const [{ node }, web] = [await provider(net, 'users-1'), await net.node({ name: 'web' })]
    await cancelledBursts(net, web, 400, undefined, 1)
    expect(await callLines(net, node, web)).toEqual(lines('^note calls: .*repeated these calls$'))
  })

  it('is only a note if refused calls are cancelled quickly, or lose a hedge', async () => {
    await using net = createTestNetwork()
    const [one, two] = [await provider(net, 'users-1'), await provider(net, 'users-2')]
    const web = await net.node({ name: 'web' })
    await cancelledBursts(net, web, 100)
    const hedged = web.stub(Users, { hedge: 10, idempotent: true })
    await net.run(Promise.all(Array.from({ length: 60 }, () => hedged.get())))
    expect(await callLines(net, one.node, two.node, web)).toEqual(lines('^note calls: .*none has failed'))
  })

  it('is only a note if long polls are cancelled after they have soon got a slot', async () => {
    await using net = createTestNetwork()
    const [node, web] = [await net.node({ name: 'feed-1' }), await net.node({ name: 'web' })]
    await node.provide('feed', { poll: (ms: number) => net.sleep(ms) }, { maxInFlight: 2 })
    await net.settled()
    for (let round = 0; round < 5; round++) {
      const controller = new AbortController()
      for (const ms of [100, 100, 2_000, 2_000])
        web.callCb('feed', 'poll', [ms], { signal: controller.signal }).catch(ignore)
      await net.advance(1_000)
      controller.abort()
      await net.advance(1_500)
    }
    expect(await callLines(net, node, web)).toEqual(lines('^note calls: .*none has failed'))
  })

  it('counts the caller of refused one-way calls as unknown, because that caller reports no loss', async () => {
    await using net = createTestNetwork()
    const [{ node }, web] = [await provider(net, 'users-1'), await net.node({ name: 'web' })]
    for (const each of [node, web]) each.on('fault', ignore)
    await net.run(
      Promise.all(Array.from({ length: 2_000 }, () => web.callCb('users', 'get', [], { oneWay: true }).catch(ignore))),
    )
    await net.advance(40_000)
    const { callers } = tryParseReport(await net.run(web.call(NODE_MODULE, 'report', [], { nodes: [node.name] })))!
    expect(callers?.filter(({ wasRefused }) => wasRefused)).toMatchObject([{ service: 'users', caller: '' }])
  })

  it('names a client that is the only caller, without blaming it', async () => {
    await using net = createTestNetwork()
    const { node } = await provider(net, 'users-1')
    await bursts(net, await net.client({ name: 'backfill' }), 200)
    expect(await callLines(net, node)).toEqual(lines("^FAIL calls: \\d+ of .*Measured: 'backfill' makes 100 %"))
  })

  it('names an instance that takes no calls', async () => {
    await using net = createTestNetwork()
    const [one, two, web] = [
      await provider(net, 'users-1'),
      await provider(net, 'users-2'),
      await net.node({ name: 'web' }),
    ]
    await net.run(Promise.resolve(two.registration.pause()))
    await net.settled()
    await bursts(net, web, 200)
    expect(await runAllChecks(net, one.node, two.node, web)).toEqual(
      expect.arrayContaining(lines('^FAIL calls: .*OVERLOADED', "^note services: .*it is paused on 'users-2'")),
    )
  })

  it('keeps a bounded table of callers, in which a later flood still finds room', () => {
    const shares = new CallerShares()
    for (let i = 0; i < 5_000; i++) shares.add(`script-${i}`, true)
    expect(shares.list().length).toBeLessThanOrEqual(33)
    for (let i = 0; i < 10_000; i++) shares.add(i % 20 === 0 ? `script-${(i / 20) % 40}` : 'backfill', false)
    expect(shares.list().find(({ caller }) => caller === 'backfill')?.share).toBeGreaterThan(0.9)
  })
})

it('doctor repeats the faults of the last 15 minutes, without the text of an application error', async () => {
  await using net = createTestNetwork()
  const node = (await net.node({ name: 'api' })).on('fault', ignore)
  await node.subscribe('placed', () => Promise.reject(new Error('card 4111')))
  await net.run(node.publish('placed', null))
  node.report(new Error('card 4111'))
  await net.advance(1_000)
  const faultLines = async (): Promise<string[]> =>
    (await runAllChecks(net, node)).filter((line) => line.includes(' faults: '))
  expect((await faultLines()).sort()).toEqual(
    lines("^note faults: 'api' reported FAULT.*: see the log$", "'api' reported REMOTE.*: event-failed$"),
  )
  await net.advance(15 * 60_000)
  expect(await faultLines()).toEqual([])
})

it('doctor blames the keys and not the firewall for a node that cannot decrypt what the others send', async () => {
  await using net = createTestNetwork()
  // A test network cannot encrypt, so the nodes are kept apart by their seeds.
  const web = await net.node({ name: 'web', seeds: [] })
  const stale = (await net.node({ name: 'stale', seeds: [] })).on('fault', ignore)
  stale.report(new ShoalError('OTHER_KEYS', 'a node uses different encryption keys'))
  const failures = (await runAllChecks(net, web, stale)).filter((line) => line.startsWith('FAIL'))
  expect(failures).toEqual(lines('do not know each other: compare the keys'))
})

it('doctor prints the causes of the service map in its order, and explains a timeout by the cause that it waits for', async () => {
  await using net = createTestNetwork()
  const [back, web] = [await net.node({ name: 'back' }), await net.node({ name: 'web' })]
  await back.provide('users', { get: () => net.sleep(700) }, { loadShedding: false })
  await back.provide('mail', { send: () => Promise.reject(Object.assign(new Error('down'), { code: 'DOWN' })) })
  await web.provide('cart', { get: () => web.callCb('users', 'get', []) })
  await net.settled()
  const call = () =>
    Promise.allSettled([web.callCb('cart', 'get', [], { timeout: 600 }), web.callCb('mail', 'send', [])])
  for (let index = 0; index < 60; index++) net.sleep(100 * index).then(call, ignore)
  await net.advance(2_000)
  const probing = Promise.all([back, web].map((node) => probe(net, web, node)))
  const { vertices } = await watchMap(net, web)
  const instances = ['users', 'mail', 'cart'].flatMap((service) => web.getInstances(service))
  const findings = diagnose(await net.run(probing), 'test', instances)
  const causes = vertices.filter(({ verdict }) => verdict === 'cause').sort((a, b) => a.causeRank! - b.causeRank!)
  expect(causes).toHaveLength(2)
  expect(findings.filter(({ check }) => check === 'causes')).toMatchObject(
    causes.map(({ name }) => ({ ok: true, text: expect.stringMatching(`^'${name}\\.`) })),
  )
  expect(findings.find(({ text }) => text.includes("calls of 'cart'"))?.text).toMatch(
    /^the probable cause is 'users.get'/,
  )
})

it('doctor explains a timeout by the callee that its message names, and not by a more serious cause', async () => {
  await using net = createTestNetwork()
  const [back, web] = [await net.node({ name: 'back' }), await net.node({ name: 'web' })]
  await back.provide('search', { find: () => net.sleep(700) }, { loadShedding: false })
  await back.provide('payments', { charge: () => Promise.reject(new Error('declined')) })
  const calling = (service: string, name: string) => () => web.callCb(service, name, [])
  await web.provide('shop', { page: calling('search', 'find'), buy: calling('payments', 'charge') })
  await net.settled()
  const call = (index: number) => () =>
    Promise.allSettled([
      back.callCb('shop', 'page', [], { timeout: index % 5 ? 3_000 : 500 }),
      back.callCb('shop', 'buy', []),
    ])
  for (let index = 0; index < 60; index++) net.sleep(100 * index).then(call(index), ignore)
  await net.advance(2_000)
  const probes = await net.run(Promise.all([back, web].map((node) => probe(net, web, node))))
  const instances = ['search', 'payments', 'shop'].flatMap((service) => web.getInstances(service))
  const timeouts = diagnose(probes, 'test', instances).find(({ text }) => /calls of 'shop'.*search\.find/.test(text))
  expect(timeouts?.text).toMatch(/^the probable cause is 'search.find'/)
})
