/** Which versions of a service the calls of a contract reach. */
import { afterEach, describe, expect, it } from 'vitest'
import { defineService, method, type ShoalNode, stream } from '../../../../src/index.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'
import { rejection } from '../../../support/nodes/test-nodes.ts'

const contract = (version: string) =>
  defineService('users', { version }, { get: method<[], string>(), all: stream<[], string>() })
const [V1, V2] = [contract('1.0.0'), contract('2.3.0')]

let net: TestNetwork
afterEach(() => net.close())

/** Starts a caller and two nodes that provide one version each. */
async function scene(versions?: 'any' | 'major') {
  net = createTestNetwork({ seed: 20 })
  const web = await net.node({ name: 'web', ...(versions && { versions }) })
  const faults: unknown[] = []
  web.on('fault', (error) => faults.push(error))
  for (const version of ['1.4.0', '2.0.0']) {
    const node = await net.node({ name: `shop-${version}` })
    const impl = {
      get: () => version,
      async *all() {
        yield version
      },
    }
    await node.provide('users', impl, { version })
  }
  await net.settled()
  return { web, faults }
}

async function reached(web: ShoalNode, users: typeof V1): Promise<unknown[]> {
  const stub = web.stub(users)
  const answers = new Set<unknown>()
  for (let i = 0; i < 30; i++) {
    answers.add(await stub.get())
    answers.add(await web.callCb(users, 'get', [], { policy: 'round-robin' }))
    answers.add(await web.remote(users, 'get', [], { key: `${i}` }))
    for await (const item of stub.all()) answers.add(item)
  }
  for (const result of await web.callCbAll(users, 'get', [])) answers.add(result.ok && result.value)
  return [...answers].sort()
}

describe("with versions: 'major'", () => {
  it('a contract reaches its own major version only, however it is called', async () => {
    const { web, faults } = await scene('major')
    expect(await reached(web, V1)).toEqual(['1.4.0'])
    expect(await reached(web, V2)).toEqual(['2.0.0'])
    expect(faults).toMatchObject([{ reason: 'older-provider' }])
  })

  it('a contract whose version begins with a v reaches its own major version only', async () => {
    const { web } = await scene('major')
    expect(await reached(web, contract('v1.2.0'))).toEqual(['1.4.0'])
  })

  it('NO_INSTANCES does not mention the option versions when that option excluded no instance', async () => {
    const { web } = await scene('major')
    const missing = defineService('orders', { version: '1.0.0' }, { get: method() })
    const error = await rejection(web.callCb(missing, 'get', []))
    expect(error).toMatchObject({ code: 'NO_INSTANCES', message: expect.not.stringContaining('major') })
  })

  it('calls by name and calls with a version range are not restricted', async () => {
    const { web } = await scene('major')
    expect(await web.callCb(V1, 'get', [], { version: '2' })).toBe('2.0.0')
    expect((await web.callCbAll('users', 'get', [])).length).toBe(2)
    const refused = await rejection(web.callCb(contract('3.0.0'), 'get', []))
    expect(refused).toMatchObject({ code: 'NO_INSTANCES', message: expect.stringContaining('major version 3') })
    expect(await rejection(web.callCb(V1, 'get', [], { nodes: ['shop-2.0.0'] }))).toMatchObject({
      code: 'NO_INSTANCES',
    })
  })
})

describe("with versions: 'any'", () => {
  it('a contract reaches all versions, and one fault reports each kind of mismatch', async () => {
    const { web, faults } = await scene('any')
    expect(await reached(web, V1)).toEqual(['1.4.0', '2.0.0'])
    await reached(web, V2)
    await net.advance(1_000)
    expect(faults).toMatchObject([
      { code: 'OTHER_MAJOR', message: expect.stringContaining("version 2.0.0 on 'shop-2.0.0'") },
      { reason: 'older-provider' },
    ])
  })

  it('no fault is reported if all versions match or the call has a version range', async () => {
    const { web, faults } = await scene('any')
    await web.callCb('users', 'get', [])
    await web.callCb(V1, 'get', [], { version: '^2.0.0' })
    await net.advance(1_000)
    expect(faults).toEqual([])
  })
})

it('an unknown value of versions is rejected', async () => {
  net = createTestNetwork()
  expect(await rejection(net.node({ versions: 'minor' as 'major' }))).toMatchObject({ code: 'INVALID_OPTION' })
})

describe.each(['node', 'client'] as const)('a %s with a contract that is newer than the only instance', (kind) => {
  async function callOlder(options: { readonly versions?: 'any' }): Promise<string> {
    net = createTestNetwork()
    await (await net.node()).provide('users', { get: () => 'Ada' }, { version: '1.0.0' })
    const caller: Pick<ShoalNode, 'stub'> = await net[kind](options)
    return net.run(caller.stub(contract('1.1.0'), { timeout: 1_000 }).get())
  }

  it('refuses the call by default, and gives the remedy', async () => {
    const message = expect.stringMatching(/1\.0\.0.*deploy a compatible provider/)
    await expect(callOlder({})).rejects.toMatchObject({ code: 'NO_INSTANCES', message })
  })

  it("calls the instance with versions: 'any'", async () => {
    expect(await callOlder({ versions: 'any' })).toBe('Ada')
  })
})
