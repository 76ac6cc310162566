/** Routing by `versions: 'compatible'`, and the warning that replaces it by default. */
import { afterEach, describe, expect, it } from 'vitest'
import { isCompatible } from '../../../../src/base/versions.ts'
import { createGateway } from '../../../../src/http/index.ts'
import { defineService, method, type NodeOptions, stream } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { rejection } from '../../../support/nodes/test-nodes.ts'

const contract = (version: string, versions?: NodeOptions['versions']) =>
  defineService(
    'users',
    { version, versions },
    { get: method<[], string>({ http: 'GET /user' }), all: stream<[], string>() },
  )

let net: TestNetwork
afterEach(() => net?.close())

async function provide(version: string) {
  const node = await net.node({ name: `users-${version}` })
  await node.provide(contract(version), {
    get: () => version,
    async *all() {
      yield version
    },
  })
  await net.settled()
  return node
}

async function scene(provided: string[], options: Pick<NodeOptions, 'versions'> = {}) {
  net = createTestNetwork({ seed: 3 })
  const web = await net.node({ name: 'web', ...options })
  const faults: unknown[] = []
  web.on('fault', (error) => faults.push(error))
  for (const version of provided) await provide(version)
  async function reached(users: ReturnType<typeof contract>) {
    const gateway = createGateway(web, [users])
    const answers = new Set<unknown>()
    for (let i = 0; i < 20; i++) {
      answers.add(await web.stub(users).get())
      answers.add(await web.stub(users, { key: `${i}` }).get())
      answers.add(await web.callCb(users, 'get', [], { policy: 'round-robin', hedge: 50 }))
      for await (const item of web.stub(users).all()) answers.add(item)
      answers.add(await (await net.run(gateway.fetch(new Request('http://localhost/user')))).json())
    }
    for (const result of await web.callCbAll(users, 'get', [])) answers.add(result.ok && result.value)
    await net.advance(100)
    return [...answers].sort()
  }
  return { web, faults, reached }
}

it.each([
  ['1.2.0', '1.2.7', true],
  ['1.10.0', '1.9.0', true],
  ['1.1.9', '1.2.0', false],
  ['2.2.0', '1.2.0', false],
  ['0.2.4', '0.2.3', true],
  ['0.2.2', '0.2.3', false],
  ['0.3.0', '0.2.3', false],
  ['0.0.4', '0.0.3', false],
  ['v1.3.0-canary.1+abc', '1.2.0', true],
  ['', '1.0.0', false],
])("a provider with version '%s' is compatible with a caller of %s: %s", (provided, needed, expected) => {
  expect(isCompatible(provided, needed)).toBe(expected)
})

describe.each([
  ['the node', { versions: 'compatible' }, undefined],
  ['the contract', { versions: 'any' }, 'compatible'],
] as const)("with versions: 'compatible' in %s", (_where, options, versions) => {
  it('stubs, streams and the gateway reach only compatible instances', async () => {
    const { reached, faults } = await scene(['1.0.0', '1.1.0', '1.2.0', '2.1.0'], options)
    expect(await reached(contract('1.1.5', versions))).toEqual(['1.1.0', '1.2.0'])
    expect(await reached(contract('2.0.0', versions))).toEqual(['2.1.0'])
    expect(faults).toEqual([])
  })

  it('the error names both versions if no instance qualifies, and a version range overrides the rule', async () => {
    const { web } = await scene(['1.0.0'], options)
    const users = web.stub(contract('1.1.0', versions))
    const expected = { code: 'NO_INSTANCES', executed: 'no', message: expect.stringMatching(/1\.1\.0.*1\.0\.0/) }
    expect(await rejection(net.run(users.get()))).toMatchObject(expected)
    expect(await rejection(net.run(users.$with({ nodes: ['users-1.0.0'] }).get()))).toMatchObject(expected)
    expect(await users.$with({ version: '1' }).get()).toBe('1.0.0')
  })

  it('the error also names the versions if a compatible canary has weight 0', async () => {
    const { web } = await scene(['1.0.0'], options)
    await web.provide('users', { get: () => 'canary' }, { version: '1.1.0', weight: 0 })
    await expect(web.callCb(contract('1.1.0', versions), 'get', [])).rejects.toThrow(/weight 0.*1\.1\.0.*1\.0\.0/)
  })

  it('waitForServices counts only compatible instances', async () => {
    const { web } = await scene(['1.0.0', '1.1.0'], options)
    const users = contract('1.1.0', versions)
    await web.waitForServices(['users'], { min: 2, timeout: 0 })
    expect(await rejection(net.run(web.waitForServices([users], { min: 2 })))).toMatchObject({
      code: 'WAIT_TIMEOUT',
      message: expect.stringMatching(/1\.1\.0.*1\.0\.0/),
    })
    const waiting = web.waitForServices([users], { min: 2 })
    await provide('1.2.0')
    await net.run(waiting)
  })
})

it("a contract with versions: 'compatible' passes over an older instance in the caller's own node", async () => {
  await scene(['1.1.0'])
  const old = await provide('1.0.0')
  expect(await old.stub(contract('1.1.0', 'compatible')).get()).toBe('1.1.0')
})

describe.each(['any', 'major'] as const)("with versions: '%s'", (versions) => {
  it('calls reach an older minor version, and one fault names both versions', async () => {
    const { reached, faults } = await scene(['1.0.0', '1.1.0'], { versions })
    expect(await reached(contract('1.1.0'))).toEqual(['1.0.0', '1.1.0'])
    expect(faults).toMatchObject([
      { code: 'CONTRACT_MISMATCH', reason: 'older-provider', message: expect.stringMatching(/1\.1\.0.*1\.0\.0/) },
    ])
  })

  it('newer providers, older patches and instances that no call reaches cause no fault', async () => {
    const { web, reached, faults } = await scene(['1.0.0', '1.1.0'], { versions })
    await web.stub(contract('1.1.0'), { where: ({ version }) => version === '1.1.0' }).get()
    await reached(contract('1.0.3'))
    expect(faults).toEqual([])
  })

  it('0.1 and 0.2 are reported as different major versions', async () => {
    const { reached, faults } = await scene(['0.1.0'], { versions })
    await reached(contract('0.2.0'))
    expect(faults).toMatchObject([{ code: 'OTHER_MAJOR' }])
  })
})

it.each(['', '1', '1.2'])("a contract with the version '%s' calls version 1.2.0 without a fault", async (version) => {
  const { reached, faults } = await scene(['1.2.0'])
  expect(await reached(contract(version))).toEqual(['1.2.0'])
  expect(faults).toEqual([])
})

it("callCbAll names the needed major version if versions: 'major' excludes a named node", async () => {
  const { web } = await scene(['1.0.0'], { versions: 'major' })
  const results = await web.callCbAll(contract('2.0.0'), 'get', [], { nodes: ['users-1.0.0'] })
  expect(results).toMatchObject([{ error: { message: expect.stringMatching(/major version 2,.*1\.0\.0/) } }])
})

describe.each(['any', 'major', 'compatible'] as const)("on a node with versions: '%s'", (versions) => {
  it.each([
    ['1.1.0', 'major', ['1.0.0', '1.1.0']],
    ['v1.1.0', 'major', ['1.0.0', '1.1.0']],
    ['0.2.0', 'major', ['0.1.0']],
    ['1.1.0', 'any', ['0.1.0', '1.0.0', '1.1.0', '2.0.0']],
  ] as const)("a contract %s with versions: '%s' reaches %j without a fault", async (version, own, expected) => {
    const { reached, faults } = await scene(['0.1.0', '1.0.0', '1.1.0', '2.0.0'], { versions })
    expect(await reached(contract(version, own))).toEqual(expected)
    expect(faults).toEqual([])
  })
})

it('names the values of `versions` that a contract accepts', () => {
  expect(() => contract('1.0.0', 'all' as never)).toThrow(/versions must be .*'any'.*'major'.*'compatible', got 'all'/)
})

describe('a prerelease', () => {
  it.each([
    ['1.1.0-beta.1', '1.1.0', false],
    ['1.1.0-alpha', '1.1.3', false],
    ['1.0.0-rc1', '1.0.0', false],
    ['0.2.1-rc.1', '0.2.1', false],
    ['0.0.3-beta', '0.0.3', false],
    ['1.0.9', '1.1.0-beta.1', false],
    ['1.1.0-beta.1', '1.0.0', true],
    ['1.1.1-beta.1', '1.1.1', true],
    ['1.1.0', '1.1.0-rc.1', true],
    ['1.1.0-beta.1', '1.1.0-rc.2', true],
    ['1.1.0-3-gabc1234', '1.1.0', true],
    ['1.1.0-rcs', '1.1.0', true],
  ])('a provider with %s serves a caller with %s: %s', (provided, needed, isServed) => {
    expect(isCompatible(provided, needed)).toBe(isServed)
  })

  it('gets no call from the callers of its release', async () => {
    const { web } = await scene(['1.1.0-beta.1', '1.1.0'])
    const calls = Array.from({ length: 20 }, () => web.stub(contract('1.1.0')).get())
    expect(new Set(await net.run(Promise.all(calls)))).toEqual(new Set(['1.1.0']))
  })
})
