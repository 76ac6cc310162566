/** The option `defaults`, and the behaviours that decide how the other options are read. Virtual time. */
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { DEFAULTS } from '../../../src/base/defaults.js'
import { OPERATOR_TOKEN_HEADER } from '../../../src/base/operator-token.js'
import { defineService, method, type ShoalNode } from '../../../src/index.js'
import { createTestNetwork, type TestNetwork, type TestNodeOptions } from '../../../src/testing/index.js'

const SAFE = { defaults: '1.5' } as const
const TOKEN = 'a'.repeat(32)
const usersAt = (version: string) => defineService('users', { version }, { get: method<[], string>() })

function hide<Target extends object>(target: Target, values: object): Target {
  for (const [name, value] of Object.entries(values)) Object.defineProperty(target, name, { value })
  return target
}

describe('the option defaults', () => {
  it("keeps the released set '1.5' unchanged", () => {
    // A correction belongs in a new set. Never edit this list.
    const released = [
      'abortsFailedWorkers',
      'advertisesGossipHost',
      'diesWithoutName',
      'distrustsAbortedWork',
      'drainsPostedStreams',
      'filtersErrorData',
      'isolatesLocalCalls',
      'keepsOutcomeOfNext',
      'keepsRevocations',
      'mergesStubHeaders',
      'passesTextToPreprocess',
      'protectsOwnCalls',
      'readsAllOptions',
      'readsUploadsOnce',
      'refusesConflictingNestHandlers',
      'refusesUnknownDeleteQuery',
      'refusesZeroTimeout',
      'rejectsPublishAfterClose',
      'reloadsCas',
      'requiresKeys',
      'requiresOperators',
      'routesByVersion',
      'setsDeniedEventsAside',
    ]
    expect(DEFAULTS['1.5']).toEqual(Object.fromEntries(released.map((name) => [name, true])))
  })

  it.each(['1.6', 1.5, 'toString', null])('refuses %j, and names the known values', async (defaults) => {
    const options = { defaults } as never
    const message = /^defaults must be a string that this release of shoal knows \('1\.5'\), got /
    await using net = createTestNetwork(SAFE)
    expect(() => createTestNetwork(options)).toThrow(message)
    await expect(net.node(options)).rejects.toThrow(message)
    await expect(net.client(options)).rejects.toThrow(message)
  })

  it('names the newest set when it refuses the version of a release that adds no set', async () => {
    await using net = createTestNetwork()
    await expect(net.node({ defaults: '1.6' } as never)).rejects.toThrow(
      "got '1.6'; '1.5' is the newest set of defaults",
    )
  })

  it('is suggested for a misspelled name', async () => {
    await using net = createTestNetwork()
    await expect(net.node({ default: '1.5' } as never)).rejects.toThrow("Did you mean 'defaults'?")
  })

  it.each([
    ['nowhere', {}, {}, {}],
    ['on the network', SAFE, {}, DEFAULTS['1.5']],
    ['on the network, and undefined on the node', SAFE, { defaults: undefined }, DEFAULTS['1.5']],
    ['on the node', {}, SAFE, DEFAULTS['1.5']],
    ['on the prototype of the node options', {}, Object.create(SAFE), DEFAULTS['1.5']],
    ['as a hidden property of the network options', hide({}, SAFE), {}, DEFAULTS['1.5']],
    ['as a hidden property with an unknown value', {}, hide({}, { defaults: 'eu' }), {}],
  ])('decides the behaviours of a test node if it is set %s', async (_, network, node, behaviors) => {
    await using net = createTestNetwork(network)
    expect((await net.node(node)).behaviors).toEqual(behaviors)
  })

  it('ignores getters of the application that are named defaults and insecure, even if they throw', async () => {
    class Settings {
      get defaults(): never {
        throw new Error('not loaded')
      }
      get insecure(): never {
        throw new Error('not loaded')
      }
    }
    await using net = createTestNetwork(new Settings())
    expect((await net.node(new Settings())).behaviors).toEqual({})
    await net.client(new Settings())
  })
})

describe('routesByVersion', () => {
  /** Calls an instance of 1.0.0 through the contract 1.1.0. */
  async function callOlder(net: TestNetwork, caller: () => Promise<Pick<ShoalNode, 'stub'>>): Promise<string> {
    await (await net.node()).provide(usersAt('1.0.0'), { get: () => 'Ada' })
    const stub = (await caller()).stub(usersAt('1.1.0'), { timeout: 1_000 })
    return net.run(stub.get()).catch(({ code, message }) => `${code}: ${message}`)
  }

  describe.each(['node', 'client'] as const)('a %s', (kind) => {
    it('refuses an instance that is older than the contract, and gives the remedy', async () => {
      await using net = createTestNetwork(SAFE)
      expect(await callOlder(net, () => net[kind]())).toMatch(/^NO_INSTANCES: .*1\.0\.0.*deploy a compatible provider/)
    })

    it.each([
      ['without the option', {}],
      ["with versions: 'any'", { ...SAFE, versions: 'any' }],
    ] as const)('calls an older instance %s', async (_, options) => {
      await using net = createTestNetwork()
      expect(await callOlder(net, () => net[kind](options))).toBe('Ada')
    })
  })
})

describe('requiresOperators', () => {
  async function drain(options: TestNodeOptions, headers = {}): Promise<string> {
    await using net = createTestNetwork()
    const target = await net.node(options)
    const operator = await net.node()
    await net.settled()
    const drained = operator.callCb('shoal.node', 'drain', [], { nodes: [target.name], headers })
    return await net.run(drained).then(
      () => 'drained',
      ({ code, message }) => `${code}: ${message}`,
    )
  }

  it('lets any caller drain a node without the option', async () => {
    expect(await drain({})).toBe('drained')
  })

  it.each([{}, { [OPERATOR_TOKEN_HEADER]: TOKEN }])('refuses the headers %j, and gives the remedy', async (headers) => {
    expect(await drain(SAFE, headers)).toMatch(/^UNAUTHORIZED: .*no operators.*'shoal up'.*SHOAL_OPERATOR_TOKENS/)
  })

  it('refuses a caller that only authorize allows', async () => {
    expect(await drain({ ...SAFE, authorize: () => true })).toMatch(/^UNAUTHORIZED/)
  })

  it('accepts a token of the option operators', async () => {
    expect(await drain({ ...SAFE, operators: { tokens: [TOKEN] } }, { [OPERATOR_TOKEN_HEADER]: TOKEN })).toBe('drained')
  })
})

describe('readsAllOptions', () => {
  it('applies getters, methods and inherited middleware of a class, without a warning', async () => {
    const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
    onTestFinished(() => warn.mockRestore())
    class Settings {
      readonly #allowed = 'get'
      readonly #rack = '7'
      get tags() {
        return { rack: this.#rack }
      }
      get use() {
        return [() => 'intercepted']
      }
      authorize(call: { readonly method: string }) {
        return call.method === this.#allowed
      }
    }
    await using net = createTestNetwork(SAFE)
    const node = await net.node(new Settings())
    await node.provide('users', { get: () => 'Ada', erase: () => {} })
    expect(await net.run(node.callCb('users', 'get', []))).toBe('intercepted')
    await expect(net.run(node.callCb('users', 'erase', []))).rejects.toMatchObject({ code: 'UNAUTHORIZED' })
    expect(node.members()[0]?.tags).toMatchObject({ rack: '7' })
    expect(warn).not.toHaveBeenCalled()
  })

  it('names an inherited option whose getter throws', async () => {
    class Settings {
      get tags() {
        return JSON.parse('')
      }
    }
    await using net = createTestNetwork(SAFE)
    await expect(net.node(new Settings())).rejects.toMatchObject({
      code: 'INVALID_OPTION',
      message: expect.stringMatching(/a getter threw: .*JSON.*apply too: tags\. Rename/),
    })
  })

  it('keeps the static methods of an inherited logger class', async () => {
    const info = vi.fn()
    const logger = Object.assign(class {}, { debug() {}, info, warn() {}, error() {} })
    await using net = createTestNetwork(SAFE)
    await net.node(Object.create({ logger }))
    expect(info).toHaveBeenCalled()
  })

  it.each([
    ['profile', Object.create({ profile: 'production' }), 'INVALID_OPTION'],
    ['requireSeed', hide({}, { requireSeed: true }), 'JOIN_FAILED'],
    ['rpc.codec', { rpc: Object.create({ codec: 'xml' }) }, 'INVALID_OPTION'],
    ['tuning.gossipNodes', { tuning: hide({}, { gossipNodes: -1 }) }, 'INVALID_OPTION'],
    ['operators.tokens', { operators: hide({ names: [] }, { tokens: ['short'] }) }, 'INVALID_OPTION'],
  ])(
    'names an inherited or hidden %s if the start fails, and ignores it without the option',
    async (name, given, code) => {
      await using safe = createTestNetwork(SAFE)
      const message = expect.stringContaining(`inherited and non-enumerable options apply too: ${name}.`)
      await expect(safe.node(given)).rejects.toMatchObject({ code, message })
      await using net = createTestNetwork()
      await net.node(given)
    },
  )

  it('does not give a client the inherited options that only a node has', async () => {
    await using net = createTestNetwork(SAFE)
    await net.node()
    await net.client(Object.create({ tags: {}, rpc: Object.create({ exposeStacks: true }) }))
  })
})
