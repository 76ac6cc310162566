/** Which nodes need keys, and how keys and operator tokens reach a node, with real sockets. */
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import { OPERATOR_TOKEN_HEADER } from '../../../src/base/operator-token.ts'
import { createClient, createNode, type NodeOptions, type ShoalNode } from '../../../src/index.ts'
import { ShoalClient } from '../../../src/nestjs/index.ts'
import { fakeLookup } from '../../support/network/fake-lookup.ts'

const LOOPBACK = { cluster: `required-keys-${process.pid}`, bind: '127.0.0.1:0' }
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

describe('a node that other hosts can reach', () => {
  it.each([
    ['bind', EXPOSED],
    ['bind', { ...EXPOSED, rpc: { bind: '127.0.0.1:0' } }],
    ['rpc.bind', { ...LOOPBACK, rpc: { bind: '0.0.0.0:0' } }],
  ])('refuses a wildcard in %s without keys, and gives the three remedies', async (option, options) => {
    const remedies = new RegExp(`0\\.0\\.0\\.0.*SHOAL_KEYS.*'${option}' to 127\\.0\\.0\\.1.*insecure: true`)
    const refusal = { code: 'INVALID_OPTION', message: expect.stringMatching(remedies) }
    await expect(start(options)).rejects.toMatchObject(refusal)
  })

  it('checks a host name by its address', async () => {
    fakeLookup((name) => [name === 'local.test' ? '127.0.0.1' : '0.0.0.0'])
    await start({ ...LOOPBACK, bind: 'local.test:0' })
    await expect(start({ ...EXPOSED, bind: '127.all.test:0' })).rejects.toThrow('has no keys')
  })

  it('does not accept an empty list as keys', async () => {
    await expect(start({ ...EXPOSED, keys: [] })).rejects.toMatchObject({ code: 'INVALID_OPTION' })
  })

  it.each([
    ['keys', { keys }, undefined],
    ['insecure', { insecure: true }, undefined],
    ['SHOAL_INSECURE', {}, 'true'],
  ])('listens beyond loopback with %s', async (_, options, variable) => {
    setVariable('SHOAL_INSECURE', variable)
    await start({ ...EXPOSED, ...options })
  })

  it('lets insecure: false override SHOAL_INSECURE', async () => {
    setVariable('SHOAL_INSECURE', 'true')
    await expect(start({ ...EXPOSED, insecure: false })).rejects.toThrow('has no keys')
  })

  it('refuses a value of SHOAL_INSECURE that is not a boolean', async () => {
    setVariable('SHOAL_INSECURE', 'legacy-billing')
    await expect(start(EXPOSED)).rejects.toThrow('SHOAL_INSECURE must be true or false')
  })

  it('needs keys even with certificates, which do not protect gossip', async () => {
    const authority = new CertificateAuthority()
    const tls = { ...authority.issue({ names: ['api'] }), ca: authority.ca }
    await expect(start({ ...EXPOSED, name: 'api', rpc: { tls } })).rejects.toThrow('has no keys')
  })

  it('needs keys if Nest creates it', async () => {
    const client = new ShoalClient({ node: EXPOSED, service: 'users' })
    onTestFinished(() => client.close())
    await expect(client.connect()).rejects.toThrow('has no keys')
  })
})

describe('a node', () => {
  it('accepts an operator token from SHOAL_OPERATOR_TOKENS', async () => {
    const token = 'a'.repeat(32)
    setVariable('SHOAL_OPERATOR_TOKENS', token)
    const node = await start(LOOPBACK)
    const headers = { [OPERATOR_TOKEN_HEADER]: token }
    const operator = await start({ ...LOOPBACK, seeds: [node.address] })
    await operator.callCb('shoal.node', 'drain', [], { nodes: [node.name], headers })
    expect(node.health().drained).toBe(true)
  })
})

describe('keys that are not own enumerable properties', () => {
  it('apply to a node and to a client', async () => {
    const node = await start(Object.defineProperty({ ...LOOPBACK }, 'keys', { value: keys }))
    expect(node.keyring.list()).toHaveLength(1)
    await node.provide('users', { get: () => 'Ada' })
    await using client = await createClient(Object.create({ ...LOOPBACK, keys, seeds: [node.address] }))
    expect(await client.stub<{ get(): string }>('users').get()).toBe('Ada')
  })
})
