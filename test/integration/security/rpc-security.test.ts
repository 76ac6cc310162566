/** Tests which callers a callee with keys or certificates accepts, and what both sides report for a refusal. */
import { once } from 'node:events'
import { connect, Socket } from 'node:net'
import { connect as connectTls, createServer as createTlsServer } from 'node:tls'
import { afterEach, beforeAll, describe, expect, it, vi } from 'vitest'
import { CertificateAuthority, type Identity } from '../../../harness/certificates.ts'
import { LinkedList } from '../../../src/base/linked-list.ts'
import { dialSecured } from '../../../src/rpc/channel/socket.ts'
import { CertificateSecurity } from '../../../src/rpc/tls/certificate-security.ts'
import type { ChannelSecurity } from '../../../src/rpc/tls/channel-security.ts'
import { KeySecurity } from '../../../src/rpc/tls/key-security.ts'
import { type PendingConnection, SecureAcceptor } from '../../../src/rpc/tls/secure-acceptor.ts'
import { resolveRpcLimits } from '../../../src/rpc/wire/limits.ts'
import { type Callee, failureOf, RpcTestbed, request } from '../../support/rpc/rpc-transport.ts'
import { until } from '../../support/until.ts'

const testbed = new RpcTestbed()
afterEach(() => testbed.close())

const KEY = new Uint8Array(32).fill(1)
const OTHER_KEY = new Uint8Array(16).fill(2)

let authority: CertificateAuthority
const certificates: Record<string, Identity> = {}

beforeAll(() => {
  authority = new CertificateAuthority()
  for (const name of ['caller', 'callee']) certificates[name] = authority.issue({ names: [name] })
})

function keys(...list: Uint8Array[]): KeySecurity {
  return new KeySecurity(list.length === 0 ? [KEY] : list, 'test')
}

function tls(identity: Identity | undefined, change: { ca?: string; verifyName?: boolean } = {}): CertificateSecurity {
  return new CertificateSecurity({ ...(identity as Identity), ca: authority.ca, ...change })
}

function own(name: 'caller' | 'callee'): CertificateSecurity {
  return tls(certificates[name])
}

/** Records the TLS ClientHello of a real caller. */
async function clientHello(security: ChannelSecurity): Promise<Buffer> {
  let came: (bytes: Buffer) => void = () => {}
  const bytes = new Promise<Buffer>((resolve) => {
    came = resolve
  })
  const { candidate } = await testbed.rawServer((socket) => socket.once('data', (chunk: Buffer) => came(chunk)))
  const { peers } = testbed.caller({}, { security })
  peers.attempt(candidate, request('echo')).catch(() => {}) // nobody answers it
  return bytes
}

function portOf({ candidate }: Pick<Callee, 'candidate'>): number {
  return Number(candidate.address.split(':')[1])
}

describe.each([
  ['keys', () => keys(), () => keys()],
  ['certificates', () => own('caller'), () => own('callee')],
] as const)('with %s on both sides', (kind, ofCaller, ofCallee) => {
  it('small, large and concurrent calls succeed', async () => {
    const callee = await testbed.callee({}, 'callee', ofCallee())
    const { peers } = testbed.caller({}, { security: ofCaller() })
    expect(await peers.attempt(callee.candidate, request('echo', ['secret']))).toEqual(['secret'])
    const big = { text: 'ä'.repeat(1_500_000), bytes: new Uint8Array(3_000_000).fill(7) }
    const [back] = (await peers.attempt(callee.candidate, request('echo', [big]))) as [typeof big]
    expect(back.text === big.text && Buffer.compare(back.bytes, big.bytes) === 0).toBe(true)
    const calls = Array.from({ length: 500 }, (_, i) => peers.attempt(callee.candidate, request('echoLater', [i])))
    expect(await Promise.all(calls)).toEqual(calls.map((_, i) => [i]))
    expect(callee.server.stats()).toMatchObject({ drops: {}, connections: [{ caller: { node: 'caller' } }] })
  })

  it("the callee gets the caller's identity, and only a certificate verifies its name", async () => {
    const callee = await testbed.callee({}, 'callee', ofCallee())
    const { peers } = testbed.caller({}, { security: ofCaller() })
    await peers.attempt(callee.candidate, request('echo', [], { headers: { node: 'billing', verified: 'true' } }))
    const caller = callee.dispatcher.arrived[0]?.call.caller
    expect(caller).toMatchObject({ node: 'caller', verified: kind === 'certificates' })
    if (kind === 'keys') expect(caller?.certificate).toBeUndefined()
    else expect(caller?.certificate).toMatchObject({ subject: 'CN=leaf', subjectAltName: 'DNS:caller' })
    expect(Object.isFrozen(caller)).toBe(true)
  })

  it('TLS 1.2 is refused', async () => {
    const callee = await testbed.callee({}, 'callee', ofCallee())
    const socket = connectTls({ port: portOf(callee), maxVersion: 'TLSv1.2', rejectUnauthorized: false })
    const [error] = (await once(socket, 'error')) as [NodeJS.ErrnoException]
    expect(error.code).toBe('ERR_SSL_TLSV1_ALERT_PROTOCOL_VERSION')
    expect(callee.server.stats().drops).toEqual({ 'tls-version': 1 })
  })

  it('the oldest connection without a hello is evicted at the limit, even after its TLS handshake', async () => {
    const callee = await testbed.callee({ anonymousConnectionsMax: 3 }, 'callee', ofCallee())
    const silent = connectTls({ port: portOf(callee), ...ofCaller().clientOptions() })
    silent.on('error', () => {}).resume()
    const gone = once(silent, 'close')
    await until('its handshake is over', () => callee.server.stats().connections.length === 1)
    const shaking = Array.from({ length: 2 }, () =>
      connect(portOf(callee), '127.0.0.1')
        .on('error', () => {})
        .resume(),
    )
    await Promise.all(shaking.map((socket) => once(socket, 'connect')))
    const { peers } = testbed.caller({}, { security: ofCaller() })
    expect(await peers.attempt(callee.candidate, request('echo', [1]))).toEqual([1])
    await gone
    expect(shaking.map(({ closed }) => closed)).toEqual([false, false])
    for (const socket of shaking) socket.destroy()
  })

  it('a caller whose idle connection is evicted reconnects without reporting a failure', async () => {
    const callee = await testbed.callee({ incomingConnectionsMax: 1 }, 'callee', ofCallee())
    const callers = [0, 1].map(() => testbed.caller({}, { security: ofCaller() }))
    for (const at of [0, 1, 0, 1])
      expect(await callers[at]!.peers.attempt(callee.candidate, request('echo', [at]))).toEqual([at])
    expect(callee.server.stats().drops).toEqual({ 'too-many-connections': 3 })
    expect(callers.flatMap(({ evidence }) => evidence).filter(({ evidence }) => evidence !== 'answered')).toEqual([])
  })

  it('a connection that closes without sending anything is counted but causes no fault', async () => {
    const callee = await testbed.callee({}, 'callee', ofCallee())
    connect(portOf(callee), '127.0.0.1').end()
    await until('it was counted', () => callee.server.stats().drops['tls-nothing-said'] === 1)
    expect(callee.faults).toEqual([])
  })

  it('connections that close before they are accepted are counted and not retained', async () => {
    const newcomers = new LinkedList<PendingConnection>()
    const reasons: string[] = []
    const acceptor = new SecureAcceptor({
      pendingConnections: newcomers,
      security: ofCallee(),
      limits: resolveRpcLimits({}),
      steadyNow: () => 0,
      onSecure: () => {},
      onRefused: ({ reason }) => reasons.push(reason),
    })
    const ended = [1, 2, 3].map(() => new Socket()) // they have no address either
    const closed = ended.map((socket) => once(socket, 'close'))
    for (const socket of ended) acceptor.accept(socket)
    for (const socket of ended) socket.destroy()
    await Promise.all(closed)
    expect(newcomers.size).toBe(0)
    expect(reasons).toEqual(Array(3).fill('tls-nothing-said'))
  })

  it('connections that are reset during the handshake are counted and do not affect others', async () => {
    const callee = await testbed.callee({}, 'callee', ofCallee())
    const hello = await clientHello(ofCaller())
    for (let i = 0; i < 40; i++) {
      const socket = connect(portOf(callee), '127.0.0.1').on('error', () => {})
      await once(socket, 'connect')
      socket.write(hello.subarray(0, 1 + Math.floor((i / 39) * (hello.length - 1))))
      if (i % 2 === 0) await new Promise((resolve) => setImmediate(resolve))
      socket.resetAndDestroy()
    }
    const { peers } = testbed.caller({}, { security: ofCaller() })
    expect(await peers.attempt(callee.candidate, request('echo', [1]))).toEqual([1])
    await until('all were counted', () => {
      const { drops } = callee.server.stats()
      return Object.values(drops).reduce((sum, count) => sum + count, 0) >= 40
    })
    expect(callee.server.stats().connections).toHaveLength(1)
  })
})

describe('a callee with keys', () => {
  it('refuses a caller that has the identity of a key but not its secret', async () => {
    const callee = await testbed.callee({}, 'callee', keys())
    const real = keys().clientOptions()
    const { identity } = (real.pskCallback as (hint: null) => { identity: string })(null)
    const forged = { ...real, pskCallback: () => ({ psk: new Uint8Array(32), identity }) }
    const socket = connectTls({ port: portOf(callee), host: '127.0.0.1', ...forged })
    await once(socket, 'error')
    expect(callee.server.stats().drops).toEqual({ 'tls-wrong-key': 1 })
  })

  it('reports repeated refusals with the same reason only once', async () => {
    const callee = await testbed.callee({}, 'callee', keys())
    const { peers } = testbed.caller({ backoffMs: 1, backoffMsMax: 1 }, { security: keys(OTHER_KEY) })
    await until('it was refused ten times', async () => {
      await peers.attempt(callee.candidate, request('echo')).catch(() => {})
      return (callee.server.stats().drops['tls-wrong-key'] ?? 0) >= 10
    })
    expect(callee.faults).toHaveLength(1)
  })

  it('accepts each of its keys', async () => {
    const callee = await testbed.callee({}, 'callee', keys(KEY, OTHER_KEY))
    for (const key of [KEY, OTHER_KEY]) {
      const { peers } = testbed.caller({}, { security: keys(key) })
      expect(await peers.attempt(callee.candidate, request('echo', ['hi']))).toEqual(['hi'])
    }
  })
})

describe('a caller with keys', () => {
  it('sends nothing to a server that presents a certificate, even a trusted one', async () => {
    let received = 0
    const { cert, key } = certificates['callee'] as Identity
    const server = createTlsServer({ cert, key, minVersion: 'TLSv1.3' }, (socket) => {
      socket.on('data', ({ length }) => {
        received += length
      })
      socket.on('error', () => {})
    })
    server.listen(0, '127.0.0.1')
    await once(server, 'listening')
    const address = server.address() as { port: number }
    const candidate = { node: 'callee', bootId: '', address: `127.0.0.1:${address.port}`, local: false }
    const plain = testbed.caller({}, { security: keys() })
    const [code, executed, message] = await failureOf(plain.peers.attempt(candidate, request('echo')))
    expect([code, executed]).toEqual(['UNREACHABLE', 'no'])
    expect(message).toMatch(/the peer uses certificates, but this node uses the cluster keys/)

    // Act as if one of the system's CAs had signed the certificate.
    const real = keys()
    const trusting: ChannelSecurity = {
      kind: 'keys',
      clientOptions: () => ({ ...real.clientOptions(), ca: authority.ca }),
      serverOptions: () => real.serverOptions(),
      verifyCallee: (socket) => real.verifyCallee(socket),
      verifyCaller: (socket) => real.verifyCaller(socket),
    }
    const trusted = testbed.caller({}, { security: trusting })
    const refused = await failureOf(trusted.peers.attempt(candidate, request('echo')))
    expect(refused[2]).toContain('this node uses the cluster keys (CERT_INSTEAD_OF_KEY)')

    // Also act as if Node.js did not check the server's identity.
    const careless = { ...trusting, clientOptions: () => ({ ...trusting.clientOptions(), rejectUnauthorized: false }) }
    const last = testbed.caller({}, { security: careless })
    const cut = await failureOf(last.peers.attempt(candidate, request('echo')))
    expect(cut[2]).toContain('the handshake was not made with the keys of the cluster')
    expect(received).toBe(0)
    server.close()
  })
})

describe('a callee with certificates', () => {
  it('refuses a caller without a certificate', async () => {
    const callee = await testbed.callee({}, 'callee', own('callee'))
    const real = own('caller')
    const bare: ChannelSecurity = {
      kind: 'certificates',
      clientOptions: () => ({ ca: authority.ca, checkServerIdentity: () => undefined }),
      serverOptions: () => real.serverOptions(),
      verifyCallee: () => undefined,
      verifyCaller: (socket) => real.verifyCaller(socket),
    }
    const { peers } = testbed.caller({}, { security: bare })
    const [code, executed, message] = await failureOf(peers.attempt(callee.candidate, request('echo')))
    expect([code, executed]).toEqual(['UNREACHABLE', 'no'])
    expect(message).toMatch(/requires a certificate, and the caller presented none/)
    expect(callee.server.stats().drops).toEqual({ 'tls-no-certificate': 1 })
  })

  it('accepts a shared certificate with verifyName false, and marks the caller as unverified', async () => {
    const shared = authority.issue({ names: ['shop'] })
    const callee = await testbed.callee({}, 'callee', tls(shared, { verifyName: false }))
    const { peers } = testbed.caller({}, { security: tls(shared, { verifyName: false }) })
    await peers.attempt(callee.candidate, request('echo'))
    expect(callee.dispatcher.arrived[0]?.call.caller).toMatchObject({
      node: 'caller',
      verified: false,
      certificate: { subjectAltName: 'DNS:shop' },
    })
  })

  it.each([
    ['api-1.shop.internal', ['*.shop.internal'], true],
    ['a.b.shop.internal', ['*.shop.internal'], false],
    ['shop.internal', ['*.shop.internal'], false],
    ['api-1.shop', ['*.shop'], false],
    ['api-1.shop.internal', ['*.SHOP.internal'], false],
    ['API-1', ['api-1'], false],
    ['api-1', ['other', 'api-1'], true],
    ['.shop', ['api-1.shop'], false],
    ['10.0.0.5', ['10.0.0.5'], true],
  ] as const)(
    'given the node name %s and a certificate for %j, accepts the caller: %j',
    async (node, names, isProven) => {
      const callee = await testbed.callee({}, 'callee', own('callee'))
      const { peers } = testbed.caller({}, { node, security: tls(authority.issue({ names })) })
      const outcome = await peers.attempt(callee.candidate, request('echo')).then(
        () => true,
        () => false,
      )
      expect(outcome).toBe(isProven)
    },
  )

  it('refuses resumed sessions, whose tickets could outlive a revoked certificate', async () => {
    const callee = await testbed.callee({}, 'callee', own('callee'))
    const { cert, key } = certificates['caller'] as Identity
    const options = {
      port: portOf(callee),
      host: '127.0.0.1',
      cert,
      key,
      ca: authority.ca,
      minVersion: 'TLSv1.3',
    } as const
    const first = connectTls({ ...options, checkServerIdentity: () => undefined })
    const [session] = (await once(first, 'session')) as [Buffer]
    first.destroy()
    const second = connectTls({ ...options, session, checkServerIdentity: () => undefined })
    await once(second, 'secureConnect')
    expect(second.isSessionReused()).toBe(true)
    await until('it was refused', () => callee.server.stats().drops['tls-resumed'] === 1)
    second.destroy()
  })
})

it('a node name that no certificate can contain is refused, and other callers are still served', async () => {
  const callee = await testbed.callee({}, 'callee', own('callee'))
  for (const node of ['caller\0', '\0', 'cal\0ler', 'ä', ' ', '.', 'x'.repeat(300)]) {
    const { peers } = testbed.caller({}, { node, security: own('caller') })
    const [code, executed, message] = await failureOf(peers.attempt(callee.candidate, request('echo')))
    expect([code, executed]).toEqual(['UNREACHABLE', 'no'])
    expect(message).toContain('the certificate does not name the node')
    const odd = { ...callee.candidate, node }
    const asked = testbed.caller({}, { security: own('caller') })
    expect((await failureOf(asked.peers.attempt(odd, request('echo'))))[0]).toBe('UNREACHABLE')
  }
  const { peers } = testbed.caller({}, { security: own('caller') })
  expect(await peers.attempt(callee.candidate, request('echo', [1]))).toEqual([1])
})

it('a TLS dial reports that it was accepted even if the callee never answers the handshake', async () => {
  const { candidate } = await testbed.rawServer((socket) => socket.resume())
  const handler = { handleAccepted: vi.fn(), handleOpen: vi.fn(), handleBytes() {}, handleDrain() {}, handleClose() {} }
  const link = dialSecured(keys())({ host: '127.0.0.1', port: portOf({ candidate }) }, handler, candidate.node)
  await until('the dial is accepted', () => handler.handleAccepted.mock.calls.length > 0).finally(() => link.destroy())
  expect(handler.handleOpen).not.toHaveBeenCalled()
})
