/** `doctor` and the faults name the cause of waiting events, of an overload and of dropped packets. Virtual time. */
import { describe, expect, it } from 'vitest'
import { tryParseReport } from '../../../../src/cli/doctor/responses.js'
import { defineService, method, ShoalError, type ShoalNode } from '../../../../src/index.js'
import { NODE_MODULE } from '../../../../src/node/diagnostics/stats-service.js'
import { CallerShares } from '../../../../src/rpc/api/caller-shares.js'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.js'
import { lines, runAllChecks } from '../../../support/doctor-simulation.js'

const ignore = (): void => {}

describe('a consumer group', () => {
  async function publishFor(
    net: TestNetwork,
    group: { handleMs: number; isDenied?: boolean },
    counts: readonly number[],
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
    for (let second = 0; second < 70; second++) {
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
    expect((await publishFor(net, { handleMs: 1_000 }, [200, 0])).faults).toEqual([])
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

  it('names a client that makes most of the calls', async () => {
    await using net = createTestNetwork()
    const { node } = await provider(net, 'users-1')
    await bursts(net, await net.client({ name: 'backfill' }), 200)
    expect(await callLines(net, node)).toEqual(
      lines("^FAIL calls: 'users' is overloaded, probably because the client 'backfill' makes 100 %"),
    )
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
    expect((await callLines(net, one.node, two.node, web))[0]).toMatch(
      /probably because instances are missing: it is paused on 'users-2'/,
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
