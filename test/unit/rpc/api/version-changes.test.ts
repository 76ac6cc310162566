/** What callers, providers and `shoal doctor` report when the version of a service changes. */
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { defineService, method, type ShoalNode } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { stopWatchingAttempts, watchAttempts } from '../../../sim/app/app-rollout-attempts.ts'
import { lines, runChecks } from '../../../support/cli/doctor-simulation.ts'

const contract = (version: string, versions?: 'compatible') =>
  defineService('users', { version, versions }, { get: method<[id: string], string>({ idempotent: true }) })

const provide = (node: ShoalNode, version: string) => node.provide(contract(version), { get: () => version })

async function start(net: TestNetwork, name: string, versions?: 'any') {
  const node = await net.node({ name, ...(versions && { versions }) })
  const faults: Error[] = []
  node.on('fault', (error) => faults.push(error))
  return { node, faults }
}

describe('provide', () => {
  it.each([
    ['1.0.0', '2.0.0', true],
    ['0.1.0', '0.2.0', true],
    ['1.1.0', '1.0.0', true],
    ['1.0.10', '1.0.9', true],
    ['1.0.0', '', true],
    ['1.0.0', '1.0.0', false],
    ['1.9.0', '1.10.0', false],
    ['1.0.0-rc.1', '1.0.0', false],
    ['', '1.0.0', false],
  ])("emits a fault when it replaces version '%s' with '%s': %s", async (before, after, isExpected) => {
    await using net = createTestNetwork()
    const { node, faults } = await start(net, 'a')
    await net.run((await provide(node, before)).stop())
    await provide(node, after)
    await net.advance(10)
    const message = expect.stringMatching(`${before}.*${after || 'no version'}`)
    expect(faults).toMatchObject(isExpected ? [{ code: 'CONTRACT_MISMATCH', reason: 'replaced-version', message }] : [])
  })

  it('does not count a version that failed to start as replaced', async () => {
    await using net = createTestNetwork()
    const { node, faults } = await start(net, 'a')
    const options = { start: () => new Promise<void>(() => {}), startTimeout: 100 }
    await expect(net.run(node.provide(contract('2.0.0'), { get: () => '' }, options))).rejects.toThrow()
    await provide(node, '1.0.0')
    expect(faults).not.toContainEqual(expect.objectContaining({ code: 'CONTRACT_MISMATCH' }))
  })
})

it.each([
  [undefined, '2.0.0', [{ code: 'OTHER_MAJOR', message: expect.stringMatching(/1\.0\.0.*2\.0\.0 on 'b'/) }]],
  ['compatible', 'slow', []],
] as const)(
  'a hedge to an instance that changed its version during the call (%s)',
  async (versions, answer, faults) => {
    await using net = createTestNetwork()
    const [web, b] = [await start(net, 'web', 'any'), await start(net, 'b')]
    const old = await provide(b.node, '1.0.0')
    await web.node.provide(contract('1.0.0'), { get: () => web.node.clock.sleep(9_000).then(() => 'slow') })
    await net.settled()
    const targets: string[] = []
    onTestFinished(stopWatchingAttempts)
    watchAttempts('hedged', (node) => targets.push(node))
    const call = web.node.stub(contract('1.0.0', versions), { localFirst: true, hedge: 5_000 }).get('hedged')
    await net.run(old.stop())
    await provide(b.node, '2.0.0')
    await net.until(() => web.node.getInstances('users').some(({ version }) => version === '2.0.0'))
    expect(targets).toEqual([])
    expect(await net.run(call)).toBe(answer)
    expect(targets).toEqual(['b'])
    expect(web.faults).toMatchObject(faults)
  },
)

it("with versions: 'compatible' in the contract, a rollback fails only the newer callers", async () => {
  await using net = createTestNetwork()
  const [web, a] = [await net.node(), await net.node()]
  const [older, newer] = [web.stub(contract('1.0.0', 'compatible')), web.stub(contract('1.1.0', 'compatible'))]
  await provide(a, '1.1.0')
  await net.settled()
  expect([await net.run(older.get('1')), await net.run(newer.get('1'))]).toEqual(['1.1.0', '1.1.0'])
  await net.run(a.shutdown())
  await provide(await net.node(), '1.0.0')
  await net.settled()
  expect(await net.run(older.get('1'))).toBe('1.0.0')
  const message = expect.stringMatching(/1\.1\.0.*1\.0\.0/)
  await expect(net.run(newer.get('1'))).rejects.toMatchObject({ code: 'NO_INSTANCES', executed: 'no', message })
})

describe('shoal doctor', () => {
  const MISMATCH = "'web' called 'users' with version 1.0.0 of its contract, but 2.0.0 runs on 'a'"

  it('gives the two contract versions as the cause of rejected calls', async () => {
    await using net = createTestNetwork()
    const [web, a] = [await start(net, 'web', 'any'), await start(net, 'a')]
    const current = defineService('users', { version: '2.0.0' }, { get: method({ input: z.number() }) })
    await a.node.provide(current, { get: () => {} })
    await net.settled()
    await net.run(Promise.allSettled(Array.from({ length: 20 }, () => web.node.stub(contract('1.0.0')).get('1'))))
    expect(await runChecks(net, web.node, a.node)).toEqual(
      lines(`FAIL calls: 20 of 20 .*INVALID_ARGUMENT.*${MISMATCH}`, `note versions: ${MISMATCH}`),
    )
  })

  it.each(['the calls stop', 'the provider is rolled back'])('notes calls that succeed, until %s', async (end) => {
    await using net = createTestNetwork()
    const [web, a] = [await start(net, 'web', 'any'), await start(net, 'a')]
    const registration = await provide(a.node, '2.0.0')
    for (let calls = 0; calls < 3; calls++) {
      await net.advance(40_000)
      await net.run(web.node.stub(contract('1.0.0')).get('1'))
    }
    expect(await runChecks(net, web.node, a.node)).toEqual(lines(`note versions: ${MISMATCH}`))
    if (end === 'the calls stop') await net.advance(61_000)
    else await net.run(registration.stop().then(() => provide(a.node, '1.0.0')))
    expect(await runChecks(net, web.node, a.node)).toEqual([])
  })

  it('says nothing about a provider with a newer minor version', async () => {
    await using net = createTestNetwork()
    const [web, a] = [await start(net, 'web', 'any'), await start(net, 'a')]
    await provide(a.node, '1.1.0')
    await net.settled()
    await net.run(web.node.stub(contract('1.0.0')).get('1'))
    expect(await runChecks(net, web.node, a.node)).toEqual([])
  })
})
