/** What the option `defaults` changes in the options of nodes and clients with real sockets. */
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { OPERATOR_TOKEN_HEADER } from '../../../src/base/operator-token.js'
import { createClient, createNode, type NodeOptions, type ShoalNode } from '../../../src/index.js'
import { ShoalClient } from '../../../src/nestjs/index.js'
import { fakeLookup } from '../../support/network/fake-lookup.js'

const SAFE = { defaults: '1.5' } as const
const LOOPBACK = { cluster: `defaults-${process.pid}`, bind: '127.0.0.1:0' }
const EXPOSED = { ...LOOPBACK, bind: '0.0.0.0:0', advertise: '127.0.0.1' }
const keys = [Buffer.alloc(32, 7).toString('base64')]

async function start(options: NodeOptions): Promise<ShoalNode> {
  const node = await createNode(options)
  onTestFinished(() => node.close())
  return node
}

function setVariable(name: string, value: string | undefined): void {
  vi.stubEnv(name, value)
  onTestFinished(() => void vi.unstubAllEnvs())
}

/** Returns a function that lists the codes of the process warnings. */
function watchWarnings(): () => unknown[] {
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  return () => warn.mock.calls.map(([, options]) => (options as { code?: string } | undefined)?.code)
}

describe('requiresKeys', () => {
  it.each([
    ['bind', EXPOSED],
    ['bind', { ...EXPOSED, rpc: { bind: '127.0.0.1:0' } }],
    ['rpc.bind', { ...LOOPBACK, rpc: { bind: '0.0.0.0:0' } }],
  ])('refuses a wildcard in %s without keys, and gives the three remedies', async (option, options) => {
    const remedies = new RegExp(`0\\.0\\.0\\.0.*SHOAL_KEYS.*'${option}' to 127\\.0\\.0\\.1.*insecure: true`)
    const refusal = { code: 'INVALID_OPTION', message: expect.stringMatching(remedies) }
    await expect(start({ ...SAFE, ...options })).rejects.toMatchObject(refusal)
  })

  it('checks a host name by its address', async () => {
    fakeLookup((name) => [name === 'local.test' ? '127.0.0.1' : '0.0.0.0'])
    await start({ ...SAFE, ...LOOPBACK, bind: 'local.test:0' })
    await expect(start({ ...SAFE, ...EXPOSED, bind: '127.all.test:0' })).rejects.toThrow('has no keys')
  })

  it('does not accept an empty list as keys', async () => {
    await expect(start({ ...SAFE, ...EXPOSED, keys: [] })).rejects.toMatchObject({ code: 'INVALID_OPTION' })
  })

  it.each([
    ['keys', { keys }, undefined],
    ['insecure', { insecure: true }, undefined],
    ['SHOAL_INSECURE', {}, 'true'],
  ])('listens beyond loopback with %s', async (_, options, variable) => {
    setVariable('SHOAL_INSECURE', variable)
    await start({ ...SAFE, ...EXPOSED, ...options })
  })

  it('lets insecure: false override SHOAL_INSECURE', async () => {
    setVariable('SHOAL_INSECURE', 'true')
    await expect(start({ ...SAFE, ...EXPOSED, insecure: false })).rejects.toThrow('has no keys')
  })

  it('needs no keys, and does not read SHOAL_INSECURE, without the option', async () => {
    watchWarnings()
    setVariable('SHOAL_INSECURE', 'legacy-billing')
    await start(EXPOSED)
    await expect(start({ ...SAFE, ...EXPOSED })).rejects.toThrow('SHOAL_INSECURE must be true or false')
  })

  it('applies to the node options of Nest', async () => {
    const client = new ShoalClient({ node: { ...SAFE, ...EXPOSED }, service: 'users' })
    onTestFinished(() => client.close())
    await expect(client.connect()).rejects.toThrow('has no keys')
  })
})

describe('requiresOperators', () => {
  it('accepts a token from SHOAL_OPERATOR_TOKENS', async () => {
    const token = 'a'.repeat(32)
    setVariable('SHOAL_OPERATOR_TOKENS', token)
    const node = await start({ ...SAFE, ...LOOPBACK })
    const headers = { [OPERATOR_TOKEN_HEADER]: token }
    const operator = await start({ ...LOOPBACK, seeds: [node.address] })
    await operator.callCb('shoal.node', 'drain', [], { nodes: [node.name], headers })
    expect(node.health().drained).toBe(true)
  })
})

describe('readsAllOptions', () => {
  it('applies hidden keys of a node and inherited keys of a client, without a warning', async () => {
    const warnings = watchWarnings()
    const node = await start(Object.defineProperty({ ...SAFE, ...LOOPBACK }, 'keys', { value: keys }))
    expect(node.keyring.list()).toHaveLength(1)
    await node.provide('users', { get: () => 'Ada' })
    await using client = await createClient(Object.create({ ...SAFE, ...LOOPBACK, keys, seeds: [node.address] }))
    expect(await client.stub<{ get(): string }>('users').get()).toBe('Ada')
    expect(warnings()).not.toContain('SHOAL_INHERITED_OPTION')
  })

  it('ignores members of a class that are named defaults and insecure, without the option', async () => {
    class Settings {
      defaults() {}
      get insecure(): never {
        throw new Error('not loaded')
      }
    }
    const settings = (values: object): object => Object.assign(new Settings(), { cluster: LOOPBACK.cluster }, values)
    const node = await start(settings(LOOPBACK))
    await using _client = await createClient(settings({ seeds: [node.address] }))
    expect(node.behaviors).toEqual({})
  })
})
