/** Encryption keys, certificates and the `authorize` hook, tested through the public API. */
import { afterEach, beforeAll, describe, expect, it } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import {
  type CallContext,
  createNode,
  currentCall,
  isRpcError,
  isShoalError,
  type RpcTlsOptions,
  type ShoalNode,
} from '../../../src/index.ts'
import { onFault, rejection, stateOf, TestNodes } from '../../support/nodes/test-nodes.ts'
import { gate, until } from '../../support/until.ts'

const OLD = Buffer.alloc(32, 1).toString('base64')
const NEW = Buffer.alloc(32, 2).toString('base64')

const nodes = new TestNodes()
afterEach(() => nodes.close())

let certificateAuthority: CertificateAuthority
beforeAll(() => {
  certificateAuthority = new CertificateAuthority()
})

function certificate(...names: string[]): RpcTlsOptions {
  return { ...certificateAuthority.issue({ names }), ca: certificateAuthority.ca }
}

const who = {
  who: () => currentCall()?.caller,
  later: () => new Promise((resolve) => setTimeout(resolve, 20, 'done')),
}

async function untilConverged(...all: ShoalNode[]): Promise<void> {
  await until('all see each other and the service', () =>
    all.every((node) => all.every(({ name }) => stateOf(node, name) === 'alive') && node.getNodes('who').length > 0),
  )
}

describe('a cluster with keys', () => {
  it('encrypts both gossip and calls, and a node without a key cannot join', async () => {
    const a = await nodes.start('a', { keys: [OLD] })
    await a.provide('who', who)
    const b = await nodes.start('b', { keys: [OLD] })
    await untilConverged(a, b)
    expect(await b.callCb('who', 'who', [])).toMatchObject({ node: 'b', verified: false })
    expect(a.inspect().rpc.security).toBe('keys')
    const [connection] = a.inspect().rpc.server.connections
    expect(connection?.caller.node).toBe('b')

    const faults: Error[] = []
    onFault(a, (fault) => faults.push(fault))
    const keyless = await nodes.start('keyless', { seeds: [a.address] })
    keyless.expose('nothing', {})
    expect(stateOf(keyless, 'a')).toBeUndefined()
    expect(JSON.stringify(a.inspect())).not.toContain(OLD)
  })

  it('rotates a key under load without losing a call', async () => {
    const a = await nodes.start('a', { keys: [OLD] })
    await a.provide('who', who)
    const b = await nodes.start('b', { keys: [OLD] })
    await untilConverged(a, b)
    const faults: Error[] = []
    for (const node of [a, b]) onFault(node, (fault) => faults.push(fault))
    let isOver = false
    let made = 0
    const call = async (): Promise<void> => {
      while (!isOver) {
        await b.callCb('who', made++ % 2 === 0 ? 'who' : 'later', [], { timeout: 60_000 })
      }
    }
    const callers = Promise.all(Array.from({ length: 20 }, call))
    const moreCalls = (): Promise<unknown> => {
      const from = made
      return until('calls go on', () => made > from + 200)
    }
    await moreCalls()
    for (const step of ['add', 'use', 'remove'] as const) {
      for (const node of [b, a]) {
        node.keyring[step](step === 'remove' ? OLD : NEW)
        await moreCalls()
      }
    }
    isOver = true
    await callers
    expect(a.keyring.list()).toEqual([NEW])
    expect(faults).toEqual([])

    const stale = await nodes.start('stale', { keys: [OLD] })
    expect(stateOf(stale, 'a')).toBeUndefined()
    const fresh = await nodes.start('fresh', { keys: [NEW] })
    await untilConverged(a, b, fresh)
    expect(await fresh.callCb('who', 'later', [], { nodes: ['a'] })).toBe('done')
  })

  it('closes connections that use a removed key once their calls have finished', async () => {
    const a = await nodes.start('a', { keys: [NEW, OLD] })
    const reply = gate<string>()
    await a.provide('who', { ...who, later: () => reply.opened })
    const b = await nodes.start('b', { keys: [OLD, NEW] })
    await untilConverged(a, b)
    const running = b.callCb('who', 'later', [])
    await until('it runs', () => a.inspect().rpc.server.connections[0]?.running === 1)
    a.keyring.remove(OLD)
    reply.open('done')
    expect(await running).toBe('done')
    await until('the connection is gone', () => a.inspect().rpc.server.connections.length === 0)
    const refused = await rejection(b.callCb('who', 'who', [], { timeout: 60_000 }))
    expect(isRpcError(refused, 'UNREACHABLE') && refused.executed).toBe('no')
  })

  it.each([
    ['an empty list', []],
    ['a key of a wrong length', [Buffer.alloc(17, 9).toString('base64')]],
    ['what is no base64', ['?'.repeat(24)]],
  ])('rejects %s, without printing the key', async (_what, keys) => {
    const error = await rejection(createNode({ cluster: 'x', bind: '127.0.0.1:0', keys }))
    expect(isShoalError(error, 'INVALID_OPTION')).toBe(true)
    for (const key of keys) expect(String(error)).not.toContain(key)
  })

  it('reads keys from SHOAL_KEYS, and rejects an empty value instead of falling back to plaintext', async () => {
    process.env['SHOAL_KEYS'] = `${NEW}, ${OLD}`
    try {
      const a = await nodes.start('a')
      expect(a.keyring.list()).toEqual([NEW, OLD])
      process.env['SHOAL_KEYS'] = ''
      const error = await rejection(createNode({ cluster: 'x', bind: '127.0.0.1:0' }))
      expect(isShoalError(error, 'INVALID_OPTION')).toBe(true)
    } finally {
      process.env['SHOAL_KEYS'] = undefined
      delete process.env['SHOAL_KEYS']
    }
  })
})

describe('a cluster with certificates', () => {
  it('verifies the caller, and can replace certificates at run time', async () => {
    const a = await nodes.start('a', { rpc: { tls: certificate('a') } })
    await a.provide('who', who)
    const b = await nodes.start('b', { rpc: { tls: certificate('b') } })
    await untilConverged(a, b)
    const first = (await b.callCb('who', 'who', [])) as { certificate: { fingerprint256: string } }
    expect(first).toMatchObject({ node: 'b', verified: true, certificate: { subjectAltName: 'DNS:b' } })
    b.setTls(certificate('b', 'b.shop'))
    const second = (await b.callCb('who', 'who', [])) as typeof first
    expect(second).toMatchObject({ verified: true, certificate: { subjectAltName: 'DNS:b, DNS:b.shop' } })
    a.setTls(certificate('a'))
    expect(await b.callCb('who', 'later', [])).toBe('done')
    expect(() => b.setTls({ cert: 'x', key: 'y', ca: 'z' })).toThrow(/rpc\.tls cannot be used/)
    expect(await b.callCb('who', 'later', [])).toBe('done')
  })

  it('refuses calls from a member without a certificate, and reports that on both sides', async () => {
    const a = await nodes.start('a', { keys: [OLD], rpc: { tls: certificate('a') } })
    await a.provide('who', who)
    const faults: Error[] = []
    onFault(a, (fault) => faults.push(fault))
    const b = await nodes.start('b', { keys: [OLD] })
    await untilConverged(a, b)
    const refused = await rejection(b.callCb('who', 'who', []))
    expect(isRpcError(refused, 'UNREACHABLE') && refused.executed).toBe('no')
    expect((refused as Error).message).toMatch(/certificate/)
    await until('a is told', () => faults.length > 0)
    expect(faults[0]).toMatchObject({ code: 'CALLER_REFUSED' })
  })

  it.each([
    ['without ca', { cert: 'x', key: 'y' }, /needs cert, key and ca/],
    ['that are no PEM', { cert: 'x', key: 'y', ca: 'z' }, /cannot be used/],
    ['with an option that there is not', { cert: 'x', key: 'y', ca: 'z', pfx: 'q' }, /unknown option .*'pfx'/],
  ])('rejects TLS options %s', async (_what, tls, message) => {
    const rpc = { tls: tls as unknown as RpcTlsOptions }
    const error = await rejection(createNode({ cluster: 'x', bind: '127.0.0.1:0', rpc }))
    expect(isShoalError(error, 'INVALID_OPTION')).toBe(true)
    expect((error as Error).message).toMatch(message)
  })
})

describe('authorize', () => {
  it('decides on every remote and local call, by caller, service and method', async () => {
    const seen: unknown[] = []
    const authorize = async (call: CallContext): Promise<boolean | string> => {
      const { service, method, caller, headers } = call
      seen.push([service, method, caller.node, caller.verified, headers['tenant']])
      return method === 'later' || caller.verified || 'only proven callers'
    }
    const a = await nodes.start('a', { authorize, keys: [OLD] })
    await a.provide('who', who)
    a.expose('tools', { ping: () => 'pong' })
    const b = await nodes.start('b', { keys: [OLD] })
    await untilConverged(a, b)
    expect(await b.callCb('who', 'later', [], { headers: { tenant: 't1' } })).toBe('done')
    const refused = await rejection(b.callCb('who', 'who', []))
    expect(refused).toMatchObject({ code: 'UNAUTHORIZED', executed: 'no', node: 'a' })
    expect((refused as Error).message).toBe("node 'a' does not allow who.who to 'b': only proven callers")
    expect(await rejection(b.call('tools', 'ping', [], { nodes: ['a'] }))).toMatchObject({ code: 'UNAUTHORIZED' })
    expect(await a.callCb('who', 'who', [])).toMatchObject({ node: 'a', verified: true })
    expect(seen).toEqual([
      ['who', 'later', 'b', false, 't1'],
      ['who', 'who', 'b', false, undefined],
      ['tools', 'ping', 'b', false, undefined],
      ['who', 'who', 'a', true, undefined],
    ])
    expect(a.inspect().rpc.handlers).toMatchObject({ unauthorized: 2, authorizeFailed: 0, served: 2 })
  })
})
